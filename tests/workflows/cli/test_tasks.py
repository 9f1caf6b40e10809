"""`--help` lists the commands by task, and leaves out what only the orchestrator itself needs."""

import json
import re
from pathlib import Path

import pytest
import typer
from typer.testing import CliRunner

from workflows.cli import app

pytestmark = pytest.mark.thorough

ROOT = Path(__file__).parents[3]
COMMANDS = typer.main.get_command(app).commands


def help_of(*command: str) -> str:
    done = CliRunner().invoke(app, [*command, "--help"])
    assert done.exit_code == 0
    return done.stdout


def test_help_opens_with_the_everyday_commands_and_lists_every_command_once():
    text = help_of()
    listed = re.findall(r"(?m)^  ([a-z]+)  +[A-Z]", text)
    assert sorted(listed) == sorted(COMMANDS)
    first_section = text.split("\n\n")[2]  # after the usage and the description
    assert re.findall(r"(?m)^  ([a-z]+) ", first_section) == ["install", "plan", "submit", "status", "explain", "stop"]


@pytest.mark.deep
def test_no_help_shows_an_internal_flag_or_the_number_of_a_rule():
    texts = {name: help_of(name) for name in COMMANDS}
    texts |= {f"gate {name}": help_of("gate", name) for name in COMMANDS["gate"].commands}
    texts["docs/cli.md"] = (ROOT / "docs/cli.md").read_text(encoding="utf-8")
    for name, text in texts.items():
        assert re.findall(r"--tcp-generation|\b[A-Z]\d\b|\b[QR]-[a-z]+", text) == [], name


def test_a_hidden_flag_still_sets_its_parameter():
    flags = ["--site", str(ROOT / "rollout.yaml"), "--dry-run", "client", "-o", "json"]
    done = CliRunner().invoke(app, ["submit", "--tcp-generation", "7", *flags])
    assert {"name": "tcpGeneration", "value": "7"} in json.loads(done.stdout)["spec"]["arguments"]["parameters"]
