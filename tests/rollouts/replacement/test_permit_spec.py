"""A permit is valid only for the pool spec and machine states that it was granted for, even if the controller
reacts faster than the run.
"""

from dataclasses import replace
from functools import cache

import pytest

from guards.simulator import LAB, faults
from guards.simulator.controllers.deployments import machine_sets_of
from tests.support.rollouts.harness import NEW
from tests.support.rollouts.lab import APPROVAL, LONG_SOAK, Lab, canary
from tests.support.simulator import extra_faults, permit_edits

FAST_CONTROLLERS = replace(LAB, latency=(0.02, 0.05))


def racing(*changed: str, **options) -> Lab:
    """Return a simulated cluster whose controllers react within 50 ms, while each API request of
    the run takes 300 ms.
    """
    lab = Lab(*changed, timings=FAST_CONTROLLERS, **options)
    lab.request_seconds = 0.3
    return lab


def upgrade_in_two_waves(lab: Lab) -> None:
    lab.change_pool_spec("w", version=NEW)
    lab.after(2, lab.change_pool_spec, "cp", version=NEW)


def approved_worker_rollout() -> Lab:
    """Return a simulated cluster whose run awaits approval to roll out worker config `w-3`.

    The MachineSet of the earlier config `w-2` exists, and the controller is backing off.
    """
    lab = racing("w")
    lab.commit("w")
    lab.advance(3)
    assert lab.run(scope="workers", **APPROVAL).suspension
    lab.stall("w")
    return lab


COMMITS = {
    "new template": lambda lab: lab.commit("w"),
    "upgrade in two waves": upgrade_in_two_waves,
    "existing MachineSet": lambda lab: lab.change_pool_spec("w", config="w-2"),
}
each_commit = pytest.mark.parametrize("commit", COMMITS)


@each_commit
def test_unused_worker_permit_allows_no_removal_after_a_newer_commit_is_applied(commit):
    lab = approved_worker_rollout()
    lab.on_grant(COMMITS[commit], lab, delay=20)
    lab.runs[0].resume(200)
    lab.advance(700)
    assert (len(lab.grants), lab.removed) == (1, [])


@each_commit
@pytest.mark.parametrize("lead", [0, 0.3], ids=["controller acts after the write", "controller acts before it"])
def test_no_worker_is_removed_if_a_commit_lands_just_before_the_run_writes_the_permit(commit, lead):
    lab = approved_worker_rollout()
    lab.request_seconds = 0

    def race():
        COMMITS[commit](lab)
        lab.advance(lead)
        lab.schedule_when(lambda: lab.grants, lambda: setattr(lab, "request_seconds", 0.3))

    lab.before_first_grant(race)
    lab.runs[0].resume(200)
    lab.advance(700)
    assert lab.pool("w").generation == 4
    assert lab.removed == []


@cache
def time_of_the_grant() -> float:
    lab = approved_worker_rollout()
    lab.runs[0].resume(60)
    return lab.grants[0].at


@pytest.mark.thorough
@pytest.mark.parametrize("requests", range(8))
def test_no_worker_is_removed_if_a_new_commit_races_with_the_granting_of_a_permit(requests):
    lab = approved_worker_rollout()
    lab.at(time_of_the_grant() - 0.15 - 0.3 * requests, lambda: lab.commit("w"))
    lab.runs[0].resume(100)
    assert lab.removed == []


@each_commit
def test_permit_left_by_a_lost_pod_cannot_be_used_to_roll_out_a_newer_commit(commit):
    lab = approved_worker_rollout()
    lab.on_grant(lab.lose_pod)
    lab.runs[0].resume(200)
    assert lab.unrevoked
    COMMITS[commit](lab)
    lab.advance(700)
    assert lab.removed == []


def test_newer_commit_cannot_use_a_revoked_permit_even_if_the_admission_cache_is_stale():
    lab = approved_worker_rollout()
    lab.on_grant(setattr, lab.admission, "cache_lag_seconds", 20, delay=25)
    lab.on_grant(lab.commit, "w", delay=30)
    lab.runs[0].resume(200)
    lab.advance(700)
    assert (len(lab.grants), lab.removed) == (1, [])


def test_rollout_permit_lists_a_pools_current_machine_set_only_if_that_pool_has_a_permit():
    lab = Lab("a", "b", workers={"a": 1, "b": 1})
    lab.stall("a")
    lab.run(30, scope="workers")
    assert permit_edits.status(lab)["currentSets"] == {"a": machine_sets_of(lab, lab.pool("a"))[-1].name}


