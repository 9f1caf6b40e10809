"""Without `stopUntilSubmit`, a stop lasts for each pool until that gets a new spec."""

import pytest

from tests.system.cluster.gate.support.lab import CP, WEB, NewLab
from tests.system.cluster.support.interrupted import commit_and_trigger, triggered_run
from tests.system.cluster.support.management import wait_for

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]


def test_stopped_workers_stay_held_through_a_new_version_and_a_scaling_of_the_control_plane(new_lab: NewLab) -> None:
    lab = new_lab({CP: 3, WEB: 3}, triggered=True)
    lab.finish(triggered_run(lab))
    lab.commit(1, WEB)
    run = lab.submit("workers")
    lab.until(run, "a departure", lambda: lab.seen.departures)
    lab.cli("stop")
    run.ended()
    wait_for("the first successor", lambda: lab.available(WEB, 1))
    held = lab.machines(WEB)

    lab.commit(1, CP)
    print(triggered_run(lab).ended(900).message)
    assert lab.available(CP, 1) == 3
    lab.assert_held()
    assert lab.machines(WEB) == held

    lab.change(CP, {"replicas": 5})
    print(triggered_run(lab).ended(900).message)
    wait_for("five control-plane machines", lambda: lab.available(CP, 1) == 5, 300)
    lab.assert_held()
    assert lab.machines(WEB) == held
    assert [grant.pool for grant in lab.seen.grants].count(WEB) == 1
    assert "stopped" in lab.cli("status")

    lab.finish(lab.submit("workers"))
    assert lab.available(WEB, 1) == 3


def test_a_stop_and_a_revert_finish_without_a_command(new_lab: NewLab) -> None:
    lab = new_lab({CP: 3, WEB: 1}, triggered=True)
    assert "stopUntilSubmit" not in lab.site.read_text()  # like the config files of earlier releases
    lab.finish(triggered_run(lab))
    old = set(lab.machines(CP))
    run = commit_and_trigger(lab, 1, CP)
    lab.until(run, "a departure", lambda: lab.seen.departures)
    assert "stopUntilSubmit" in lab.cli("stop")
    assert run.ended().phase == "Failed"
    wait_for("the first successor", lambda: lab.available(CP, 1), 300)
    lab.assert_held()

    lab.finish(commit_and_trigger(lab, 0, CP))
    assert lab.available(CP, 0) == 3
    assert len(old & set(lab.machines(CP))) == 2
