"""The generated CLI and config reference pages are complete.

tests/workflows/exporter/test_golden.py checks that they are up to date.
"""

import json
import re

import pytest
import typer

from ci.reference.commands import cli_reference
from ci.reference.configuration import config_reference
from workflows import site
from workflows.cli import app
from workflows.terminal.arguments import HIDDEN_ALIASES


@pytest.mark.thorough
def test_cli_reference_lists_or_links_every_option_of_each_command() -> None:
    root = typer.main.get_command(app)
    sections = {part.partition("\n")[0]: part for part in re.split(r"\n###? ", cli_reference(root, ""))}
    commands = dict(root.commands)  # type: ignore[attr-defined]
    commands |= {f"gate {name}": each for name, each in commands.pop("gate").commands.items()}
    for name, command in commands.items():
        linked = [text for title, text in sections.items() if f"[{title}](" in sections[name]]
        flags = [flag for each in command.params if not each.hidden for flag in each.opts if flag.startswith("--")]
        text = "".join([sections[name], *linked])
        assert {flag for flag in flags if flag not in text} <= {*HIDDEN_ALIASES.values()}, name


def test_config_reference_has_a_row_for_each_key() -> None:
    schema, page = json.loads(site.schema()), config_reference()
    keys = {key for part in (schema, *schema["$defs"].values()) for key in part.get("properties", {})}
    assert [key for key in keys if f"\n| `{key}` |" not in page] == []
    parameters = schema["properties"]["parameters"]["propertyNames"]["enum"]
    assert [name for name in parameters if f"`{name}`" not in page.partition("\n## parameters\n")[2]] == []
    assert "| `clusters` | list of [object](#clusters) | required |" in page
