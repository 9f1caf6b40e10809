"""The entry point of a step, tested in-process: its inputs, signal handling and final status message."""

import gc
import io
import os
import signal
import sys
import threading
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from guards import __main__ as entry
from guards import start
from guards.output.journal import Journal
from guards.parameters import Notify
from guards.runner.notifier import Receiver
from tests.support.core.builders import parameters
from tests.support.messages import says


@pytest.fixture(autouse=True)
def _process_as_before() -> Iterator[None]:
    before = [signal.getsignal(number) for number in entry.STOP_SIGNALS]
    yield
    for number, handler in zip(entry.STOP_SIGNALS, before, strict=True):
        signal.signal(number, handler)
    gc.unfreeze()


@pytest.fixture
def said(monkeypatch: pytest.MonkeyPatch) -> io.StringIO:
    """Return a buffer that captures the step's log.

    The log would otherwise go to the standard output object that was current at import time.
    """
    out = io.StringIO()
    monkeypatch.setattr(entry, "_journal", lambda: Journal(out))
    return out


@pytest.fixture
def timers(monkeypatch: pytest.MonkeyPatch) -> list[Any]:
    """Record the timers that would end this process, without starting them."""
    made: list[Any] = []

    def timer(*arguments: object) -> Any:
        made.append(SimpleNamespace(arguments=arguments, daemon=False, start=lambda: made.append("started")))
        return made[-1]

    monkeypatch.setattr(threading, "Timer", timer)
    return made


@pytest.mark.parametrize("given", [True, False], ids=["as arguments", "on the command line"])
def test_invalid_flag_value_exits_2_and_is_printed(
    given: bool, said: io.StringIO, monkeypatch: pytest.MonkeyPatch
) -> None:
    wrong = ["workers", "--cluster-name", "homelab", "--scope", "worker"]
    monkeypatch.setattr(sys, "argv", ["guards", *([] if given else wrong)])
    assert entry.main(wrong if given else None) == 2
    assert says(said.getvalue(), "--scope", "'worker'")


def test_missing_kubeconfig_exits_2_with_a_hint(
    tmp_path: Path, said: io.StringIO, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "none"))
    monkeypatch.setenv("HOME", str(tmp_path))
    assert entry.main(["workers", "--cluster-name", "homelab"]) == 2
    assert "Next: pass --kubeconfig" in said.getvalue()


def test_garbage_collection_is_enabled_while_the_step_runs(monkeypatch: pytest.MonkeyPatch) -> None:
    collected: list[bool] = []
    monkeypatch.setattr(start, "start", lambda *_: collected.append(gc.isenabled()))
    entry.main([])
    assert collected == [True]


def test_step_runs_in_daemon_thread_with_signal_handler_installed(monkeypatch: pytest.MonkeyPatch) -> None:
    seen: dict[str, object] = {}

    def step(argv: list[str], journal: Journal, stop: threading.Event) -> int:
        thread, handler = threading.current_thread(), signal.getsignal(signal.SIGTERM)
        seen.update(argv=argv, journal=type(journal), stopped=stop.is_set())
        seen.update(thread=(thread.name, thread.daemon), handler=handler)
        return 3

    monkeypatch.setattr(entry, "_run", step)
    assert entry.main(["workers"]) == 3
    assert seen == {
        "argv": ["workers"],
        "journal": Journal,
        "stopped": False,
        "thread": ("step", True),
        "handler": entry._interrupt,
    }
    assert signal.getsignal(signal.SIGTERM) is entry._ignore_signal, "what comes now must not undo the result"


@pytest.mark.parametrize(("sent", "code"), [(signal.SIGTERM, 75), (signal.SIGINT, 130)])
def test_step_exits_with_code_75_on_sigterm_and_130_on_sigint(
    sent: signal.Signals, code: int, timers: list[Any], said: io.StringIO, monkeypatch: pytest.MonkeyPatch
) -> None:
    stops: list[threading.Event] = []

    def step(_argv: list[str], _journal: Journal, stop: threading.Event) -> int:
        stops.append(stop)
        os.kill(os.getpid(), sent)
        stop.wait()
        return 0

    monkeypatch.setattr(entry, "_run", step)
    assert entry.main([]) == code
    assert stops[0].is_set()
    assert f"interrupted by {sent.name}" in said.getvalue()
    assert signal.getsignal(sent) is entry._ignore_signal, "a second one must not break off the last word"
    at_the_latest, started = timers
    assert at_the_latest.arguments == (entry.SHUTDOWN_TIMEOUT, os._exit, (code,))
    assert at_the_latest.daemon is True
    assert started == "started"


def test_argo_outputs_are_written_only_inside_a_workflow_pod(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv(entry.NODE_NAME, raising=False)
    assert entry._journal()._outputs is None
    monkeypatch.setenv(entry.NODE_NAME, "node-1")
    assert entry._journal()._outputs is not None


def test_step_creates_its_api_client_with_the_given_kubeconfig_file_and_context(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("guards.start.connect", lambda *named: named)
    monkeypatch.setattr("guards.start.Client", lambda connection, stop=None: (connection, stop))
    stop: Any = threading.Event()
    command: Any = SimpleNamespace(kubeconfig="a file", context="lab")
    made: Any = start._client(command, stop)
    assert made == (("a file", "lab"), stop)


def environment_of(verb: str, stop: threading.Event, monkeypatch: pytest.MonkeyPatch, **given: str) -> Any:
    """Return the Environment that a step with these parameters receives."""
    found: list[Any] = []

    def run_step(_verb: str, environment: Any, _parameters: object) -> Any:
        found.append(environment)
        return SimpleNamespace(exit=0)

    monkeypatch.setattr("guards.start.run_step", run_step)
    command: Any = SimpleNamespace(subcommand=verb, parameters=parameters(**given))
    client: Any = SimpleNamespace(now=None)
    assert start._run_subcommand(command, client, Journal(), stop) == 0
    return found[0]


@pytest.mark.parametrize(
    ("verb", "allowed", "talks"), [("workers", 1, True), ("workers", 0, False), ("preflight", 2, False)]
)
def test_only_a_step_that_may_remediate_gets_a_talos_client(
    verb: str, allowed: int, talks: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("guards.talos.client.TalosClient", lambda file, _now, stop=None: (str(file), stop))
    stop = threading.Event()
    found = environment_of(verb, stop, monkeypatch, maxRemediations=str(allowed))
    assert found.talos == (("/var/run/capi-rollout/talos/default.homelab", stop) if talks else None)


def test_step_has_notifications_enabled_only_if_the_notify_parameters_are_set(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    stop, given = threading.Event(), {"notify": "ntfy", "notifySecret": "phone", "workflowNamespace": "argo"}
    assert environment_of("workers", stop, monkeypatch).receiver is None
    assert environment_of("workers", stop, monkeypatch, **given).receiver == Receiver(
        Notify.NTFY, "argo/phone", Path("/var/run/capi-rollout/notify/phone")
    )
