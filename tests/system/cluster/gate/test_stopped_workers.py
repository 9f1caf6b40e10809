"""No commit ends a stop, whichever pool it changes."""

import pytest

from tests.system.cluster.gate.support.lab import CP, WEB, NewLab
from tests.system.cluster.support.interrupted import assert_commit_stays_stopped, commit_and_trigger, triggered_run
from tests.system.cluster.support.management import wait_for

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]


def test_stopped_workers_stay_held_through_a_scaling_and_a_new_version_of_the_control_plane(new_lab: NewLab) -> None:
    lab = new_lab({CP: 3, WEB: 3}, triggered=True)
    lab.finish(triggered_run(lab))
    lab.commit(1, WEB)
    run = lab.submit("workers")
    lab.until(run, "a departure", lambda: lab.seen.departures)
    lab.cli("stop")
    run.ended()
    wait_for("the first successor", lambda: lab.available(WEB, 1))
    held = lab.machines(WEB)

    lab.change(CP, {"replicas": 5})
    print(triggered_run(lab).ended(900).message)
    wait_for("five control-plane machines", lambda: lab.available(CP, 0) == 5, 300)
    assert_commit_stays_stopped(lab, 1, CP)
    assert (lab.machines(WEB), len(lab.seen.grants)) == (held, 1)
    assert "stopped" in lab.cli("status")

    lab.commit(0, CP)
    triggered_run(lab).ended()
    lab.finish(lab.submit())
    assert lab.available(WEB, 1) == 3


def test_revert_after_a_stop_waits_for_submit(new_lab: NewLab) -> None:
    lab = new_lab({CP: 3, WEB: 1}, triggered=True)
    lab.finish(triggered_run(lab))
    old = set(lab.machines(CP))
    run = commit_and_trigger(lab, 1, CP)
    lab.until(run, "a departure", lambda: lab.seen.departures)
    lab.cli("stop")
    assert run.ended().phase == "Failed"
    wait_for("the first successor", lambda: lab.available(CP, 1), 300)
    lab.assert_held()

    assert_commit_stays_stopped(lab, 0, CP)
    lab.finish(lab.submit())
    assert lab.available(CP, 0) == 3
    assert len(old & set(lab.machines(CP))) == 2
