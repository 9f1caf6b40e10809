"""Predict exactly how the MachineDeployment controller lowers its old MachineSets while machines are down.

A repair run needs that, because it permits one machine at a time and must not wait for a request that never comes. If
another version of Cluster API asks for more, the permit stays unused.
Source: machinedeployment_rollout_rollingupdate.go in Cluster API 1.14, with maxSurge 0 and maxUnavailable 1.

A *request* is the controller's attempt to lower the replicas of a MachineSet. For example, take a pool of three
outdated machines, of which one is down. Two must stay available, and the controller assumes that a scale-down takes
an available machine, so its regular passes lower nothing. Its rule for a stuck rollout then asks for one removal.
"""

from dataclasses import dataclass

from guards.core.gate.machines.accounting import living_machines_in_set
from guards.core.model import MachineSet, Pool, Snapshot
from guards.shared.values import Ready


@dataclass(slots=True)
class _SetCounts:
    """The numbers that the controller keeps for one MachineSet."""

    uid: str
    replicas: int
    machines: int
    available: int
    scale_down: int = 0
    """The number of replicas by which the controller lowers this MachineSet."""

    @property
    def remaining_replicas(self) -> int:
        return self.replicas - self.scale_down

    @property
    def is_degraded(self) -> bool:
        return self.available < self.machines


@dataclass(slots=True)
class _Spares:
    """What the pool has left beyond the replicas and available machines that it must keep."""

    replicas: int
    available: int


def predict_scale_downs(snapshot: Snapshot, pool: Pool) -> dict[str, int]:
    """Return by how many replicas the controller asks to lower each old MachineSet, by UID. Others are left out."""
    old_sets = []
    current_sets = []
    for machine_set in pool.machine_sets:
        counts = _count_machines(snapshot, pool, machine_set)
        if machine_set.is_outdated:
            old_sets.append(counts)
        else:
            current_sets.append(counts)

    _plan_scale_downs(old_sets, current_sets, min_available=max(pool.replicas - 1, 0))
    scale_downs = {old.uid: old.scale_down for old in old_sets if old.scale_down}

    # If the rollout is stuck, the controller removes one machine of the oldest degraded MachineSet. It does not do so
    # while the current MachineSet is degraded too.
    if not scale_downs and not any(current.is_degraded for current in current_sets):
        for old in old_sets:
            if old.is_degraded:
                return {old.uid: 1}
    return scale_downs


def _count_machines(snapshot: Snapshot, pool: Pool, machine_set: MachineSet) -> _SetCounts:
    machines = living_machines_in_set(snapshot, pool, machine_set)
    available = sum(machine.available_status is Ready.TRUE for machine in machines)
    return _SetCounts(machine_set.uid, replicas=machine_set.replicas, machines=len(machines), available=available)


def _plan_scale_downs(old_sets: list[_SetCounts], current_sets: list[_SetCounts], min_available: int) -> None:
    """Set `scale_down` of the old MachineSets in two passes: their unavailable replicas first, and then any."""
    spares = _count_spares(old_sets, current_sets, min_available)
    for old in old_sets:
        _lower_set(old, spares, at_most=old.replicas - old.available)
    for old in old_sets:
        _lower_set(old, spares, at_most=old.remaining_replicas)


def _lower_set(old: _SetCounts, spares: _Spares, at_most: int) -> None:
    """Lower the MachineSet as far as the spares allow, and deduct the cost from them."""
    count = min(at_most, spares.replicas)
    if count <= 0:
        return

    if old.available:  # the controller cannot choose the machine, so it assumes that an available one goes
        unfilled = max(0, old.remaining_replicas - old.machines)  # dropping a replica without a Machine costs nothing
        count = min(count, unfilled + spares.available)
        if count > unfilled:
            spares.available -= min(count - unfilled, old.available)
    spares.replicas -= count
    old.scale_down += count


def _count_spares(old_sets: list[_SetCounts], current_sets: list[_SetCounts], min_available: int) -> _Spares:
    old_replicas = sum(old.replicas for old in old_sets)
    current_available = sum(min(current.replicas, current.available) for current in current_sets)
    spare_replicas = old_replicas + current_available - min_available
    spare_available = sum(counts.available for counts in old_sets + current_sets) - min_available
    return _Spares(replicas=spare_replicas, available=max(0, spare_available))
