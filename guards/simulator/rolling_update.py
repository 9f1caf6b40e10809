"""Simulation of how the MachineDeployment controller scales its MachineSets during a rolling update.

Source: cluster-api v1.14, core/reconcilers/machinedeployment/machinedeployment_rollout_rollingupdate.go.
"""

from typing import NamedTuple

from guards.simulator.records import Pool


class Size(NamedTuple):
    """A MachineSet's spec.replicas, status.replicas and status.availableReplicas."""

    spec: int
    existing: int
    available: int


def planned_replicas(pool: Pool, new: Size, old: list[Size]) -> list[int]:
    """Return the next spec.replicas of each MachineSet: the new one first, then the old ones, oldest first."""
    surge, unavailable = fenceposts(pool)
    sizes = [new, *old]
    room = pool.replicas + surge - sum(max(size.spec, size.existing) for size in sizes)
    target = min(pool.replicas, new.spec + max(room, 0))
    minimum = max(pool.replicas - unavailable, 0)
    leaving = max(new.existing - min(new.spec, target), 0) + sum(max(size.existing - size.spec, 0) for size in old)
    allowance = sum(size.spec for size in old) + min(new.spec, new.available) - leaving - minimum
    planned = [target, *_scale_down(old, allowance, sum(size.available for size in sizes) - minimum)]
    idle = all(size.spec == size.existing == replicas for size, replicas in zip(sizes, planned, strict=True))
    degraded = [index for index, size in enumerate(sizes) if size.available < size.existing]
    if idle and degraded and degraded[0] > 0:  # the deadlock breaker, which ignores maxUnavailable
        planned[degraded[0]] -= 1
    return planned


def _scale_down(old: list[Size], allowance: int, spare: int) -> list[int]:
    """Scale down the old MachineSets, unavailable replicas first, and return their new replica counts.

    At most `allowance` replicas are removed, and at most `spare` of them may be available machines. Each deletion is
    assumed to hit an available machine, because the controller cannot choose which one is deleted.
    """
    planned = [size.spec for size in old]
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


def fenceposts(pool: Pool) -> tuple[int, int]:
    """Return maxSurge (rounded up) and maxUnavailable (rounded down) in machines.

    If both are 0, maxUnavailable becomes 1.
    """
    surge = _share(1 if pool.max_surge is None else pool.max_surge, pool.replicas, up=True)
    unavailable = _share(0 if pool.max_unavailable is None else pool.max_unavailable, pool.replicas, up=False)
    return surge, unavailable if surge or unavailable else 1


def _share(value: int | str, replicas: int, *, up: bool) -> int:
    if isinstance(value, int):
        return value
    hundredths = int(value.removesuffix("%")) * replicas
    return -(-hundredths // 100) if up else hundredths // 100
