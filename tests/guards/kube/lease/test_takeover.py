"""A run never reacquires a Lease that it has lost, but waits for one that it has never held."""

from collections.abc import Callable
from typing import Any

import pytest

from guards.exits import Exit
from guards.kube.access import LEASE
from guards.kube.lease.lock import LeaseLock
from guards.simulator import faults
from guards.simulator.rehearsals.scenarios import WORKERS
from guards.simulator.simulation import Simulation
from tests.support.driver import Killed
from tests.support.remediation.bench import LEASE_NAME, MINUTE, RUN, UID, Bench, hang_at_birth, kill
from tests.support.remediation.leases import OTHER, held_by_another
from tests.support.simulator import extra_faults

NAME = f"{WORKERS}-4"


def killed_at(bench: Bench, minute: float) -> None:
    bench.simulation.at(minute * MINUTE, kill)
    with pytest.raises(Killed):
        bench.run()


def holder(world: Simulation) -> str:
    return str(world.get(LEASE, "default", LEASE_NAME)["spec"].get("holderIdentity", ""))


def other_ends(world: Simulation) -> None:
    world.put_workflow("other", "uid-2", phase="Failed")


def hung(**parameters: str) -> Bench:
    bench = Bench(parameters=parameters).roll()
    hang_at_birth(bench, NAME, heals=True)
    return bench


def stolen(world: Simulation) -> None:
    world.put_workflow("other", "uid-2")
    faults.edit_lease(world, LEASE_NAME, holderIdentity=OTHER)


# never held


@pytest.mark.thorough
@pytest.mark.parametrize("restart", [False, True], ids=["one-pod", "restarted-while-it-waited"])
def test_run_waits_for_lease_held_by_another_run_and_acquires_it_when_that_run_ends(restart: bool) -> None:
    bench = hung()
    world = bench.simulation
    held_by_another(world)
    world.at(25 * MINUTE, lambda: other_ends(world))
    if restart:
        killed_at(bench, 20)
        bench.again()
    assert bench.run().exit is Exit.DONE, bench.text
    assert (bench.reboots, bench.deletes) == (1, 0)
    assert holder(world).endswith(UID)


@pytest.mark.thorough
def test_remediations_by_the_previous_lease_holder_count_against_the_new_runs_remediation_budget() -> None:
    bench = hung(maxRemediations="1")
    world = bench.simulation
    act = (
        '[{"action":"reboot","machine":"w-9","uid":"uid-9","at":"2026-01-05T00:00:01Z","run":"uid-2","pool":"p",'
        '"generation":1,"state":"proven","boot_time":5}]'
    )
    held_by_another(world, **{"capi-rollout/budget": act})
    other_ends(world)
    bench.run()
    assert holder(world).endswith(UID)
    assert (bench.reboots, bench.deletes) == (0, 0), bench.text
    assert "[R-budget]" in bench.text


# held before

LOSSES: dict[str, Callable[[Simulation], None]] = {
    "stolen": stolen,
    "stolen-and-given-back": lambda world: (stolen(world), other_ends(world))[1],
    "deleted": lambda world: extra_faults.drop_lease(world, LEASE_NAME),
}


@pytest.mark.thorough
@pytest.mark.parametrize("restart", [False, True], ids=["one-pod", "restarted"])
@pytest.mark.parametrize("loss", LOSSES)
def test_losing_lease_stops_all_remediation(loss: str, restart: bool) -> None:
    """Check that a run that lost its Lease never remediates again, even after the other holder has ended, because that
    holder's use of the remediation budget is unknown.
    """
    bench = hung()
    world = bench.simulation
    world.at(15 * MINUTE, lambda: LOSSES[loss](world))
    if restart:
        killed_at(bench, 16)
        bench.again()
    ending = bench.run()
    assert ending.exit is Exit.TIMED_OUT, bench.text
    assert (bench.reboots, bench.deletes) == (0, 0)
    assert "Lease" in bench.text


@pytest.mark.thorough
def test_restarted_pod_does_not_recreate_the_runs_lease_after_it_was_deleted() -> None:
    bench = hung()
    world = bench.simulation
    world.at(15 * MINUTE, lambda: extra_faults.drop_lease(world, LEASE_NAME))
    killed_at(bench, 16)
    bench.again()
    bench.run()
    assert world.find("Lease", LEASE_NAME) is None, "an empty one would be a new budget"


@pytest.mark.thorough
def test_workers_step_does_not_recreate_a_lease_that_was_deleted_after_the_control_plane_step() -> None:
    """Check that the workers step does not recreate a Lease, with this run's remediation records, that was deleted
    after the control-plane step.
    """
    bench = hung()
    world = bench.simulation
    world.put_workflow(RUN, UID, nodes={**pods("control-plane", "Succeeded"), **pods("workers", "Running")})
    assert bench.run().exit is Exit.TIMED_OUT
    assert (bench.reboots, bench.deletes) == (0, 0), bench.text
    assert world.find("Lease", LEASE_NAME) is None


def pods(step: str, phase: str) -> dict[str, Any]:
    minute = {"control-plane": 0, "workers": 1}[step]
    times = {"startedAt": f"2026-01-05T00:0{minute}:00Z"}
    return {
        f"{step}-retry": {"type": "Retry", "templateName": step, "phase": phase, **times},
        f"{step}-pod": {"type": "Pod", "templateName": step, "phase": phase, **times},
    }


# the LeaseLock alone


def fence(world: Simulation, bench: Bench) -> LeaseLock:
    return LeaseLock(world, world, bench.settings())


def test_run_that_lost_its_lease_does_not_reacquire_it_after_the_new_holder_ends() -> None:
    bench = Bench()
    world = bench.simulation
    progress = f'{{"run":"{UID}","step":"workers","memory":{{"started_at":"2026-01-05T00:00:00Z"}}}}'
    held_by_another(world, **{"capi-rollout/progress": progress})
    later = fence(world, bench)
    assert later.acquire(first_pod=False) is not None
    assert later.lost_reason
    other_ends(world)
    for _ in range(5):
        world.advance(60)
        assert later.acquire(first_pod=False) is not None
    assert not later.is_held


def test_restarted_pod_may_wait_for_the_lease_if_its_run_has_never_held_it() -> None:
    bench = Bench()
    world = bench.simulation
    held_by_another(world)
    waiting = fence(world, bench)
    assert waiting.acquire(first_pod=False) is not None
    assert not waiting.lost_reason
