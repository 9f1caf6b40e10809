"""Simulate `protect: true`: its settings on the RolloutPermit, and the scale-downs that it rejects."""

from guards.kube.access import ROLLOUT_PERMIT
from guards.shared.admission import HELD_POOLS_ANNOTATION, ScaleDownGatedPools
from guards.simulator.controllers.deployments import machine_sets_of
from guards.simulator.controllers.machine_sets import machines_of
from guards.simulator.records import PoolRecord
from guards.simulator.state import ClusterState


def enable(world: ClusterState, pools: str = "*") -> None:
    """Hold the scale-downs of these MachineDeployments (`a,b` or `*,!a`). The gate must be installed."""
    (record,) = world.records_of_kind(ROLLOUT_PERMIT.name)
    world.admission.held = ScaleDownGatedPools.parse(pools)
    record.annotations[HELD_POOLS_ANNOTATION] = pools
    world.touch(record)
    world.admission.store(record.resource_version, world.admission.permit_revisions[-1].status)


def accepts(world: ClusterState, pool: PoolRecord, replicas: int, step: int = 1) -> bool:
    """Return whether the protection accepts this `replicas` for a MachineDeployment that is neither open nor exempt."""
    existing = sum(len(machines_of(world, each)) for each in machine_sets_of(world, pool))
    return replicas >= pool.replicas or existing - replicas <= step
