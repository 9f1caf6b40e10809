"""A broken machine skips a failing check only if the check sets `skipForRepair`, passed until the machine
failed, and all other machines are available.
"""

import pytest

from guards.shared.naming import DELETE_MACHINE
from guards.simulator import faults
from tests.support.rollouts.lab import REPAIR, STABLE, Lab
from tests.support.simulator import extra_faults

both_pools = pytest.mark.parametrize("pool", ["cp", "w"])
FAILURE = 150
"""The simulated second at which the broken machine's Node becomes NotReady."""


def failing_machine(pool: str, check_fails_at: float = FAILURE + 10, **fields) -> Lab:
    """Return a simulated cluster in which the pool's first machine fails during a run.

    Until then, a second health check blocks the rollout.
    """
    lab = Lab(pool, workers={"w": 2, "x": 1})
    lab.check(lambda: lab.seconds >= FAILURE + 20, name="freeze")
    lab.check(lambda: lab.seconds < check_fails_at, **{"skip_for_repair": True} | fields)
    lab.at(FAILURE, lambda: faults.not_ready(lab, f"{pool}-1"))
    return lab


def assert_held_and_paged(lab: Lab, name: str, **parameters: str) -> None:
    run = lab.run(FAILURE + REPAIR + 70, **parameters)
    assert lab.grants == []
    assert run.exit is None
    assert lab.alerting is True
    assert any(f"--replace {name} --data-exists-elsewhere" in message.text for message in lab.urgent)


@both_pools
def test_failing_check_does_not_block_replacing_a_broken_machine_if_it_passed_before_the_machine_broke(pool):
    lab = failing_machine(pool)
    lab.run(FAILURE + REPAIR + 120)
    assert lab.permitted == lab.removed == [f"{pool}-1"]
    assert lab.grants[0].at >= FAILURE + REPAIR


@both_pools
def test_failing_check_blocks_replacing_a_broken_machine_if_skip_for_repair_is_not_set(pool):
    assert_held_and_paged(failing_machine(pool, skip_for_repair=False), f"{pool}-1")


@both_pools
def test_broken_machine_is_not_replaced_if_a_health_check_was_already_failing_before_it_broke(pool):
    assert_held_and_paged(failing_machine(pool, check_fails_at=FAILURE - 90), f"{pool}-1")


def test_machine_that_lost_power_gets_a_permit_despite_a_failing_check_that_sets_skip_for_repair():
    lab = Lab("w")
    lab.check(lambda: lab.seconds >= FAILURE + 20, name="freeze")
    lab.check(lambda: lab.seconds < FAILURE, skip_for_repair=True)
    faults.annotate_machine(lab, "w-1", DELETE_MACHINE)
    lab.at(FAILURE, lambda: faults.cut_power(lab, "w-1"))
    lab.run(FAILURE + REPAIR + 100, until=lambda: lab.grants, pollInterval="10s", workersTimeout="20m")
    assert lab.permitted == ["w-1"]


def test_health_check_that_failed_before_a_machine_broke_blocks_replacing_that_machine():
    """Check that a health check that failed two polls before the machine broke is not skipped for that machine."""
    assert_held_and_paged(failing_machine("w", check_fails_at=FAILURE - 25), "w-1", pollInterval="10s")


def test_health_check_that_has_never_passed_blocks_replacing_a_broken_machine():
    assert_held_and_paged(failing_machine("w", check_fails_at=0), "w-1")


def test_broken_machine_is_not_replaced_if_a_health_check_has_been_failing_since_an_earlier_outage():
    lab = Lab("w")
    lab.check(lambda: lab.seconds >= FAILURE + 20, name="freeze")
    lab.check(lambda: lab.seconds < 50, skip_for_repair=True)
    lab.at(45, lambda: faults.not_ready(lab, "w-1"))
    lab.at(80, lambda: extra_faults.recover(lab, "w-1"))
    lab.at(FAILURE, lambda: faults.not_ready(lab, "w-1"))
    assert_held_and_paged(lab, "w-1")


@both_pools
def test_broken_machine_cannot_skip_a_health_check_that_has_never_passed(pool):
    lab = Lab(pool)
    lab.check(lambda: False, skip_for_repair=True)
    lab.break_node(f"{pool}-1")
    lab.run(100)
    assert lab.grants == []
    assert lab.urgent


def test_health_check_that_began_failing_long_before_a_machine_broke_blocks_replacing_that_machine():
    lab = Lab("w")
    lab.check(lambda: lab.seconds >= 1000, name="freeze")
    lab.check(lambda: lab.seconds < 1000, skip_for_repair=True)
    lab.run(100)
    lab.stop_run()
    lab.advance(3600)
    lab.break_node("w-1")
    lab.rerun(100)
    assert lab.grants == []
    assert lab.urgent


@pytest.mark.parametrize(("pool", "other", "budget"), [("cp", "w-2", "1"), ("w", "cp-2", "1"), ("w", "x-1", "2")])
def test_broken_machine_may_not_skip_a_failing_health_check_if_another_machine_is_unavailable(pool, other, budget):
    lab = failing_machine(pool)
    lab.at(FAILURE + 60, lambda: extra_faults.pressure(lab, other))
    lab.run(FAILURE + REPAIR + 70, maxConcurrentUnavailable=budget)
    assert lab.grants == []
    assert lab.urgent


def test_failing_check_blocks_replacing_a_broken_machine_while_another_pool_is_missing_a_machine():
    lab = failing_machine("cp")
    lab.plan("w-3", provision=1000)
    lab.at(FAILURE + 60, lambda: lab.scale("w", 3))
    lab.run(FAILURE + REPAIR + 70)
    assert lab.grants == []


def test_broken_machine_is_not_replaced_while_a_health_check_without_skip_for_repair_fails():
    lab = failing_machine("w")
    lab.check(lambda: lab.seconds < FAILURE + 10, name="database")
    assert_held_and_paged(lab, "w-1")


@both_pools
def test_broken_machine_gets_permit_once_the_check_passes(pool):
    lab = Lab(pool)
    lab.break_node(f"{pool}-1")
    passes_from = lab.seconds + 60
    lab.check(lambda: lab.seconds >= passes_from)
    lab.run(200, until=lambda: lab.grants)
    assert lab.permitted == [f"{pool}-1"]
    assert lab.grants[0].at >= passes_from + STABLE


def test_health_check_that_was_already_failing_blocks_replacing_a_broken_control_plane_machine():
    lab = Lab("w")
    lab.check_fails_after_a_removal(skip_for_repair=True)
    lab.on_ready("w-4", lab.commit, "cp", delay=40)
    lab.on_ready("w-4", faults.not_ready, lab, "cp-1", delay=80)
    lab.run(400)
    assert lab.permitted == ["w-1"]
    assert lab.urgent
