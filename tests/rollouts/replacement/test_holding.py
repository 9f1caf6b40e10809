"""If a soak time or health check is configured, an unfinished replacement blocks permits in every pool and
delays the end of the run.
"""

import pytest

from guards.shared.naming import triggered_workflow_name
from guards.simulator import faults
from tests.support.rollouts.lab import LONG_SOAK, SOAK, SOAKING, Lab, canary
from tests.support.simulator import permit_edits

both_waits = pytest.mark.parametrize("wait", ["soak", "check"])


def waiting(lab: Lab, wait: str, pool: str = "") -> dict[str, str]:
    """Make each replacement wait `SOAK` seconds, using either a soak time or an always-passing health check with that
    stable period. Return the run parameters.
    """
    if wait == "soak":
        return canary(pool, soak=f"{SOAK}s")
    lab.check(stable_seconds=SOAK, pool=pool)
    return {}


@pytest.mark.parametrize(
    ("budget_scope", "wait"),
    [
        ("scope", "soak"),
        ("cluster", "check"),
        pytest.param("scope", "check", marks=pytest.mark.deep),
        pytest.param("cluster", "soak", marks=pytest.mark.deep),
    ],
)
def test_control_plane_change_waits_until_a_draining_workers_replacement_has_finished(wait, budget_scope):
    lab = Lab("w")
    lab.plan("w-1", drain=60)
    lab.on_removal("w-1", lab.after, 10, lab.commit, "cp")
    lab.run(900, until=lambda: len(lab.grants) > 1, budgetScope=budget_scope, **waiting(lab, wait))
    assert lab.permitted == ["w-1", "cp-1"]
    assert 0 <= lab.grants[1].at - lab.available_at("w-4") - SOAK < 40


@both_waits
def test_soak_time_or_health_check_of_a_replaced_worker_also_delays_the_next_control_plane_permit(wait):
    lab = Lab("w")
    lab.on_removal("w-1", lab.commit, "cp")
    lab.run(900, until=lambda: len(lab.grants) > 1, **waiting(lab, wait, "workers/w"))
    assert lab.permitted == ["w-1", "cp-1"]
    assert lab.grants[1].at >= lab.available_at("w-4") + SOAK


@both_waits
def test_next_worker_pool_waits_until_the_previous_pool_has_finished_its_soak_time_or_health_check(wait):
    lab = Lab("a", "b", workers={"a": 1, "b": 1})
    lab.run(900, until=lambda: len(lab.grants) > 1, **waiting(lab, wait, "workers/a"))
    assert 0 <= lab.granted_at("b-1") - lab.available_at("a-2") - SOAK < 40


@both_waits
def test_workers_get_no_permit_until_a_new_control_plane_machine_has_passed_its_soak_or_health_check(wait):
    lab = Lab("w")
    lab.check(lambda: bool(lab.removed), name="start", stable_seconds=0, pool="workers/w")
    lab.at(50, lambda: faults.delete(lab, "cp-1"))
    lab.run(900, until=lambda: lab.grants, **waiting(lab, wait, "control-plane"))
    assert 0 <= lab.granted_at("w-1") - lab.available_at("cp-4") - SOAK < 40


@pytest.mark.parametrize(("budget_scope", "overlaps"), [("scope", True), ("cluster", False)])
def test_control_plane_waits_for_a_draining_worker_if_they_share_one_unavailability_budget(budget_scope, overlaps):
    lab = Lab("w")
    lab.plan("w-1", drain=100)
    lab.on_removal("w-1", lab.after, 10, lab.commit, "cp")
    lab.run(300, until=lambda: len(lab.grants) > 1, budgetScope=budget_scope)
    assert lab.permitted == ["w-1", "cp-1"]
    assert (lab.machine("w-1") is not None) is overlaps


def test_soak_time_configured_for_an_unchanged_pool_does_not_delay_other_pools():
    lab = Lab("a", workers={"a": 2, "b": 1})
    lab.plan("a-1", drain=100)
    lab.on_removal("a-1", lab.after, 10, lab.commit, "cp")
    lab.run(300, until=lambda: len(lab.grants) > 1, **canary("workers/b", soak="10h"))
    assert lab.granted_at("cp-1") < lab.removed_at("a-1") + 30


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("changed", "wait"),
    [
        (("cp",), "soak"),
        (("w",), "soak"),
        pytest.param(("a", "b", "c"), "soak", marks=pytest.mark.deep),
        (("a", "b", "c"), "check"),
    ],
    ids=["five members-soak", "w-soak", "three pools-soak", "three pools-check"],
)
def test_unavailability_budget_of_two_allows_two_machines_to_be_replaced_at_once(changed, wait):
    workers = {"w": 3} if len(changed) == 1 else dict.fromkeys(changed, 1)
    lab = Lab(*changed, workers=workers, control_planes=5 if "cp" in changed else 3)
    lab.run(900, until=lambda: len(lab.grants) > 2, maxConcurrentUnavailable="2", **waiting(lab, wait))
    first, second, third = (grant.at for grant in lab.grants[:3])
    assert second - first < SOAK < third - first
    assert lab.most_records == 2


