"""Generation of the documentation's tables and the published schemas from the code: `python -m ci.reference`."""

import re
from collections.abc import Callable, Mapping

import typer

from ci.reference.commands import cli_reference
from ci.reference.configuration import config_reference
from ci.reference.examples import ROOT, example_index
from ci.reference.exit_codes import exit_code_table
from ci.reference.python_api import python_api
from ci.reference.releases import known_releases, requirements
from ci.reference.tags import rule_reference
from guards.shared.argo.hooks import HOOK_INPUTS
from workflows import site
from workflows.cli import app
from workflows.live.output import document

END = "<!-- End of the generated part. -->\n"
"""Separates a generated reference from the handwritten sections below it."""


def hooks(page: str) -> str:
    """Return the hooks documentation page with an up-to-date table of the values that hooks receive."""
    return _with_rows(page, "| Value | Meaning |\n|---|---|\n", HOOK_INPUTS)


def cli(page: str) -> str:
    """Return docs/cli.md with its generated part updated."""
    return _with_start(page, cli_reference(typer.main.get_command(app), exit_code_table()))


def index(_page: str) -> str:
    """Return docs/README.md, which a forge shows for the folder. It repeats the README's table of pages."""
    section = (ROOT / "README.md").read_text(encoding="utf-8").partition("\n## Documentation\n")[2]
    table = re.search(r"(?m)(^\|.*\n)+", section)
    if table is None:
        raise ValueError("README.md has no table under the heading Documentation")
    source = "<!-- Generated from ../README.md by `python -m ci.reference`. -->"
    return f"# Documentation\n\n{source}\n\n{table[0].replace('](docs/', '](')}"


def _with_start(page: str, generated: str) -> str:
    return f"{generated}\n{page[page.index(END) :]}"


def _with_rows(page: str, header: str, catalogue: Mapping[str, str]) -> str:
    rows = "".join(f"| `{entry}` | {text} |\n" for entry, text in catalogue.items())
    updated, count = re.subn(rf"{re.escape(header)}(\|.*\n)*", lambda _: header + rows, page)
    if count != 1:
        raise ValueError(f"{count} tables with the header {header.splitlines()[0]!r}, expected 1")
    return updated


PAGES: dict[str, Callable[[str], str]] = {
    "docs/README.md": index,
    "docs/rules.md": lambda _: rule_reference(),
    "docs/examples.md": lambda _: example_index(),
    "docs/install.md": requirements,
    "docs/compatibility.md": known_releases,
    "docs/hooks.md": hooks,
    "docs/cli.md": cli,
    "docs/configuration.md": lambda page: _with_start(page, config_reference()),
    "docs/python-reference.md": python_api,
    "rollout.schema.json": lambda _: site.schema(),
    "status.schema.json": lambda _: document.status_json_schema(),
}
"""The function that regenerates each documentation page or schema from its current text, keyed by file path."""