@pytest.mark.parametrize("ending", ["spent", "revoked", "run stopped"])
def test_gate_allows_a_new_machine_set_again_once_the_pools_permit_is_used_or_revoked(ending):
    lab = Lab("w")
    if ending != "spent":
        lab.stall("w")
    if ending == "revoked":
        lab.check(lambda: not lab.grants)
    lab.run(150, scope="workers", **LONG_SOAK)
    if ending == "run stopped":
        lab.stop_run()
    assert len(lab.grants) == 1
    lab.commit("w")
    lab.advance(60)
    assert len(machine_sets_of(lab, lab.pool("w"))) == 3


@pytest.mark.parametrize("timeout", [pytest.param("60m", marks=pytest.mark.deep), "5m"])
def test_new_commit_needs_a_new_run_if_it_arrives_while_a_permit_is_unused(timeout):
    lab = racing("w", workers={"w": 1})
    lab.stall("w")
    lab.on_grant(lab.commit, "w", delay=20)
    lab.run(scope="workers").refused("new-run")
    lab.nudges = True
    lab.run(scope="workers", workersTimeout=timeout).succeeded()
    assert lab.removed == ["w-1"]


def test_control_plane_commit_revokes_an_unused_worker_permit():
    lab = racing("w")
    lab.stall("w")
    lab.on_grant(lab.change_pool_spec, "cp", version=NEW, delay=20)
    lab.run(100, scope="workers")
    lab.advance(700)
    assert lab.removed == []
    assert lab.grants[0].ended < lab.grants[0].at + 30


@pytest.mark.thorough
@pytest.mark.parametrize("moment", ["while it is unused", "between the lists and the write"])
def test_control_plane_permit_is_revoked_within_seconds_of_an_unapproved_commit(moment):
    """Check that a control-plane permit is revoked within seconds when a commit switches to an unapproved spec, a race
    that admission cannot close.

    Two specs have each had their first machine replaced, and only the second is approved.
    """
    lab, committed = Lab("cp"), []
    run = lab.run(**canary(afterFirstMachine=True))
    unapproved = lab.control_plane.template.config
    lab.commit("cp")
    lab.advance(3)
    assert run.resume().suspension
    lab.stall("cp")
    lab.request_seconds = 0.3

    def commit():
        committed.append(lab.seconds)
        lab.change_pool_spec("cp", config=unapproved)

    if moment == "while it is unused":
        lab.schedule_when(lambda: len(lab.grants) > 2, lambda: lab.after(20, commit))
    else:
        lab.before_first_grant(commit)
    run.resume(150)
    assert (len(lab.grants), run.suspension.rule) == (3, "approval")
    assert lab.grants[2].ended < committed[0] + 10


def test_permit_for_a_broken_worker_allows_no_removal_once_that_worker_has_recovered():
    lab = racing("w")
    lab.break_node("w-3")
    lab.stall("w")
    lab.on_grant(extra_faults.recover, lab, "w-3", delay=20)
    lab.run(200, scope="workers", repair="true")
    lab.advance(700)
    assert (lab.permitted, lab.removed) == (["w-3"], [])


def test_no_machine_is_removed_if_a_broken_worker_recovers_just_before_its_permit_is_granted():
    lab = racing("w")
    lab.break_node("w-3")
    lab.before_first_grant(lambda: extra_faults.recover(lab, "w-3"))
    lab.run(200, scope="workers", repair="true")
    lab.advance(700)
    assert (len(lab.grants), lab.removed) == (1, [])


def test_unused_worker_permit_is_revoked_when_a_different_worker_becomes_not_ready():
    lab = racing("w")
    lab.stall("w")
    lab.on_grant(faults.not_ready, lab, "w-3", delay=20)
    lab.run(100, scope="workers")
    assert (lab.permitted, lab.removed, lab.unrevoked) == (["w-1"], [], [])


def test_short_outage_while_a_permit_is_unused_does_not_stall_the_rollout():
    lab = racing("w", workers={"w": 2})
    lab.stall("w")
    lab.on_grant(faults.not_ready, lab, "w-2", delay=20)
    lab.on_grant(extra_faults.recover, lab, "w-2", delay=35)
    lab.on_grant(setattr, lab, "nudges", True, delay=35)
    lab.run(scope="workers").succeeded()
    assert lab.removed == ["w-1", "w-2"]


@pytest.mark.parametrize("pod", ["running", "lost"])
def test_permit_meant_for_an_already_deleted_worker_never_removes_a_running_worker(pod):
    lab = Lab("w")
    lab.nudges = False
    lab.check(lambda: bool(lab.removed), stable_seconds=0)
    lab.after(20, faults.delete, lab, "w-1")
    lab.run(200, until=lambda: pod == "lost" and lab.grants, scope="workers", **LONG_SOAK)
    lab.advance(700)
    assert lab.removed == ["w-1"]
