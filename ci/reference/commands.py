"""Render the CLI's help as the Markdown page docs/cli.md."""

import inspect
import re
from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple

import typer
from typer.core import TyperCommand

from guards.parameters import USER_PARAMETER_SPECS
from guards.shared.messages.cli_hints import MODULE_COMMAND, PROGRAM
from workflows.terminal.arguments import describe_flag
from workflows.terminal.options import HIDDEN_PARAMETERS, WORD_PARAMETER
from workflows.terminal.tasks import COMMANDS_BY_TASK


class Row(NamedTuple):
    """An option or an argument."""

    usage: str
    default: str
    description: str


SHARED = ("kubeconfig", "context", "namespace", "site", "cluster_name", "cluster_namespace")
RUN_PARAMETERS = tuple(
    knob.field_name
    for knob in USER_PARAMETER_SPECS
    if knob.field_name not in SHARED and knob.name not in (*HIDDEN_PARAMETERS, WORD_PARAMETER)
)
GROUPS = {"Shared options": SHARED, "Run parameters": RUN_PARAMETERS}
"""The CLI options that the reference page describes once instead of under each command, keyed by section heading."""
EXIT_CODES = "exit codes:"


def cli_reference(root: Any, exit_codes: str) -> str:
    """Return the reference page of `root`, a click group. `exit_codes` is the table of that section."""
    commands = dict(_commands(root))
    common = _most_common_rows(commands)
    groups = {title: [common[name] for name in names] for title, names in GROUPS.items()}
    parts = [
        "# CLI reference",
        "<!-- Generated from the help texts by `python -m ci.reference`. Edit only below the end marker. -->",
        f"{root.help} In a clone, `{MODULE_COMMAND}` is the same as `{PROGRAM}`.",
        _index(commands),
        "## Global options",
        "These go before the command. Every command also accepts `-h` and `--help`.",
        _options(map(_row, root.params)),
        "## Shared options",
        _options(groups["Shared options"]),
        "## Run parameters",
        "Below each flag is the parameter's name, as in `argo submit -p NAME=VALUE`. Most can have a default "
        "in [the config file](configuration.md#parameters). Durations look like `90s` or `1h30m`.",
        _run_parameters(common),
        "## Exit codes",
        "Commands, runs and their steps use the same codes.",
        exit_codes,
    ]
    for task in COMMANDS_BY_TASK:
        parts.append(f"## {task}")
        for name in _names_of(task, commands):
            parts += _section(name, commands[name], groups)
    return "\n\n".join(filter(None, parts)) + "\n"


def _most_common_rows(commands: dict[str, Any]) -> dict[str, Row]:
    """Return each option as most commands describe it. A command that differs lists the option itself."""
    uses: Counter[tuple[str, Row]] = Counter()
    for command in commands.values():
        uses.update((parameter.name, _row(parameter)) for parameter in _listed_parameters(command))
    rows: dict[str, Row] = {}
    for (name, row), _ in uses.most_common():
        rows.setdefault(name, row)
    return rows


def _listed_parameters(command: Any) -> list[Any]:
    return [parameter for parameter in command.params if not parameter.hidden]


def _names_of(task: str, commands: dict[str, Any]) -> Iterator[str]:
    """Yield the commands of a task, with each subcommand in place of its group."""
    for first_word in COMMANDS_BY_TASK[task]:
        yield from (name for name in commands if name.split()[0] == first_word)


def _index(commands: dict[str, Any]) -> str:
    rows = []
    for task in COMMANDS_BY_TASK:
        for number, name in enumerate(_names_of(task, commands)):
            link = f"[`{name}`](#{anchor(name)})"
            rows.append((task if number == 0 else "", link, commands[name].get_short_help_str(120)))
    return table(("Task", "Command", "Description"), rows)


def _run_parameters(options: dict[str, Row]) -> str:
    rows = []
    for parameter in USER_PARAMETER_SPECS:
        if parameter.field_name in RUN_PARAMETERS:
            usage, default, description = options[parameter.field_name]
            rows.append(Row(f"{usage}<br>`{parameter.name}`", default, description))
        elif parameter.name == WORD_PARAMETER:
            rows.append(Row(f"no flag<br>`{parameter.name}`", "empty", parameter.help))
    return _options(rows)


def _commands(group: Any, prefix: str = "") -> Iterator[tuple[str, Any]]:
    for name, command in group.commands.items():
        if hasattr(command, "commands"):
            yield from _commands(command, f"{prefix}{name} ")
        else:
            yield prefix + name, command


def _section(name: str, command: Any, groups: dict[str, list[Row]]) -> Iterator[str]:
    rows = [_row(parameter) for parameter in _listed_parameters(command)]
    yield f"### {name}"
    yield inspect.cleandoc(command.help)
    shared = set().union(*groups.values())
    yield _options(row for row in rows if row not in shared)
    for title, group in groups.items():
        flags = [f"`{_long_flag(row)}`" for row in group if row in rows]
        if flags:
            listed = "all" if len(flags) == len(group) else ", ".join(flags)
            yield f"[{title}](#{anchor(title)}): {listed}."
    epilog = command.epilog.partition(EXIT_CODES)[0]  # the page has one table of them
    for paragraph in epilog.replace("\b\n", "").strip().split("\n\n"):
        yield _paragraph(paragraph)


def _long_flag(row: Row) -> str:
    return str(re.findall(r"--[a-z-]+", row.usage)[0])


def _paragraph(text: str) -> str:
    """Turn a titled list of example commands into a shell block. Other paragraphs stay as they are."""
    title, _, body = text.partition("\n")
    if not body.startswith("  "):
        return text
    lines = (re.sub(r"(?<=\S)( {2,})", r"\1# ", line.strip(), count=1) for line in body.splitlines())
    return "\n".join([title.capitalize(), "", "```sh", *lines, "```"])


def _row(parameter: Any) -> Row:
    usage, _ = describe_flag(parameter, typer.Context(TyperCommand("")))
    if parameter.param_type_name == "argument":
        usage = parameter.metavar
    text, _, stated = (parameter.help or "").partition(" [default: ")
    if parameter.required:
        default = "required"
    elif stated:
        default = stated.removesuffix("]")
    elif parameter.default in (None, "") or parameter.default is False:
        default = ""
    else:
        default = f"`{parameter.default}`"
    return Row(f"`{usage}`", default, text)


def _options(rows: Iterable[Row]) -> str:
    rows = list(rows)
    return table(("Option", "Default", "Description"), rows) if rows else ""


def table(header: tuple[str, ...], rows: Iterable[tuple[str, ...]]) -> str:
    lines = []
    for row in (header, ("---",) * len(header), *rows):
        cells = [cell.replace("|", "\\|") for cell in row]
        lines.append(f"| {' | '.join(cells)} |")
    return "\n".join(lines)


def anchor(title: str) -> str:
    return title.lower().replace(" ", "-")
