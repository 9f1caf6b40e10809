"""Simulation of how the MachineDeployment controller scales its MachineSets during a rolling update.

Source: cluster-api v1.14, core/reconcilers/machinedeployment/machinedeployment_rollout_rollingupdate.go.
"""

import math
from typing import NamedTuple

from guards.simulator.records import PoolRecord


class ReplicaCounts(NamedTuple):
    """A MachineSet's spec.replicas, status.replicas and status.availableReplicas."""

    spec: int
    existing: int
    available: int


def planned_replicas(pool: PoolRecord, new: ReplicaCounts, old: list[ReplicaCounts]) -> list[int]:
    """Return the next spec.replicas of each MachineSet: the new one first, then the old ones, oldest first."""
    surge, unavailable = resolve_rollout_limits(pool)
    sizes = [new, *old]

    # A deleting machine still takes up room.
    room = pool.replicas + surge - sum(max(size.spec, size.existing) for size in sizes)
    new_replicas = min(pool.replicas, new.spec + max(room, 0))

    # The old MachineSets may shrink as long as `min_available` machines remain, not counting those being deleted.
    min_available = max(pool.replicas - unavailable, 0)
    leaving = max(new.existing - min(new.spec, new_replicas), 0)
    leaving += sum(max(size.existing - size.spec, 0) for size in old)
    staying = sum(size.spec for size in old) + min(new.spec, new.available) - leaving
    available = sum(size.available for size in sizes)
    old_replicas = _scale_down(old, allowance=staying - min_available, spare=available - min_available)

    planned = [new_replicas, *old_replicas]
    _break_deadlock(sizes, planned)
    return planned


def _break_deadlock(sizes: list[ReplicaCounts], planned: list[int]) -> None:
    """Lower `planned` by one replica if the rollout is stuck on an unavailable machine of an old MachineSet.

    This applies only if no MachineSet is scaling and all new machines are available. It ignores maxUnavailable.
    """
    is_idle = all(size.spec == size.existing == replicas for size, replicas in zip(sizes, planned, strict=True))
    degraded = [index for index, size in enumerate(sizes) if size.available < size.existing]
    if is_idle and degraded and degraded[0] > 0:  # index 0 is the new MachineSet
        planned[degraded[0]] -= 1


def _scale_down(old: list[ReplicaCounts], allowance: int, spare: int) -> list[int]:
    """Scale down the old MachineSets, unavailable replicas first, and return their new replica counts.

    At most `allowance` replicas are removed, and at most `spare` of them may be available machines. Each deletion is
    assumed to hit an available machine, because the controller cannot choose which one is deleted.
    """
    planned = [size.spec for size in old]
    # The first pass removes only unavailable replicas. The second may also remove available ones.
    for keep_available in (True, False):
        for index, size in enumerate(old):
            target = max(planned[index] - allowance, size.available if keep_available else 0)
            if target >= planned[index]:
                continue
            if size.available:
                target = min(max(target, size.existing - max(spare, 0)), planned[index])
                spare -= min(size.available, max(size.existing - target, 0))
            allowance -= planned[index] - target
            planned[index] = target
    return planned


def resolve_rollout_limits(pool: PoolRecord) -> tuple[int, int]:
    """Return maxSurge (rounded up) and maxUnavailable (rounded down) in machines.

    If both are 0, maxUnavailable becomes 1.
    """
    surge = math.ceil(_to_machine_count(pool.max_surge, pool.replicas, default=1))
    unavailable = math.floor(_to_machine_count(pool.max_unavailable, pool.replicas, default=0))
    if surge == 0 and unavailable == 0:
        return 0, 1
    return surge, unavailable


def _to_machine_count(value: int | str | None, replicas: int, *, default: int) -> float:
    """Convert a number, or a percentage of the replicas, to a number of machines."""
    if value is None:
        return default
    if isinstance(value, int):
        return value
    return int(value.removesuffix("%")) * replicas / 100
