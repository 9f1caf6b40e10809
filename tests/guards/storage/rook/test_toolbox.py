"""Commands in the toolbox: their deadlines, and the WebSocket that carries them."""

import socket
import subprocess
import threading
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from unittest.mock import Mock

import pytest
from websocket import ABNF, WebSocketBadStatusException

from ci.cluster.settings import HERE
from guards.kube.api.endpoint import Endpoint
from guards.kube.errors import Unreachable
from guards.storage.rook.pod_exec import CommandResult, Container, exec_in_container
from guards.storage.rook.toolbox import DEADLINE_SCRIPT, Toolbox
from guards.storage.steps import Refused
from tests.guards.storage.rook.kubelet import Answer, frame, kubelet, process
from tests.guards.storage.test_sequence import World


def toolbox(answer: Callable[[Sequence[str]], CommandResult], monotonic: Callable[[], float] = lambda: 0) -> Toolbox:
    return Toolbox(
        "ceph", lambda words, _: CommandResult(0, "1000\n", "") if words[0] == "date" else answer(words), monotonic
    )


@pytest.mark.parametrize(("elapsed", "deadline"), [(0, "1030"), (10.9, "1040"), (45, "1060"), (500, "1060")])
def test_deadline_is_on_the_pods_clock_and_ends_with_the_evidence(elapsed: float, deadline: str) -> None:
    box = toolbox(lambda words: CommandResult(0, words[4], ""), iter((7, 7 + elapsed)).__next__)
    assert box.run("status") == deadline


@pytest.mark.parametrize("clock", [CommandResult(1, "1000", ""), CommandResult(0, "%s", "")])
def test_toolbox_without_a_readable_clock_is_refused(clock: CommandResult) -> None:
    with pytest.raises(Refused, match="cannot run date"):
        Toolbox("ceph", lambda *_: clock)


def test_step_waits_for_a_command_until_after_its_deadline() -> None:
    run = Mock(return_value=CommandResult(0, "1000", ""))
    Toolbox("ceph", run, lambda: 0).run("status")
    command, seconds = run.call_args.args
    assert 1000 + seconds > int(command[4])


@pytest.mark.parametrize(
    ("ended", "cause"),
    [
        (CommandResult(137, "{}", ""), "in time"),
        (CommandResult(16, "{}", "EBUSY"), "EBUSY"),
        (CommandResult(0, "", ""), "no JSON"),
    ],
)
def test_failed_command_is_refused(ended: CommandResult, cause: str) -> None:
    with pytest.raises(Refused, match=cause):
        toolbox(lambda _: ended).read_json("status")


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("left", "script", "code"), [(60, "true", 0), (-1, "true", 124), (1, "true", 124), (3, "sleep 20", -9)]
)
def test_command_neither_starts_nor_goes_on_after_its_deadline(
    tmp_path: Path, left: int, script: str, code: int
) -> None:
    deadline = int(subprocess.check_output(["date", "+%s"])) + left
    command = ["sh", "-c", DEADLINE_SCRIPT, "sh", str(deadline), "sh", "-c", f"{script}; touch effect"]
    ended = subprocess.run(command, cwd=tmp_path, check=False).returncode
    assert ended in ({code, 124} if code else {0})
    assert (tmp_path / "effect").exists() is (code == 0)


@pytest.fixture
def pki(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Create the certificates once. A fixture of a wider scope would be set up again for each mutant."""
    folder = tmp_path_factory.getbasetemp() / "toolbox-pki"
    if not folder.exists():
        folder.mkdir()
        subprocess.run([HERE / "pki.sh", folder, "127.0.0.1", "node"], check=True)
    return folder


def run(pki: Path, answer: Answer, *command: str, seconds: float = 30, name: str = "node") -> CommandResult:
    with kubelet(pki / "kubelet-server.crt", pki / "kubelet-server.key", answer) as port:
        endpoint = Endpoint(f"https://127.0.0.1:{port}", ca_file=str(pki / "ca.crt"), server_name=name)
        return exec_in_container(endpoint, Container("ceph", "tools", "main"), command, seconds)


def pings(_: Sequence[str]) -> Iterator[bytes]:
    while not threading.Event().wait(0.02):
        yield ABNF(1, 0, 0, 0, ABNF.OPCODE_PING, 0, b"").format()


@pytest.mark.thorough
def test_exec_of_a_command_that_succeeds_returns_zero_even_if_its_output_is_not_utf8(pki: Path) -> None:
    assert run(pki, process, "printf", r"\377").exit_code == 0


@pytest.mark.thorough
def test_exec_returns_long_output_and_the_exit_code_without_the_environments_proxy(
    pki: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with socket.socket() as refusing:
        refusing.bind(("127.0.0.1", 0))
        monkeypatch.setenv("https_proxy", f"http://127.0.0.1:{refusing.getsockname()[1]}")
        monkeypatch.setenv("no_proxy", "")
        ended = run(pki, process, "sh", "-c", 'printf %100000s; printf %s "$0" >&2; exit 3', "a&b ü")
    assert ended == CommandResult(3, " " * 100_000, "a&b ü")


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("answer", "options", "cause"),
    [
        (lambda _: iter([frame(1, b"{}")]), {}, "ended before the command"),
        (lambda _: iter([frame(3, b'{"status": "Failure", "message": "no sh"}')]), {}, "did not run.*no sh"),
        (pings, {"seconds": 0.3}, "no result within"),
        (process, {"name": "other"}, "certificate"),
    ],
)
def test_exec_without_a_trusted_exit_code_is_an_error(pki: Path, answer: Answer, options: dict, cause: str) -> None:
    with pytest.raises(Unreachable, match=cause):
        run(pki, answer, "true", **options)


@pytest.mark.parametrize("status", [401, 403])
def test_denied_exec_advises_connect_once(status, monkeypatch):
    def deny(*_):
        raise WebSocketBadStatusException("denied", status)

    monkeypatch.setattr("guards.storage.rook.pod_exec._open", deny)
    world = World()
    world.record = lambda _: exec_in_container(None, Container("rook-ceph", "tools", "ceph"), ["date"], 1)
    with pytest.raises(Refused, match=f"HTTP {status}") as raised:
        world.before()
    assert str(raised.value).count("capi-rollout connect") == 1


def test_command_runs_under_the_script_that_enforces_its_deadline() -> None:
    run = Mock(side_effect=[CommandResult(0, "1000", ""), CommandResult(16, "", "EBUSY")])
    with pytest.raises(Refused, match=r"`ceph osd dump` in ceph .* -- ceph health detail$"):
        Toolbox("ceph", run, lambda: 0).run("osd", "dump")
    assert [call.args for call in run.call_args_list] == [
        (("date", "+%s"), 30),
        (("sh", "-c", DEADLINE_SCRIPT, "sh", "1030", "ceph", "--format=json", "osd", "dump"), 35),
    ]
