"""List a command's flags by purpose, and refuse a command line whose mistakes would widen what the command does.

An unset shell variable leaves an empty value, which a command would take for an absent flag. It would then act on the
default context, on every pool, or on another cluster.
"""

from typing import Any

from typer.core import TyperCommand

_NEW_WAY = "Next: --replace MACHINE replaces one machine. Add --data-exists-elsewhere only if its data has other copies"
_REMOVED_FLAGS = {("submit", "--machine"): _NEW_WAY, ("submit", "--repair-machines"): _NEW_WAY}

SCRIPT_FLAGS = "For scripts and fleets"
LOCATION_FLAGS = "Where to find the cluster"
TUNING_FLAGS = "Tuning, which is rarely needed"
"""These are the headings that an option can name as its `rich_help_panel`. The other options are listed first."""
_HEADINGS = ("Arguments", "Options", SCRIPT_FLAGS, LOCATION_FLAGS, TUNING_FLAGS)
HIDDEN_ALIASES = {"--cluster": "--cluster-name", "--pool": "--pools", "--replace": "--replace-machine"}
"""The second names of flags, which mirror those of run parameters. They work, but the help omits them."""


def describe_flag(parameter: Any, ctx: Any) -> tuple[str, str]:
    """Return the usage and the description of an option or argument that is not hidden."""
    usage, description = parameter.get_help_record(ctx)
    if alias := HIDDEN_ALIASES.get(parameter.opts[0]):
        usage = usage.replace(f", {alias}", "")
    return usage, description


class StrictCommand(TyperCommand):
    """A command that takes no empty value, and that names the successor of a flag that it has lost."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        if not ctx.resilient_parsing:  # as for shell completion
            self._refuse_removed_flags(ctx, args)
            self._refuse_empty_values(ctx, args)
        return super().parse_args(ctx, args)

    def format_options(self, ctx: Any, formatter: Any) -> None:
        rows_by_heading: dict[str, list[tuple[str, str]]] = {heading: [] for heading in _HEADINGS}
        for parameter in self.get_params(ctx):
            if parameter.get_help_record(ctx):
                usual_heading = "Arguments" if parameter.param_type_name == "argument" else "Options"
                heading = getattr(parameter, "rich_help_panel", None) or usual_heading
                rows_by_heading[heading].append(describe_flag(parameter, ctx))
        for heading, rows in rows_by_heading.items():
            if rows:
                with formatter.section(heading):
                    formatter.write_dl(rows)

    def _refuse_removed_flags(self, ctx: Any, args: list[str]) -> None:
        for flag in (word.partition("=")[0] for word in args):
            if advice := _REMOVED_FLAGS.get((self.name or "", flag)):
                ctx.fail(f"{self.name} has no flag {flag}. {advice}")

    def _refuse_empty_values(self, ctx: Any, args: list[str]) -> None:
        texts, _, _ = self.make_parser(ctx).parse_args(list(args))  # before an empty path becomes "."
        for parameter in self.params:
            given = texts.get(parameter.name or "")
            values = list(given) if isinstance(given, list | tuple) else [given]
            if parameter.multiple:
                values = [name for value in values if isinstance(value, str) for name in value.split(",")]
            if any(isinstance(value, str) and not value.strip() for value in values):
                flag = next((name for name in parameter.opts if name.startswith("--")), str(parameter.name).upper())
                ctx.fail(f"{flag} is empty. Next: give it a value, or leave it out")
