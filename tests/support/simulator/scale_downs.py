"""Predict what the simulated MachineDeployment controller does next."""

from guards.simulator.controllers.deployments import machine_sets_of, planned_replicas
from guards.simulator.controllers.machine_sets import replica_counts_of
from guards.simulator.records import MachineSetRecord, PoolRecord
from guards.simulator.state import ClusterState


def first_to_lower(world: ClusterState, pool: PoolRecord) -> MachineSetRecord | None:
    """Return the MachineSet whose scale-down the controller would attempt first. It stops at a rejected write."""
    sets = sorted(machine_sets_of(world, pool), key=lambda machine_set: machine_set.template != pool.template)
    current, *old = [replica_counts_of(world, machine_set) for machine_set in sets]
    for machine_set, replicas in zip(sets, planned_replicas(pool, current, old), strict=True):
        if replicas < machine_set.replicas:
            return machine_set
    return None
