"""Simulation of how the MachineDeployment controller scales its MachineSets during a rolling update.

Source: cluster-api v1.14, core/reconcilers/machinedeployment/machinedeployment_rollout_rollingupdate.go.
"""

import math
from dataclasses import dataclass
from typing import NamedTuple

from guards.simulator.records import PoolRecord


class ReplicaCounts(NamedTuple):
    """A MachineSet's spec.replicas, status.replicas and status.availableReplicas."""

    desired: int
    existing: int
    available: int

    def surplus_over(self, replicas: int) -> int:
        """Return how many machines the MachineSet must delete to get down to `replicas`."""
        return max(self.existing - replicas, 0)


def planned_replicas(pool: PoolRecord, new: ReplicaCounts, old: list[ReplicaCounts]) -> list[int]:
    """Return the next spec.replicas of each MachineSet: the new one first, then the old ones, oldest first."""
    max_surge, max_unavailable = resolve_rollout_limits(pool)
    new_replicas = _scale_up(new, old, desired=pool.replicas, max_surge=max_surge)

    # The old MachineSets may shrink as long as `min_available` machines remain.
    min_available = max(pool.replicas - max_unavailable, 0)
    staying = _count_staying(new, old, new_replicas)
    available = new.available + sum(counts.available for counts in old)
    old_replicas = _scale_down(old, removable=staying - min_available, spare_available=available - min_available)

    planned = [new_replicas, *old_replicas]
    is_idle = all(
        counts.desired == counts.existing == replicas for counts, replicas in zip([new, *old], planned, strict=True)
    )
    if is_idle and new.available >= new.existing:
        return [new_replicas, *_break_deadlock(old)]
    return planned


def _scale_up(new: ReplicaCounts, old: list[ReplicaCounts], *, desired: int, max_surge: int) -> int:
    """Return the replicas of the new MachineSet, which grows into all the room that maxSurge leaves."""
    # A deleting machine still takes up room.
    occupied = sum(max(counts.desired, counts.existing) for counts in [new, *old])
    room = max(desired + max_surge - occupied, 0)
    return min(new.desired + room, desired)


def _count_staying(new: ReplicaCounts, old: list[ReplicaCounts], new_replicas: int) -> int:
    """Count the old replicas and the available new ones, less the deletions that are still pending."""
    old_replicas = sum(counts.desired for counts in old)
    new_available = min(new.desired, new.available)
    old_leaving = sum(counts.surplus_over(counts.desired) for counts in old)
    new_leaving = new.surplus_over(min(new.desired, new_replicas))
    return old_replicas + new_available - old_leaving - new_leaving


def _break_deadlock(old: list[ReplicaCounts]) -> list[int]:
    """Take one replica from the oldest MachineSet that has an unavailable machine, ignoring maxUnavailable."""
    replicas = [counts.desired for counts in old]
    for index, counts in enumerate(old):
        if counts.available < counts.existing:
            replicas[index] -= 1
            break
    return replicas


def _scale_down(old: list[ReplicaCounts], removable: int, spare_available: int) -> list[int]:
    """Scale down the old MachineSets, unavailable replicas first, and return their new replica counts."""
    budget = _ScaleDownBudget(removable, spare_available)
    first_pass = [budget.shrink(counts, counts.desired, floor=counts.available) for counts in old]
    return [budget.shrink(counts, replicas, floor=0) for counts, replicas in zip(old, first_pass, strict=True)]


@dataclass
class _ScaleDownBudget:
    removable: int
    """How many more replicas may be removed."""
    spare_available: int
    """How many of those may be available machines."""

    def shrink(self, counts: ReplicaCounts, current: int, *, floor: int) -> int:
        """Spend the budget to lower a MachineSet from `current` towards `floor`, and return its new replicas."""
        target = max(current - self.removable, floor)
        if target >= current:
            return current

        # The controller cannot choose the machine, so assume that each deletion hits an available one.
        if counts.available:
            lowest_safe = min(counts.existing - max(self.spare_available, 0), current)
            target = max(target, lowest_safe)
            self.spare_available -= min(counts.available, counts.surplus_over(target))
        self.removable -= current - target
        return target


def resolve_rollout_limits(pool: PoolRecord) -> tuple[int, int]:
    """Return maxSurge (rounded up) and maxUnavailable (rounded down) in machines.

    If both are 0, maxUnavailable becomes 1.
    """
    surge = math.ceil(_to_machine_count(pool.max_surge, pool.replicas, default=1))
    unavailable = math.floor(_to_machine_count(pool.max_unavailable, pool.replicas, default=0))
    if surge == 0 and unavailable == 0:
        unavailable = 1  # or else no machine could ever be replaced
    return surge, unavailable


def _to_machine_count(value: int | str | None, replicas: int, *, default: int) -> float:
    """Convert a number, or a percentage of the replicas, to a number of machines."""
    if value is None:
        return default
    if isinstance(value, int):
        return value
    return int(value.removesuffix("%")) * replicas / 100
