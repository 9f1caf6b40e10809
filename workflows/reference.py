"""Generation of the documentation's tables and the published schemas from the code: `python -m workflows.reference`."""

import ast
import inspect
import re
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path

import typer

from guards import exits
from guards.parameters import KNOBS, ParameterSpec
from guards.shared import rules
from guards.shared.hooks import VALUES
from workflows import site
from workflows.cli import app
from workflows.doctor.catalogue import CHECKS
from workflows.library.page import python_api
from workflows.live import document
from workflows.site.manual import config_reference
from workflows.terminal.manual import cli_reference
from workflows.verify import findings


def _texts(table: Mapping[str, rules.Rule]) -> dict[str, str]:
    return {name: rule.text for name, rule in table.items()}


KINDS: dict[str, Mapping[str, str]] = {
    "Budget rules": _texts(rules.GUARDS),
    "Preflight rules": _texts(rules.REFUSALS),
    "Informational messages": _texts(rules.REMARKS),
    "Blocked remediation": _texts(rules.OBJECTIONS),
    "etcd checks": _texts(rules.QUORUM),
}
"""Maps each section heading of docs/rules.md to the IDs and definitions of the rules in that section."""

END = "<!-- End of the generated part. -->\n"
"""Separates a generated reference from the handwritten sections below it."""


def rule_reference(page: str) -> str:
    """Return the text of docs/rules.md with its index, tables and rule definitions regenerated from the code."""
    index = {kind: " · ".join(f"[{rule}](#{rule.lower()})" for rule in sorted(of)) for kind, of in KINDS.items()}
    page = _with_rows(page, "| Category | Entries |\n|---|---|\n", index, "{}")
    page = _with_rows(page, "| Rule | Meaning |\n|---|---|\n", _texts(rules.GATE))
    page = _with_rows(page, "| Rule | Fails if |\n|---|---|\n", _texts(rules.PRECONDITIONS))
    page = _with_rows(page, "| Rule | Requirement |\n|---|---|\n", findings.RULES)
    quotes = {f"[{rule}]": f"{text[0].upper()}{text[1:]}." for of in KINDS.values() for rule, text in of.items()}
    return _with_quotes(page, quotes)


def troubleshooting(page: str) -> str:
    """Return the text of the troubleshooting page with its exit code definitions updated from the code."""
    return _with_quotes(page, {f"exit code {code}": text for code, text in _exit_codes()})


def hooks(page: str) -> str:
    """Return the hooks documentation page with an up-to-date table of the values that hooks receive."""
    return _with_rows(page, "| Value | Meaning |\n|---|---|\n", VALUES)


def cli(page: str) -> str:
    """Return the CLI documentation page with its generated parts updated: commands, `doctor` checks and internal
    parameters.
    """
    checks = {check.name: f"{check.expected} | `{check.look}`" for check in CHECKS}
    page = _with_rows(page, "| Check | Requirement | Inspect with |\n|---|---|---|\n", checks)
    header = "| Internal parameter | Default | Flag | Environment | Description |\n|---|---|---|---|---|\n"
    page = _with_rows(page, header, dict(_row(knob) for knob in KNOBS if knob.own))
    return _with_start(page, cli_reference(typer.main.get_command(app)))


def _with_start(page: str, generated: str) -> str:
    return f"{generated}\n{page[page.index(END) :]}"


def _with_quotes(page: str, quotes: Mapping[str, str]) -> str:
    """Return the Markdown page with a block quote below each heading in `quotes`, which maps a heading to the quote's
    text.
    """
    heading = rf"(?m)^### ({'|'.join(map(re.escape, quotes))})\n(> .*\n)?"
    return re.sub(heading, lambda found: f"### {found[1]}\n> {quotes[found[1]]}\n", page)


def _exit_codes() -> Iterator[tuple[str, str]]:
    """Yield each exit code with its docstring from the source of `Exit`."""
    (exit_class,) = ast.parse(inspect.getsource(exits.Exit)).body
    assert isinstance(exit_class, ast.ClassDef)
    for code, below in zip(exit_class.body, exit_class.body[1:], strict=False):
        if isinstance(code, ast.Assign):
            yield str(ast.literal_eval(code.value)), " ".join(ast.literal_eval(ast.unparse(below)).split())


def _row(knob: ParameterSpec) -> tuple[str, str]:
    default = "required" if knob.default is None else f"`{knob.default}`" if knob.default else "empty"
    choices = f" One of {', '.join(f'`{choice}`' for choice in knob.choices)}." if knob.choices else ""
    return knob.name, f"{default} | `{knob.flag}` | `{knob.env}` | {knob.help}{choices}"


def _with_rows(page: str, header: str, catalogue: Mapping[str, str], name: str = "`{}`") -> str:
    rows = "".join(f"| {name.format(entry)} | {text} |\n" for entry, text in catalogue.items())
    found, count = re.subn(rf"{re.escape(header)}(\|.*\n)*", lambda _: header + rows, page)
    if count != 1:
        raise ValueError(f"{count} tables with the header {header.splitlines()[0]!r}, expected 1")
    return found


PAGES: dict[str, Callable[[str], str]] = {
    "docs/rules.md": rule_reference,
    "docs/troubleshooting.md": troubleshooting,
    "docs/hooks.md": hooks,
    "docs/cli.md": cli,
    "docs/configuration.md": lambda page: _with_start(page, config_reference()),
    "docs/python-reference.md": python_api,
    "rollout.schema.json": lambda _: site.schema(),
    "status.schema.json": lambda _: document.schema(),
}
"""The function that regenerates each documentation page or schema from its current text, keyed by file path."""


if __name__ == "__main__":
    for name, current in PAGES.items():
        path = Path(name)
        path.write_text(current(path.read_text()))
