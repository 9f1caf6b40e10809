"""Tests of the rules for replacing machines (1 to 5) combined with a second event: scaling, a restore, a failed write
or a budget of two.
"""

import pytest

from guards.kube.errors import Conflict, Unreachable
from guards.simulator import faults
from tests.support.rollouts.lab import CLOSED_WINDOW, HOUR, LONG_SOAK, PATIENT, SOAK, SOAKING, Lab, canary
from tests.support.simulator import extra_faults, permit_edits

pytestmark = pytest.mark.thorough


@pytest.mark.parametrize(("pool", "error"), [("w", Conflict), ("cp", Unreachable)])
def test_run_remembers_that_a_new_machine_may_hold_data_even_if_a_write_to_the_rollout_permit_fails(pool, error):
    lab, successor, healthy, errors = Lab(pool), f"{pool}-4", [True], [error("one failed write")]
    lab.check(lambda: healthy[0])
    lab.plan(successor, ready=60)
    lab.schedule_when(
        lambda: lab.machine(successor) and lab.machine(successor).node_seen, lambda: lab.after(10, lab.lose_pod)
    )
    lab.run()
    lab.stop_run()
    lab.advance(HOUR)
    healthy[0] = False
    faults.not_ready(lab, successor)
    lab.revert(pool)
    lab.advance(40)

    def fail_once(body, send):
        if body["kind"] == "RolloutPermit" and errors:
            raise errors.pop()
        return send()

    lab.around_write = fail_once
    lab.run(100, acknowledge="true")
    assert (errors, lab.removed) == ([], [f"{pool}-1"])


def test_deletion_of_a_worker_that_was_added_between_two_runs_is_tracked_as_a_replacement():
    lab = Lab("w", workers={"w": 1})
    lab.run().succeeded()
    lab.scale("w", 2)
    lab.advance(HOUR)
    lab.plan("w-3", drain=300)
    faults.delete(lab, "w-3")
    lab.commit("cp")
    lab.advance(5)
    lab.run(120, **SOAKING)
    assert (lab.permitted, lab.only_record["departed"]) == (["w-1"], "w-3")


def test_run_waits_for_health_checks_after_a_scale_down_removes_a_worker_added_between_runs():
    lab, gone = Lab("w", workers={"w": 1}), []
    lab.check(stable_seconds=200)
    lab.run().succeeded()
    lab.scale("w", 2)
    lab.advance(HOUR)
    lab.plan("w-2", drain=300)
    lab.scale("w", 1)
    lab.commit("cp")
    lab.advance(5)
    lab.schedule_when(lambda: lab.machine("w-2") is None, lambda: gone.append(lab.seconds))
    lab.run(600, until=lambda: "cp-1" in lab.permitted, controlPlaneTimeout="20m")
    assert lab.granted_at("cp-1") - gone[0] >= 200


def test_machine_added_by_a_scale_up_is_not_mistaken_for_the_replacement_even_if_it_is_ready_first():
    lab = Lab("w")
    lab.plan("w-4", provision=100, boot=250)
    lab.schedule_when(lambda: lab.machine("w-4"), lambda: lab.after(5, lab.scale, "w", 4))
    lab.run(900, until=lambda: len(lab.grants) > 1, workersTimeout="20m", **SOAKING)
    assert lab.granted_at("w-2") >= lab.available_at("w-4") + SOAK - 1


def test_failing_health_check_still_protects_a_worker_that_lost_its_node_ref_in_a_backup_restore():
    lab = Lab("w", workers={"w": 2})
    lab.run().succeeded()
    lab.advance(HOUR)
    lab.restore_with_new_uids()
    lab.lose_node_reference("w-4")
    lab.check(lambda: False)
    lab.commit("w")
    lab.advance(40)
    lab.run(100)
    assert lab.removed == ["w-1", "w-2"]


def test_new_machine_must_still_finish_its_soak_time_after_a_restore_from_backup():
    lab = Lab("w")
    lab.plan("w-1", drain=30)
    lab.on_removal("w-1", lab.after, 10, lab.lose_pod)
    lab.run(**LONG_SOAK)
    lab.stop_run()
    lab.advance(100)
    lab.restore_with_new_uids()
    lab.run(100, acknowledge="true", **LONG_SOAK)
    assert (lab.removed, lab.only_record["successor"]) == (["w-1"], "w-4")


@pytest.mark.parametrize(("pool", "fault"), [("cp", faults.not_ready), ("w", extra_faults.pressure)])
def test_new_machine_that_fails_during_its_soak_is_not_removed_even_if_its_commit_was_reverted(pool, fault):
    lab = Lab(pool)
    lab.replace_first(f"{pool}-4", **LONG_SOAK)
    lab.stop_run()
    lab.advance(100)
    lab.revert(pool)
    lab.after(35, fault, lab, f"{pool}-4")
    lab.advance(5)
    lab.run(110, acknowledge="true", **LONG_SOAK)
    assert lab.permitted == [f"{pool}-1"]


def test_at_most_two_replacements_are_in_progress_if_max_concurrent_unavailable_is_two():
    lab = Lab("a", "b", workers={"a": 2, "b": 3})
    lab.scale("b", 2)
    lab.advance(5)
    lab.run(100, maxConcurrentUnavailable="2", **LONG_SOAK)
    assert (lab.most_records, lab.permitted) == (2, ["a-1", "a-2"])


def test_ordinary_run_wipes_neither_of_two_broken_workers_even_within_its_budget():
    lab = Lab("a", "b", workers={"a": 2, "b": 2})
    faults.not_ready(lab, "a-1")
    lab.break_node("b-1")
    lab.run(900, maxConcurrentUnavailable="2", windows=CLOSED_WINDOW)
    assert lab.grants == []


def test_operator_is_alerted_when_a_flapping_machine_keeps_restarting_its_soak():
    lab = Lab("w")
    for second in range(2400, 4 * HOUR, 2400):
        lab.at(second, lambda: faults.not_ready(lab, "w-4"))
        lab.at(second + 20, lambda: extra_faults.recover(lab, "w-4"))
    lab.run(4 * HOUR, **PATIENT | {"pollInterval": "10m"}, **canary(soak="1h"))
    assert lab.removed == ["w-1"]
    assert len(lab.urgent) == 1
    assert lab.alerting is True


def test_unused_gate_override_for_a_reverted_commit_does_not_block_a_later_rollout():
    lab = Lab("w")
    lab.check()
    lab.back_off()
    old = lab.machine("w-1").owner
    permit_edits.override(lab, f"MachineSet/{old.name}", generation=old.generation, floor=old.replicas - 1)
    lab.revert("w")
    lab.advance(HOUR)
    lab.commit("cp")
    lab.advance(3)
    lab.run(1500).succeeded()
