"""Generation of the documentation's tables and the published schemas from the code: `python -m workflows.reference`."""

import ast
import inspect
import re
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path

import typer

from guards import exits
from guards.parameters import ASKED, KNOBS, ParameterSpec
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

KINDS: dict[str, Mapping[str, str]] = {
    "Budget rules": {rule: f"{seen}. Effect: {effect}" for rule, (seen, effect) in rules.GUARDS.items()},
    "Preflight rules": rules.REFUSALS,
    "Informational messages": rules.REMARKS,
    "Blocked remediation": rules.OBJECTIONS,
    "etcd checks": rules.QUORUM,
}
"""Section of docs/operate.md -> its rules and their definitions."""


def operate(page: str) -> str:
    """Return the page with its index, and with the definition of each exit code and rule quoted under its heading."""
    codes = " · ".join(f"[{int(code)}](#exit-code-{int(code)})" for code in exits.Exit if code)
    named = {kind: " · ".join(f"[{rule}](#{rule.lower()})" for rule in sorted(of)) for kind, of in KINDS.items()}
    named["Enforce mode"] = " · ".join(f"[{rule}](enforce.md#rules)" for rule in sorted(rules.GATE))
    named["Preconditions"] = " · ".join(f"[{rule}](preconditions.md#rules)" for rule in sorted(rules.PRECONDITIONS))
    page = _with_rows(page, "| Category | Entries |\n|---|---|\n", {"Exit codes": codes} | named, "{}")
    quotes = {f"exit code {code}": text for code, text in _exit_codes()}
    quotes |= {f"[{rule}]": f"{text[0].upper()}{text[1:]}." for of in KINDS.values() for rule, text in of.items()}
    heading = rf"(?m)^### ({'|'.join(map(re.escape, quotes))})\n(> .*\n)?"
    return re.sub(heading, lambda found: f"### {found[1]}\n> {quotes[found[1]]}\n", page)


def parameters(page: str) -> str:
    """Return the page with its run parameter tables regenerated."""
    page = _with_rows(page, _knobs("Parameter"), dict(map(_row, ASKED)))
    return _with_rows(page, _knobs("Internal parameter"), dict(_row(knob) for knob in KNOBS if knob.own))


def enforce(page: str) -> str:
    """Return the page with its table of enforce mode rules regenerated."""
    return _with_rows(page, "| Rule | Meaning |\n|---|---|\n", rules.GATE)


def preconditions(page: str) -> str:
    """Return the page with its table of preconditions regenerated."""
    return _with_rows(page, "| Rule | Fails if |\n|---|---|\n", rules.PRECONDITIONS)


def hooks(page: str) -> str:
    """Return the page with its table of hook values regenerated."""
    return _with_rows(page, "| Value | Meaning |\n|---|---|\n", VALUES)


def gitops(page: str) -> str:
    """Return the page with its table of `verify` rules regenerated."""
    return _with_rows(page, "| rule | what must hold |\n|---|---|\n", findings.RULES)


def install(page: str) -> str:
    """Return the page with its table of `doctor` checks regenerated."""
    checks = {check.name: f"{check.expected} | `{check.look}`" for check in CHECKS}
    return _with_rows(page, "| Check | Requirement | Inspect with |\n|---|---|---|\n", checks)


def _exit_codes() -> Iterator[tuple[str, str]]:
    """Yield each exit code with its docstring from the source of `Exit`."""
    (exit_class,) = ast.parse(inspect.getsource(exits.Exit)).body
    assert isinstance(exit_class, ast.ClassDef)
    for code, below in zip(exit_class.body, exit_class.body[1:], strict=False):
        if isinstance(code, ast.Assign):
            yield str(ast.literal_eval(code.value)), " ".join(ast.literal_eval(ast.unparse(below)).split())


def _knobs(kind: str) -> str:
    return f"| {kind} | Default | Flag | Environment | Description |\n|---|---|---|---|---|\n"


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
    "docs/operate.md": operate,
    "docs/parameters.md": parameters,
    "docs/enforce.md": enforce,
    "docs/preconditions.md": preconditions,
    "docs/hooks.md": hooks,
    "docs/verify.md": gitops,
    "docs/doctor.md": install,
    "docs/cli.md": lambda _: cli_reference(typer.main.get_command(app)),
    "docs/config-reference.md": lambda _: config_reference(),
    "docs/python.md": python_api,
    "rollout.schema.json": lambda _: site.schema(),
    "status.schema.json": lambda _: document.schema(),
}
"""Generated file -> the function that updates its text."""


if __name__ == "__main__":
    for name, current in PAGES.items():
        path = Path(name)
        path.write_text(current(path.read_text()))
