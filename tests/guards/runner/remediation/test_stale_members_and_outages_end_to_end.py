"""End-to-end tests with stale etcd members, and with outages after which machines are reported one at a time."""

import copy
from collections.abc import Callable
from typing import Any

import pytest

from guards.exits import Exit
from guards.simulator import faults
from guards.simulator.etcd import EtcdMember
from guards.simulator.rehearsals.scenarios import CONTROL_PLANE
from guards.simulator.simulation import Simulation
from tests.support.driver import Killed
from tests.support.remediation.bench import MINUTE, Bench, hang_at_birth, joined_etcd_condition, kill

NEW = f"{CONTROL_PLANE}-4"


def stale_member(world: Simulation, name: str, address: str) -> None:
    """Add a dead etcd voter that belongs to a deleted machine but has another machine's name."""
    dead = copy.copy(faults.get_machine(world, NEW))
    dead.uid, dead.booted_at, dead.node = "uid-of-a-machine-that-is-gone", None, None
    member = EtcdMember(id=7, machine=dead, name=name, address=address, is_learner=False)
    world.etcd.members.append(member)


@pytest.mark.thorough
@pytest.mark.parametrize(
    "name", [f"{CONTROL_PLANE}-2", pytest.param(f"{CONTROL_PLANE}-3", marks=pytest.mark.deep), NEW]
)
@pytest.mark.parametrize("heals", [pytest.param(True, marks=pytest.mark.deep), False], ids=["would-heal", "broken"])
def test_no_remediation_while_etcd_lists_member_without_machine(name: str, heals: bool) -> None:
    bench = Bench("control-plane", parameters={"stuckAfter": "10m", "controlPlaneTimeout": "20m"}).roll()
    world = bench.simulation
    hang_at_birth(bench, NEW, heals=heals)
    world.schedule_when(
        joined_etcd_condition(world, NEW), lambda: world.engine.after(60, lambda: stale_member(world, name, "10.9.9.9"))
    )
    ending = bench.run()
    assert (bench.reboots, bench.deletes) == (0, 0), bench.text
    assert ending.exit in (Exit.TIMED_OUT, Exit.REFUSED)
    assert "[Q-unmatched]" in ending.sentence
    assert not world.etcd_quorum_lost


def rolling() -> Bench:
    return Bench("workers", parameters={"maxRemediations": "0", "scope": "all"}).roll()


@pytest.mark.thorough
@pytest.mark.parametrize("killed_at", [None, 18.0, 19.1], ids=str)
def test_gradual_recovery_from_workload_outage_does_not_fail_healthy_rollout(killed_at: float | None) -> None:
    """Check that a healthy rollout survives a seven-minute workload API outage after which the Machines' statuses are
    refreshed one every few seconds.
    """
    bench = rolling()
    world = bench.simulation
    before: dict[str, Any] = {}
    again: dict[str, float] = {}
    inner = world.list

    def back() -> None:
        for number, machine in enumerate(sorted(world.machines(), key=lambda m: m.uid)):
            before[machine.name] = copy.deepcopy(world._render(machine))
            again[machine.name] = world.engine.elapsed_seconds + 4.0 * number
            world.engine.after(4.0 * number + 0.1, lambda machine=machine: world.touch(machine))
        faults.restore_workload_api(world)

    def listed(kind: Any, namespace: str, labels: str, read: Callable[[Any], Any]) -> list[Any]:
        def seen(item: Any) -> Any:
            name = item["metadata"]["name"]
            hidden = kind.name == "Machine" and world.engine.elapsed_seconds < again.get(name, 0.0)
            return read(before[name] if hidden else item)

        return inner(kind, namespace, labels, seen)

    world.list = listed  # type: ignore[method-assign]
    world.at(12 * MINUTE, lambda: faults.cut_workload_api(world))
    world.at(19 * MINUTE, back)
    if killed_at is not None:
        world.at(killed_at * MINUTE, kill)
        with pytest.raises(Killed):
            bench.run()
        bench.again()
    ending = bench.run()
    assert ending.exit is Exit.DONE, ending.sentence


@pytest.mark.thorough
def test_run_survives_an_api_outage_of_under_fifteen_minutes_in_a_self_managed_cluster() -> None:
    """Check that a run survives an outage of a self-managed cluster, where both APIs are one server.

    The workload API fails shortly before the management API.
    """
    bench = rolling()
    world = bench.simulation
    world.at(10 * MINUTE, lambda: faults.cut_workload_api(world))
    world.at(12 * MINUTE, lambda: faults.cut_management_api(world, 11 * MINUTE))
    world.at(22 * MINUTE, lambda: faults.restore_workload_api(world))
    ending = bench.run()
    assert ending.exit is Exit.DONE, ending.sentence
