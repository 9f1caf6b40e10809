"""An unset shell variable never counts as an absent flag, in any command."""

from collections.abc import Iterator
from typing import Any

import pytest
from typer.main import get_command

from tests.support.cli.fakeapi import FakeApi
from tests.support.cli.fixtures import ROOT, Run
from workflows import RunError, submit
from workflows.cli import app

ROOT_COMMAND = get_command(app)


def commands(group: Any, *path: str) -> Iterator[tuple[tuple[str, ...], Any]]:
    for name, command in group.commands.items():
        yield from commands(command, *path, name) if hasattr(command, "commands") else [((*path, name), command)]


COMMANDS = dict(commands(ROOT_COMMAND))


def empty_values(parameter: Any) -> Iterator[list[str]]:
    if parameter.param_type_name == "argument":
        yield from ([""], [" "])
    elif not parameter.is_flag:
        for flag in parameter.opts:
            yield from ([flag, ""], [flag, " \t"])
        yield [f"{max(parameter.opts, key=len)}="]
        if parameter.multiple:
            yield from ([flag, ","], [flag, "a,"], [flag, "a", flag, ""])


@pytest.mark.thorough
@pytest.mark.parametrize("path", COMMANDS, ids=" ".join)
def test_empty_value_is_refused_before_the_command_runs(
    path: tuple[str, ...], monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    command = COMMANDS[path]
    monkeypatch.setattr(command, "callback", lambda **_: pytest.fail("the command ran"))
    lines = [words for parameter in command.params for words in empty_values(parameter)]
    assert lines
    for words in lines:
        with pytest.raises(SystemExit) as ending:
            ROOT_COMMAND([*path, *words])
        assert (ending.value.code, "is empty" in capsys.readouterr().err) == (2, True), words


@pytest.mark.parametrize("cluster", ["/homelab", "default/", "/"])
def test_half_of_a_clusters_name_is_refused(on: Run, api: FakeApi, cluster: str) -> None:
    assert (on("submit", "--cluster", cluster).exit_code, api.requests) == (2, [])


@pytest.mark.parametrize("words", [["--machine", "w-1"], ["--machine="], ["--repair", "--repair-machines", "w-1"]])
def test_submit_names_what_has_replaced_machine(on: Run, api: FakeApi, words: list[str]) -> None:
    result = on("submit", *words)
    assert (result.exit_code, api.requests) == (2, [])
    assert "--replace MACHINE" in result.stderr


@pytest.mark.thorough
@pytest.mark.parametrize(
    "given",
    [
        {"namespace": ""},
        {"context": " "},
        {"kubeconfig": ""},
        {"parameters": {"repairMachines": ""}},
        {"parameters": {"repairMachines": " , "}},
    ],
    ids=str,
)
def test_python_api_refuses_it_too(given: dict[str, Any], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("workflows.library.runs.connect", lambda *_: pytest.fail("it has connected"))
    with pytest.raises(RunError, match="is empty"):
        submit(ROOT / "tests/support/defaults/rollout.yaml", **{"cluster": "homelab", **given})
