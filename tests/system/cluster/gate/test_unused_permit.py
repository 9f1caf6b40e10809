"""Tests that a controller that a new commit wakes from back-off cannot use a permit granted for the old spec."""

import pytest

from tests.system.cluster.gate.support.faults import back_off
from tests.system.cluster.gate.support.lab import CP, WEB, Lab, NewLab, version
from tests.system.cluster.stuck_machines.disturbed import kill_step
from tests.system.cluster.support.management import LabFailed, Run, played_well, wait_for

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]


def with_unused_permit(new_lab: NewLab) -> tuple[Lab, Run]:
    lab = new_lab({CP: 1, WEB: 2})
    lab.nudges = False
    lab.commit(1, WEB)
    back_off(lab)
    run = lab.submit("workers")
    lab.until(run, "a permit", lambda: lab.seen.outstanding)
    lab.until(run, "the back-off", lambda: lab.seen.departures or "[back-off]" in lab.log(run), every=3)
    if lab.seen.departures:
        raise LabFailed("the controller's own retry used the permit")
    return lab, run


def finish(lab: Lab, run: Run) -> None:
    lab.nudges = True
    lab.finish(run)
    assert lab.seen.violations() == []
    assert lab.available(WEB, 2) == 2
    assert [each.replacements for each in lab.seen.grants[1:]] == [(each.machine,) for each in lab.seen.departures]
    assert "currentSets" not in lab.seen.status


def test_new_commit_invalidates_a_permit_that_the_controller_has_not_used_yet(new_lab: NewLab) -> None:
    lab, run = played_well(lambda: with_unused_permit(new_lab))
    lab.commit(2, WEB)
    lab.finish(run, 3, "new-run")
    lab.assert_held(5)
    assert (lab.seen.departures, len(lab.seen.grants)) == ([], 1)
    finish(lab, lab.submit("workers"))


def test_permit_left_unused_by_a_deleted_run_allows_no_removal_after_a_new_commit(new_lab: NewLab) -> None:
    lab, run = played_well(lambda: with_unused_permit(new_lab))
    kill_step(lab.management, run.pod("workers"), lab.namespace)
    lab.management.api.delete_all("workflows", lab.namespace, label_selector="capi-rollout/cluster")
    lab.commit(2, WEB)
    lab.assert_held()
    assert lab.seen.departures == []
    assert len(lab.seen.outstanding) == 1
    assert version(WEB, 2) not in lab.sets(WEB)

    wait_for(
        "the MachineSet, after the expiry", lambda: lab.wake_controllers() or version(WEB, 2) in lab.sets(WEB), 100, 5
    )
    lab.assert_held()
    assert (lab.seen.departures, len(lab.seen.outstanding)) == ([], 1)
    finish(lab, lab.submit("workers"))
