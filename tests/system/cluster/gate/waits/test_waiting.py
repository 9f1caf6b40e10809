"""A run that waits for a window or an approval keeps watching, on the real controllers."""

import time
from datetime import UTC, datetime, timedelta

import pytest

from tests.system.cluster.gate.support.lab import CP, ENDED, WEB, Lab, NewLab
from tests.system.cluster.gate.test_kubeadm_rollouts import finished_runs, triggered_runs
from tests.system.cluster.support.management import Object, Run

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]
REPAIR_AFTER = 30


def waiting_for(rule: str) -> Object:
    """Return settings that make a run wait for an approval or a maintenance window, depending on `rule`, for the whole
    test.
    """
    later = datetime.fromtimestamp(time.time(), UTC) + timedelta(hours=6)
    holds = {"approval": {"beforeWorkers": True}} if rule == "approval" else {"windows": [f"{later:%H:%M} 2h"]}
    return holds | {"parameters": {"repairAfter": f"{REPAIR_AFTER}s"}}


def waits(lab: Lab, run: Run, rule: str, times: int = 1) -> None:
    def watching() -> bool:
        return lab.log(run).count("waiting, no permit is granted") >= times

    lab.until(run, f"wait {times}", watching, 300, 3)
    assert f"-waits-for-{rule}" in lab.graph(run)


@pytest.mark.parametrize("rule", ["window", "approval"])
def test_dead_worker_waits_for_a_window_or_approval_until_a_repair_run_replaces_it(new_lab: NewLab, rule: str) -> None:
    lab = new_lab({CP: 1, WEB: 2}, settings=waiting_for(rule))
    lab.commit(1, WEB)
    run = lab.submit("workers")
    waits(lab, run, rule)

    dead, died = max(lab.machines(WEB)), time.monotonic()
    lab.set_node(dead, "broken")
    lab.until(run, "a poll after the machine is broken", lambda: time.monotonic() > died + REPAIR_AFTER + 60, 180, 3)
    assert (lab.seen.grants, run.phase) == ([], "Running")

    lab.commit(2, WEB)
    lab.finish(run, 3, "new-run")
    lab.finish(lab.submit("workers", "--repair"))
    assert [each.machine for each in lab.seen.departures] == [dead]
    waits(lab, lab.submit("workers"), rule)
    assert len(lab.seen.departures) == 1


@pytest.mark.cluster("events")
@pytest.mark.parametrize("rule", ["window", "approval"])
def test_waiting_run_ends_as_superseded_when_a_control_plane_commit_triggers_a_new_run(
    new_lab: NewLab, rule: str
) -> None:
    lab = new_lab({CP: 3, WEB: 1}, settings=waiting_for(rule), triggered=True)
    before = finished_runs(lab)
    lab.commit(1, WEB)
    run = lab.submit()
    waits(lab, run, rule)
    lab.commit(1, CP)
    (newer,) = triggered_runs(lab, [*before, run])
    lab.until(run, "the end of the run", lambda: run.phase in ENDED, 90)
    assert (run.phase, run.output("report", "summary").split(":")[0]) == ("Succeeded", "superseded")
    if rule == "window":
        waits(lab, newer, rule)
    else:
        lab.until(newer, "the control plane's first departure", lambda: lab.seen.departures)
    assert {each.pool for each in lab.seen.departures} <= {CP}


def test_resuming_a_manually_suspended_run_does_not_count_as_approval(new_lab: NewLab) -> None:
    lab = new_lab({CP: 1, WEB: 1}, settings=waiting_for("approval"))
    lab.commit(1, WEB)
    run = lab.submit("workers")
    waits(lab, run, "approval")
    lab.argo("suspend", run)
    lab.printed(run, r"\[suspended\]|suspended in Argo")
    lab.argo("resume", run)
    lab.until(run, "a second request", lambda: [n["type"] for n in run.nodes("wait-for-approval")] == ["Suspend"] * 2)
    assert lab.seen.grants == []
    lab.argo("resume", run)
    lab.finish(run)
    assert lab.available(WEB, 1) == 1
