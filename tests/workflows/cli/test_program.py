"""Tests of the CLI's version output, its program name in messages, and its shell completion."""

import re
import sys
from pathlib import Path

import pytest
import typer

from guards import __version__
from guards.shared.admission import GATE_LIVE_PREFIX
from guards.shared.messages.cli_hints import cli_hint
from tests.support.cli.fixtures import Run
from workflows.__main__ import main
from workflows.cli import app
from workflows.terminal import program


def test_version_flag_prints_name_and_version(run: Run) -> None:
    assert run("--version").stdout == f"capi-rollout {__version__}\n"


@pytest.mark.parametrize(
    ("typed", "argv", "name"),
    [
        (["capi-rollout"], ["/usr/local/bin/capi-rollout", "plan"], "capi-rollout"),
        ([".venv/bin/python", "-m", "workflows"], ["workflows/__main__.py"], ".venv/bin/python -m workflows"),
        (["python", "-P", "-m", "workflows"], ["workflows/__main__.py"], "python -m workflows"),
    ],
)
def test_suggested_commands_use_the_program_name_as_invoked(
    typed: list[str], argv: list[str], name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sys, "orig_argv", typed)
    monkeypatch.setattr(sys, "argv", argv)
    assert program.with_invoked_name("Next: capi-rollout export") == f"Next: {name} export"
    assert program.with_invoked_name("Next: python -m workflows export") == f"Next: {name} export"


@pytest.mark.thorough
def test_program_name_is_rewritten_in_suggested_commands_but_not_in_kubernetes_object_names(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(sys, "orig_argv", [".venv/bin/python", "-m", "workflows"])
    monkeypatch.setattr(sys, "argv", ["workflows/__main__.py"])
    for verb in {*typer.main.get_command(app).commands, "gate open", "gate close", "gate skip"} - {"gate"}:
        assert (
            program.with_invoked_name(program.with_invoked_name(f"capi-rollout {verb}"))
            == f".venv/bin/python -m workflows {verb}"
        )
    for text in (
        "kubectl get sensors.argoproj.io capi-rollout -o yaml",
        "Sensor argo/capi-rollout runs",
        GATE_LIVE_PREFIX,
    ):
        assert program.with_invoked_name(text) == text


def test_suggested_command_omits_empty_arguments() -> None:
    assert cli_hint("stop", "lab") == "capi-rollout stop --cluster lab"
    assert cli_hint("submit", "a", "b", "", "-w") == "capi-rollout submit --cluster a --cluster-namespace b -w"


@pytest.mark.thorough
def test_source_and_exported_files_never_suggest_running_python_m_workflows() -> None:
    root = Path(__file__).parents[3]
    files = (*root.glob("guards/**/*.py"), *root.glob("workflows/**/*.py"), *root.glob("overlay/**/*.yaml"))
    lines = (line for file in files for line in file.read_text(encoding="utf-8").splitlines())
    found = [line for line in lines if re.search(r"python -m workflows [a-z]", line)]
    assert [line.partition(" ")[0] for line in found] == ["EARLIER_HEADER"]


def test_shell_completion_is_registered_for_capi_rollout_not_python(
    monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(sys, "argv", ["workflows/__main__.py", "--show-completion"])
    monkeypatch.setattr("shellingham.detect_shell", lambda: ("bash", "/bin/bash"))
    with pytest.raises(SystemExit):
        main()
    last = capfd.readouterr().out.strip().splitlines()[-1]
    assert last.startswith("complete ")
    assert last.endswith(" capi-rollout")
