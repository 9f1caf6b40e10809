"""Tests of how the rules for replacing machines (4 to 6 and 9) apply when remediation deletes a stuck machine, which
needs no permit.
"""

import pytest

from guards.simulator.rehearsals.fault import hang_on_first_boot
from tests.support.remediation.successors import deleted, hung_successor, served_then_failed
from tests.support.rollouts.harness import NEW
from tests.support.rollouts.lab import LONG_SOAK, Lab


@pytest.mark.parametrize(
    ("wait", "pool"),
    [
        ("soak", "cp"),
        ("failing check", "w"),
        pytest.param("soak", "w", marks=pytest.mark.deep),
        pytest.param("failing check", "cp", marks=pytest.mark.deep),
    ],
)
def test_remediation_deletes_a_stuck_new_machine_without_waiting_for_its_soak_time_or_health_check(pool, wait):
    lab = hung_successor(pool)
    if wait == "failing check":
        lab.check_fails_after_a_removal()
    assert deleted(lab, **LONG_SOAK) == [f"{pool}-4"]
    assert lab.most_records == 1


def test_failing_health_check_stops_remediation_from_deleting_a_new_machine_that_was_once_ready():
    lab = served_then_failed()
    lab.check(lambda: False, skip_for_repair=True)
    assert deleted(lab, **LONG_SOAK) == []
    assert lab.urgent


def test_remediation_may_delete_a_broken_new_machine_that_was_once_ready_if_health_checks_pass():
    lab = served_then_failed()
    lab.check()
    assert deleted(lab, **LONG_SOAK) == ["w-4"]


@pytest.mark.parametrize("passes", [True, False])
def test_remediation_deletes_a_machine_that_hangs_after_a_scale_up_only_if_health_checks_pass(passes):
    lab = Lab(remediator=True)
    lab.check(lambda: passes)
    hang_on_first_boot(lab, "w-4", heals=False)
    lab.scale("w", 4)
    lab.advance(3)
    assert deleted(lab) == ["w-4"] * passes


def test_remediation_does_not_delete_a_stuck_machine_while_another_replacement_is_unfinished():
    lab = Lab("w", workers={"w": 1}, remediator=True)
    hang_on_first_boot(lab, "w-3", heals=False)
    lab.on_ready("w-2", lab.scale, "w", 2, delay=10)
    assert deleted(lab, **LONG_SOAK) == []
    assert lab.reboot_times_by_uid


@pytest.mark.thorough
def test_worker_is_not_deleted_while_no_successor_can_be_created():
    lab = hung_successor("w")
    lab.stall("cp")
    lab.schedule_when(lambda: lab.machine("w-4"), lambda: lab.change_pool_spec("cp", version=NEW))
    assert deleted(lab) == []


@pytest.mark.thorough
def test_argo_suspend_blocks_the_remediation_delete():
    lab = hung_successor("w")
    lab.schedule_when(lambda: lab.reboot_times_by_uid, lambda: lab.set_suspend(True))
    assert deleted(lab) == []
    assert lab.reboot_times_by_uid