def test_budget_of_two_lets_a_worker_and_a_control_plane_machine_be_replaced_at_the_same_time():
    lab = Lab("w")
    lab.on_removal("w-1", lab.commit, "cp")
    lab.run(250, maxConcurrentUnavailable="2", **LONG_SOAK)
    assert lab.permitted == ["w-1", "cp-1"]


def test_failing_check_blocks_the_second_permit_even_if_two_machines_may_be_down_at_once():
    lab = Lab("w")
    lab.check_fails_after_a_removal()
    lab.run(250, maxConcurrentUnavailable="2")
    assert lab.permitted == ["w-1"]


def test_control_plane_gets_no_permit_until_a_revoked_worker_permit_can_no_longer_be_used():
    lab = Lab("w")
    lab.stall("w")
    lab.on_grant(lab.commit, "cp", delay=10)
    lab.run(200, until=lambda: len(lab.grants) > 1, **SOAKING)
    assert (lab.permitted, lab.removed) == (["w-1", "cp-1"], [])
    assert lab.grants[1].at >= lab.grants[0].ended + 39


def test_control_plane_gets_no_permit_while_a_manually_allowed_worker_removal_is_still_pending():
    lab = Lab("cp", "w")
    lab.stall("w")
    permit_edits.override(lab, f"MachineSet/{lab.machine('w-1').owner.name}", generation=1, floor=2)
    lab.run(100, **SOAKING)
    assert (lab.grants, lab.removed) == ([], [])


@both_waits
def test_run_waits_for_the_soak_time_or_health_check_after_the_last_machine_before_it_ends(wait):
    lab = Lab("w", workers={"w": 1})
    lab.run(**waiting(lab, wait)).succeeded()
    assert lab.seconds >= lab.available_at("w-2") + SOAK
    assert lab.records == []


@pytest.mark.parametrize(
    ("wait", "scope"),
    [
        ("soak", "all"),
        ("check", "workers"),
        ("soak", "control-plane"),
        pytest.param("soak", "workers", marks=pytest.mark.deep),
        pytest.param("check", "all", marks=pytest.mark.deep),
        pytest.param("check", "control-plane", marks=pytest.mark.deep),
    ],
)
def test_run_without_outdated_machines_does_not_succeed_while_a_replacement_is_still_soaking(wait, scope):
    lab = Lab("w", workers={"w": 1})
    parameters = waiting(lab, wait)
    lab.replace_first("w-2", **parameters)
    run = lab.rerun(120, scope=scope, **parameters)
    assert (run.exit, len(lab.records)) == (None, 1)


def test_run_without_outdated_machines_finishes_the_previous_runs_soak_and_succeeds():
    lab = Lab("w", workers={"w": 1})
    lab.replace_first("w-2", **SOAKING)
    lab.rerun(**SOAKING).succeeded()
    assert lab.records == []


def test_next_run_still_waits_for_the_soak_time_that_a_superseded_run_left_unfinished():
    lab = Lab("cp")
    lab.replace_first("cp-4", **SOAKING)
    lab.commit("cp")
    lab.advance(3)
    lab.stop_run()
    lab.put_workflow(triggered_workflow_name("cp", lab.control_plane.uid, 3), "queued", "Pending")
    superseded = lab.rerun(60, tcpGeneration="2", **SOAKING)
    assert (superseded.exit, len(lab.records)) == (0, 1)
    assert superseded.nodes["0"]["outputs"]["parameters"][1] == {"name": "decision", "value": "superseded"}
    lab.rerun(600, until=lambda: len(lab.grants) > 1, tcpGeneration="3", **SOAKING)
    assert lab.grants[1].at >= lab.available_at("cp-4") + SOAK


@pytest.mark.thorough
def test_next_run_still_waits_for_the_soak_time_if_a_new_commit_ended_the_previous_run():
    lab = Lab("w")
    lab.on_ready("w-4", lab.commit, "w", delay=20)
    lab.run(600, **SOAKING).refused("new-run")
    lab.run(600, until=lambda: len(lab.grants) > 1, **SOAKING)
    assert lab.grants[1].at >= lab.available_at("w-4") + SOAK


@both_waits
@pytest.mark.parametrize(("replicas", "budget"), [(4, "1"), (3, "2")])
def test_run_fails_if_a_scale_down_would_remove_more_machines_than_the_budget_allows(wait, replicas, budget):
    """Check that a scale-down beyond the budget fails the run, because the controller shrinks the old MachineSet for
    the scale-down and the rollout in one write.
    """
    lab = Lab("w", workers={"w": 5})
    lab.scale("w", replicas)
    lab.run(600, maxConcurrentUnavailable=budget, **waiting(lab, wait)).refused("scale-down")
    assert (lab.grants, lab.removed) == ([], [])


@pytest.mark.parametrize("parameters", [{}, {"maxConcurrentUnavailable": "2"} | SOAKING], ids=["no wait", "budget 2"])
def test_scale_down_during_a_rollout_may_remove_two_machines_at_once_if_soak_and_budget_allow_it(parameters):
    lab = Lab("w", workers={"w": 5})
    lab.scale("w", 4)
    lab.run(100, until=lambda: lab.removed, **parameters)
    assert (lab.removed, len(lab.records)) == (["w-1", "w-2"], 2)
