"""Simulate `protect: strict`: its settings on the RolloutPermit, and the scale-downs that it rejects."""

from guards.kube.access import ROLLOUT_PERMIT
from guards.shared.strict import HELD_ANNOTATION, HeldPools
from guards.simulator.deployments import machines_of, sets_of
from guards.simulator.records import Pool
from guards.simulator.state import State


def enable(world: State, pools: str = "*") -> None:
    """Hold the scale-downs of these MachineDeployments (`a,b` or `*,!a`). The gate must be installed."""
    (record,) = world.all(ROLLOUT_PERMIT.name)
    world.admission.held = HeldPools.parse(pools)
    record.annotations[HELD_ANNOTATION] = pools
    world.touch(record)
    world.admission.store(record.version, world.admission.revisions[-1].status)


def accepts(world: State, pool: Pool, replicas: int, step: int = 1) -> bool:
    """Return whether the protection accepts this `replicas` for a MachineDeployment that is neither open nor exempt."""
    existing = sum(len(machines_of(world, each)) for each in sets_of(world, pool))
    return replicas >= pool.replicas or existing - replicas <= step
