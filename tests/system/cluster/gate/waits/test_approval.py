"""Soak times and approvals on the real workflow controller: Suspend nodes, the resume API and the deadline."""

import json
import time
from collections.abc import Iterator
from threading import Event

import pytest

from tests.system.cluster.gate.support.lab import CP, ENDED, WEB, Lab, NewLab
from tests.system.cluster.gate.test_interruptions import kill
from tests.system.cluster.support.argo_server import Server, listening
from tests.system.cluster.support.management import Management, Object, Run

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]
SOAK, DEADLINE = 60, 240


@pytest.fixture
def server(management: Management) -> Iterator[Server]:
    with listening(management) as found:
        yield found


def asked(lab: Lab, run: Run, times: int) -> Object:
    """Wait for the run's approval request number `times`, and return the inputs of its Suspend node."""

    def node() -> Object | None:
        nodes = [each for each in run.nodes("wait-for-approval") if each["type"] == "Suspend"]
        return next((each for each in nodes if each["phase"] == "Running"), None) if len(nodes) == times else None

    found = lab.until(run, f"approval request {times}", node, 500, 2)
    lab.printed(run, r"watches while the run waits")
    assert lab.seen.outstanding == []
    return {row["name"]: row["value"] for row in found["inputs"]["parameters"]}


def resume(server: Server, run: Run) -> None:
    server.ask(f"workflows/{run.namespace}/{run.name}/resume", "PUT", {})


def test_run_succeeds_even_if_its_pods_are_killed_while_it_waits_for_soak_time_or_approval(
    new_lab: NewLab, server: Server
) -> None:
    settings = {"soak": f"{SOAK}s", "approval": {"afterFirstMachine": True}, "argo": {"deadline": f"{DEADLINE}s"}}
    lab = new_lab({CP: 1, WEB: 2}, settings=settings)
    lab.commit(1, WEB)
    run = lab.submit("workers")
    lab.printed(run, r"\[soak\]")
    assert "soaks" in lab.cli("explain")
    kill(lab, run, "workers")

    inputs = asked(lab, run, 1)
    kill(lab, run, "wait")
    asked_at = time.monotonic()
    assert "[approval]" in inputs["reason"]
    assert "[approval]" in lab.seen.status["message"]
    assert "approval" in [each["rule"] for each in json.loads(lab.cli("status", "-o", "json"))["insights"]]
    lab.assert_held(DEADLINE)
    assert (run.phase, len(lab.seen.departures)) == ("Running", 1)

    resume(server, run)
    lab.printed(run, r"granted: .*down to 0")
    kill(lab, run, "workers")
    lab.finish(run)
    assert lab.seen.violations() == []
    assert lab.available(WEB, 1) == 2
    first_back = lab.seen.grants[-1].recovered_at
    assert first_back is not None
    assert asked_at - first_back > SOAK / 2  # the recorder sees a Ready condition after its timestamp
    assert time.monotonic() - lab.seen.departures[-1].at > SOAK
    report = json.loads(lab.cli("report", "-o", "json"))
    assert report["run"]["replaced"] == 2
    assert {"soak", "approval"} <= {mark["rule"] for mark in report["marks"]}


def test_an_approval_does_not_cover_a_later_commit(new_lab: NewLab) -> None:
    lab = new_lab({CP: 1, WEB: 1}, settings={"approval": {"beforeWorkers": True}})
    lab.commit(1, WEB)
    run = lab.submit("workers")
    asked(lab, run, 1)
    lab.commit(2, WEB)
    assert lab.management.workflows("approve", "--site", str(lab.site)).returncode == 3
    lab.finish(run, 3, "new-run")  # by itself, so that the next run does not queue behind it
    assert lab.seen.grants == []

    run = lab.submit("all")
    spec = asked(lab, run, 1)["key"].partition(":")[0]
    assert lab.seen.grants == []
    lab.cli("approve", "--spec", spec)
    lab.finish(run)
    assert lab.seen.violations() == []
    assert lab.available(WEB, 2) == 1


def test_a_run_that_is_ended_while_suspended_fails_and_approves_nothing(new_lab: NewLab, server: Server) -> None:
    lab = new_lab({CP: 1, WEB: 1}, settings={"approval": {"beforeWorkers": True}})
    lab.commit(1, WEB)
    first = lab.submit("workers")
    asked(lab, first, 1)
    second = lab.submit("workers")
    Event().wait(3)
    assert second.name in lab.cli("explain")
    lab.cli("stop")
    lab.until(first, "the end of the run", lambda: first.phase in ENDED)
    exits = {each["name"]: each["exit"] for each in json.loads(lab.cli("runs", "-o", "json"))}
    assert (first.phase, exits[first.name]) == ("Failed", 75)

    asked(lab, second, 1)
    server.ask(f"workflows/{second.namespace}/{second.name}/terminate", "PUT", {})
    lab.until(second, "the end of the run", lambda: second.phase in ENDED)
    assert second.phase == "Failed"
    lab.assert_held()
    assert lab.seen.grants == []
