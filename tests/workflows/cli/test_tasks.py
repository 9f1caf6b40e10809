"""`--help` lists the commands by task."""

import re

import pytest
import typer
from typer.testing import CliRunner

from workflows.cli import app


@pytest.mark.thorough
def test_help_lists_every_command_once_and_under_a_task():
    text = CliRunner().invoke(app, ["--help"]).stdout
    listed = re.findall(r"(?m)^  ([a-z]+)  +[A-Z]", text)
    assert sorted(listed) == sorted(typer.main.get_command(app).commands)
    assert "Roll out:\n  submit " in text
