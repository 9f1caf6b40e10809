"""`--replace` tests the successor of a dead machine too, and gives a fault no further machine."""

import pytest

from tests.rollouts.workloads.stacks import HOUR, MINUTE, Stack
from tests.rollouts.workloads.test_faults import held_after
from tests.support.rollouts.replacing import replace_machine

pytestmark = pytest.mark.thorough


@pytest.mark.parametrize("name", ["w-1", "cp-1"])
def test_successor_of_a_dead_machine_must_pass_the_node_test(name: str) -> None:
    lab = Stack(workers={"w": 2})
    lab.apps.fail_test("dns", lambda _: name in lab.removed and lab.seconds < 15 * MINUTE)
    lab.break_node(name)
    lab.at(10 * MINUTE, lab.kill_pod)
    run = replace_machine(lab, name, HOUR)
    assert (run.exit, lab.removed, lab.seconds > 15 * MINUTE) == (0, [name], True)


def test_run_ends_without_the_node_test_while_another_machine_is_down_and_says_so() -> None:
    lab = Stack()
    lab.apps.fail_test("peers", lambda _: bool(lab.removed))
    lab.break_node("w-1")
    lab.break_node("w-2")
    run = replace_machine(lab, "w-1", HOUR, repairMachines="w-1")
    assert (run.exit, "not been tested" in run.sentence, len(lab.records)) == (0, True, 1)


def test_fault_holds_a_reverted_worker_whose_successor_would_get_the_bad_spec_again() -> None:
    lab, _ = held_after("w-2", "w")
    lab.stop_run()
    lab.revert("w")
    lab.advance(5)
    lab.advance(2 * MINUTE)
    replace_machine(lab, "w-3", 5 * MINUTE)
    assert lab.removed == ["w-1", "w-2"]


@pytest.mark.parametrize("is_pod_lost", [False, True])
def test_fault_holds_the_successor_of_the_last_old_worker(is_pod_lost: bool) -> None:
    lab, _ = held_after("w-1", "w")
    lab.stop_run()
    lab.break_node("w-2")
    if is_pod_lost:
        lab.on_removal("w-2", lab.lose_pod)
    replace_machine(lab, "w-2", 10 * MINUTE)
    lab.rerun(10 * MINUTE)
    assert lab.removed == ["w-1", "w-2"]
