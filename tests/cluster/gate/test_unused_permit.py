"""Tests that a controller that a new commit wakes from back-off cannot use a permit granted for the old spec."""

from threading import Event

import pytest

from tests.cluster.disturbed import kill_step
from tests.cluster.gate.faults import back_off
from tests.cluster.gate.lab import CP, NUDGE, WEB, Lab, NewLab, version
from tests.cluster.management import Run

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]


def with_unused_permit(lab: Lab) -> Run:
    lab.nudges = False
    lab.commit(1, WEB)
    back_off(lab)
    run = lab.submit("workers")
    lab.until(run, "a permit", lambda: lab.seen.outstanding)
    lab.printed(run, r"\[back-off\]")
    assert lab.seen.departures == []
    return run


def finish(lab: Lab, run: Run) -> None:
    lab.nudges = True
    lab.finish(run)
    assert lab.seen.violations() == []
    assert lab.available(WEB, 2) == 2
    assert [each.replacements for each in lab.seen.grants[1:]] == [(each.machine,) for each in lab.seen.departures]
    assert "currentSets" not in lab.seen.status


def test_new_commit_invalidates_a_permit_that_the_controller_has_not_used_yet(new_lab: NewLab) -> None:
    lab = new_lab({CP: 1, WEB: 2})
    run = with_unused_permit(lab)
    lab.commit(2, WEB)
    lab.finish(run, 3, "new-run")
    lab.assert_held(5)
    assert (lab.seen.departures, len(lab.seen.grants)) == ([], 1)
    finish(lab, lab.submit("workers"))


def test_permit_left_unused_by_a_deleted_run_allows_no_removal_after_a_new_commit(new_lab: NewLab) -> None:
    lab = new_lab({CP: 1, WEB: 2})
    run = with_unused_permit(lab)
    kill_step(lab.management, run.pod("workers"), lab.namespace)
    lab.management.api.delete_all("workflows", lab.namespace, label_selector="capi-rollout/cluster")
    lab.commit(2, WEB)
    lab.assert_held()
    assert (lab.seen.departures, len(lab.seen.outstanding), version(WEB, 2) in lab.sets(WEB)) == ([], 1, False)

    run = lab.submit("workers")
    lab.until(run, "the revocation", lambda: not lab.seen.outstanding and "currentSets" not in lab.seen.status)
    nudge = NUDGE.search(lab.printed(run, r"no MachineSet has the new template.*"))
    Event().wait(2)  # for admission's cache
    lab.execute(nudge[0])  # the controller is backing off from the rejected MachineSet
    lab.until(run, "the MachineSet", lambda: version(WEB, 2) in lab.sets(WEB), 15)
    finish(lab, run)
