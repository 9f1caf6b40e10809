"""Refuse a command line whose mistakes would otherwise widen what a command does.

An unset shell variable leaves an empty value, which a command would take for an absent flag. It would then act on the
default context, on every pool, or on another cluster.
"""

from typing import Any

from typer.core import TyperCommand

_NEW_WAY = "Next: --replace MACHINE replaces one machine. Add --data-exists-elsewhere only if its data has other copies"
_REMOVED_FLAGS = {("submit", "--machine"): _NEW_WAY, ("submit", "--repair-machines"): _NEW_WAY}


class StrictCommand(TyperCommand):
    """A command that takes no empty value, and that names the successor of a flag that it has lost."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        if not ctx.resilient_parsing:  # as for shell completion
            self._refuse_removed_flags(ctx, args)
            self._refuse_empty_values(ctx, args)
        return super().parse_args(ctx, args)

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
