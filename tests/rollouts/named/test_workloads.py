"""`--replace` tests the successor of a dead machine too, and gives a fault no further machine."""

import pytest

from guards.core.gate.conditions import faults
from tests.rollouts.workloads.stacks import HOUR, MINUTE, Stack
from tests.rollouts.workloads.test_faults import add_app, held_after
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


def held_by_crashes(*node_names: str) -> Stack:
    """Return a cluster whose rollout was stopped, because an application crashes on these Nodes since w-1 has left."""
    lab = Stack("w", workers={"w": 2, "x": 2})
    app = add_app(lab, replicas=2)
    lab.on_removal("w-1", lambda: app.crash(where=lambda pod: pod.host.name in node_names))
    lab.run(until=lambda: "w-1" in lab.removed)
    lab.rerun(4 * MINUTE)
    lab.stop_run()
    assert (lab.removed, {pod.host.name for pod in app.pods}) == (["w-1"], {"x-1", "x-2"})
    return lab


def test_workload_that_is_broken_only_on_the_named_machine_does_not_hold_it() -> None:
    lab = held_by_crashes("x-2")
    run = replace_machine(lab, "x-2", HOUR)
    assert (run.exit, lab.removed) == (0, ["w-1", "x-2"]), run.sentence


@pytest.mark.parametrize(
    ("node_names", "name"),
    [(["x-2"], "x-1"), (["x-1", "x-2"], "x-1"), pytest.param(["x-1", "x-2"], "x-2", marks=pytest.mark.deep)],
)
def test_workload_that_is_broken_on_another_machine_holds_the_named_one(node_names: list[str], name: str) -> None:
    lab = held_by_crashes(*node_names)
    run = replace_machine(lab, name, 5 * MINUTE)
    assert (lab.removed, bool(run.logged("workload"))) == (["w-1"], True)


def test_second_check_alone_keeps_a_machine_beside_the_faulty_one(monkeypatch) -> None:
    lab = held_by_crashes("x-2")
    monkeypatch.setattr(faults, "is_named_node", lambda *_: True)
    run = replace_machine(lab, "x-1", 5 * MINUTE)
    assert (run.exit, lab.removed) == (1, ["w-1"])


def test_successor_that_waits_for_a_pod_on_the_named_machine_does_not_hold_it() -> None:
    lab = Stack("w")
    app = lab.apps.add("StatefulSet", "db", replicas=3)
    lab.on_removal("w-1", lambda: app.crash(where=lambda pod: pod.host.name == "w-3"))
    lab.run(until=lambda: "w-1" in lab.removed)
    lab.rerun(4 * MINUTE)
    lab.stop_run()
    assert (lab.removed, len(lab.records)) == (["w-1"], 1)
    run = replace_machine(lab, "w-3", HOUR)
    assert (run.exit, lab.removed) == (0, ["w-1", "w-3"]), run.sentence
