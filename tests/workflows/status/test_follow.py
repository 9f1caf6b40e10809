"""Following a run to its end, regardless of how it was started, prints every change once."""

from datetime import timedelta
from io import StringIO

import pytest
from rich.console import Console

from guards.core.verdict import Result
from guards.exits import Exit
from guards.kube.access import WORKFLOW
from guards.kube.errors import Forbidden
from guards.simulator import faults
from guards.simulator.simulation import RUN_NAMESPACE
from tests.support.status.world import RUN, node, put, reader, run, world
from workflows.live.output.document import Status
from workflows.live.output.status_builder import build_status
from workflows.status.show import describe_changes, follow_run
from workflows.status.watching import watch_run
from workflows.terminal.console import StreamFormat

ROLLED = run("Succeeded", node("workers", "Succeeded", summary="3 of 3 are up to date"), node("report", "Succeeded"))
BREACH = run("Failed", node("report", "Failed", "main: Error (exit code 3): w-1 and w-2 are down"))


def end(simulation: object, workflow: dict[str, object]) -> None:
    """Give the stored Workflow the status of `workflow`."""
    found = simulation.get(WORKFLOW, RUN_NAMESPACE, RUN)  # type: ignore[attr-defined]
    simulation.update(WORKFLOW, RUN_NAMESPACE, found | {"status": workflow["status"]})  # type: ignore[attr-defined]


@pytest.mark.parametrize(("last", "code"), [(ROLLED, Exit.DONE), (BREACH, Exit.REFUSED)])
@pytest.mark.thorough
def test_follow_returns_the_exit_code_of_the_finished_run(last: dict[str, object], code: Exit) -> None:
    simulation = world("converged")
    put(simulation, run("Running", node("workers", "Running"), tcpGeneration="2"))
    simulation.at(60, lambda: end(simulation, last))
    shown: list[Status] = []
    assert follow_run(reader(simulation), shown.append).exit is code
    runs = [status.run for status in shown if status.run is not None]
    assert runs[0].by_change
    assert [run.exit for run in runs] == [None] * (len(shown) - 1) + [int(code)]


@pytest.mark.thorough
def test_follow_ignores_a_run_that_had_already_ended() -> None:
    simulation = world("converged")
    put(simulation, ROLLED)
    assert follow_run(reader(simulation), lambda _: None, timedelta(minutes=1)).exit is Exit.CLI_TIMEOUT


@pytest.mark.thorough
def test_follow_reports_a_stop_if_the_workflow_is_deleted() -> None:
    simulation = world("converged")
    put(simulation, run("Running"))
    simulation.at(60, lambda: simulation.drop_workflow(RUN))
    found: Result = follow_run(reader(simulation), lambda _: None)
    assert found.exit is Exit.BUG
    assert found.is_stop


def test_status_says_that_runs_could_not_be_read_if_listing_workflows_is_forbidden(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    simulation = world("healthy", 3)
    ask = simulation.list

    def refuse(kind: object, *rest: object) -> object:
        if kind is WORKFLOW:
            raise Forbidden("workflows.argoproj.io is forbidden")
        return ask(kind, *rest)  # type: ignore[arg-type]

    monkeypatch.setattr(simulation, "list", refuse)
    now = reader(simulation).poll()
    assert now.run is None
    assert now.read_errors == (f"the runs in namespace {RUN_NAMESPACE}: workflows.argoproj.io is forbidden",)


@pytest.mark.deep
def test_every_machine_change_is_printed_once() -> None:
    simulation = world("healthy")
    eyes, told, before = reader(simulation), [], None
    while simulation.engine.elapsed_seconds < 600:
        now = build_status(eyes.poll())
        told += list(describe_changes(before, now))
        before = now
        eyes.poller.wait(timedelta(seconds=30))
    of_the_first = [line for line in told if line.startswith("homelab-cp-1 ")]
    assert of_the_first == [
        "homelab-cp-1  to be replaced",
        "homelab-cp-1  deleting",
        "homelab-cp-1  deleting: WaitingForInfrastructureDeletion: Waiting for MetalMachine to be deleted",
        "homelab-cp-1  deleting: DeletingNode",
        "homelab-cp-1  gone",
    ]


@pytest.mark.thorough
def test_cli_is_throttled_after_too_many_api_requests_and_rollout_progress_lifts_the_throttle() -> None:
    simulation = world("healthy", 3)
    eyes = reader(simulation)
    eyes.watch_workflows()
    (limit,) = eyes.rate_limiters
    for _ in range(30):
        eyes.poll()
    assert limit.seconds_until_allowed() == 0
    for _ in range(2_000):
        limit.record_request()
    eyes.poll()
    assert limit.seconds_until_allowed() > 900
    simulation.advance(600)
    eyes.poll()
    assert limit.seconds_until_allowed() == 0


@pytest.mark.parametrize(("workflow", "notices"), [(ROLLED, 1), (run("Running"), 0)])
@pytest.mark.deep
def test_follow_mode_prints_one_notice_that_it_is_waiting_for_a_run_if_none_is_active(
    workflow: dict[str, object], notices: int
) -> None:
    simulation = world("converged")
    put(simulation, workflow)
    seen: list[None] = []
    follow_run(reader(simulation), lambda _: None, timedelta(seconds=30), on_idle=lambda: seen.append(None))
    assert len(seen) == notices


FAILURE = "w-1 and w-2 are down"
ENDING = run("Running", node("workers", "Failed", f"main: Error (exit code 3): {FAILURE}"))


def watch_until(
    seconds: int, workflow: dict[str, object], *down: str, form: StreamFormat = StreamFormat.TABLE
) -> tuple[str, str]:
    """Return the progress and the last lines that `watch` prints if the Workflow takes this long to fail."""
    simulation = world("converged")
    for machine in down:
        faults.cut_power(simulation, machine)
    simulation.advance(120)
    put(simulation, workflow)
    simulation.at(simulation.engine.elapsed_seconds + seconds, lambda: end(simulation, BREACH))
    progress = StringIO()
    _, last_lines = watch_run(simulation, reader(simulation), Console(file=progress), form=form)
    return progress.getvalue(), "\n".join(last_lines)


@pytest.mark.deep
@pytest.mark.parametrize("down", [(), ("homelab-workers-1", "homelab-workers-2")])
def test_log_is_the_same_if_argo_is_slow_to_end_a_failed_run(down: tuple[str, ...]) -> None:
    output = watch_until(90, ENDING, *down)
    assert output == watch_until(5, ENDING, *down)
    assert "".join(output).count(FAILURE) == 1


@pytest.mark.deep
def test_long_ending_is_logged_without_the_failure() -> None:
    progress, _ = watch_until(400, ENDING)
    assert progress.count("is ending") == 1
    assert FAILURE not in progress


@pytest.mark.thorough
def test_lost_quorum_is_logged_at_once_while_the_run_ends() -> None:
    progress, _ = watch_until(5, ENDING, "homelab-cp-1", "homelab-cp-2")
    assert "[quorum]" in progress


@pytest.mark.deep
@pytest.mark.parametrize("form", [StreamFormat.TABLE, StreamFormat.WIDE])
def test_watch_does_not_advise_watch_after_a_lost_pod(form: StreamFormat) -> None:
    workflow = run("Running")
    retry = node("workers", "Running") | {"type": "Retry"}
    workflow["status"]["nodes"] = {"retry": retry, "pod": node("workers", "Error")}
    progress, _ = watch_until(90, workflow, form=form)
    assert "has lost the pod" in progress
    assert "capi-rollout watch" not in progress
