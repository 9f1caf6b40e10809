"""The order of a rollout. The run chooses the order of the pools, and each pool's controller that of its machines.

The machine order is predicted from `selectMachineForScaleDown` in the Talos provider, and machineset_deletion_order.go
in Cluster API.

`sort_by_deletion_order` has three cases. If a control plane's adapter has predicted the order (`pool.removal_order`),
that applies. Any other control plane follows the Talos provider. Workers are sorted by a priority, which among healthy
ones depends on the pool's policy (`pool.deletion_order`, such as `Oldest`).
"""

import math
from collections.abc import Collection, Iterable
from dataclasses import replace
from datetime import datetime, timedelta

from guards.core.model import Machine, Pool, Snapshot
from guards.core.poll import Poll
from guards.parameters import Scope

# The priorities by which Cluster API picks the Machine to delete from a MachineSet. The highest is deleted first.
_MARKED_PRIORITY = 80.0  # it has the `delete-machine` annotation
_UPDATING_PRIORITY = 75.0
_UNHEALTHY_PRIORITY = 50.0
_HEALTHY_PRIORITY = 20.0
_SKIPPED_PRIORITY = -1.0  # sorts last a machine that an in-place update passes over

_TEN_DAYS_IN_SECONDS = 864_000
"""The time constant with which a healthy machine's priority changes with its age."""
PRIORITY_MARGIN = 1e-9
"""The largest difference at which two deletion priorities count as equal.

Priorities depend on a machine's age, and the controller computes them at a slightly different time.
"""
ROUNDING_ERROR = 1e-13
"""The difference below which floating-point rounding decides the order of two age-based priorities."""
_SATURATION_AGE = timedelta(days=380)
"""The age from which all age-based priorities are equal, because they approach a limit."""


def pools_in_order(poll: Poll) -> list[Pool]:
    """Return the pools in rollout order: the control plane, those listed in `workerOrder`, then the rest by name."""
    listed = poll.parameters.worker_order

    def sort_key(pool: Pool) -> tuple[bool, int, str]:
        position = listed.index(pool.name) if pool.name in listed else len(listed)
        return pool.scope is Scope.WORKERS, position, pool.name

    return sorted(poll.snapshot.pools, key=sort_key)


def outdated_in_deletion_order(snapshot: Snapshot, pool: Pool) -> tuple[Machine, ...]:
    """Return the pool's outdated machines that are not deleting yet, in deletion order."""
    outdated = [machine for machine in exclude_deleting(snapshot.machines_in_pool(pool)) if machine.outdated_reasons]
    return sort_by_deletion_order(snapshot, pool, outdated)


def exclude_deleting(machines: Iterable[Machine]) -> list[Machine]:
    """Return the machines without a deletionTimestamp."""
    return [machine for machine in machines if machine.deleting_since is None]


def sibling_machines(poll: Poll, pool: Pool, machine: Machine) -> list[Machine]:
    """Return the other machines among which this one's MachineSet or control plane picks the next to remove."""
    machines = exclude_deleting(poll.snapshot.machines_in_pool(pool))
    return [peer for peer in machines if peer.uid != machine.uid and peer.machine_set_uid == machine.machine_set_uid]


def sort_by_deletion_order(snapshot: Snapshot, pool: Pool, machines: Iterable[Machine]) -> tuple[Machine, ...]:
    """Sort machines of one pool so that the one its controller removes next comes first."""
    if pool.removal_order:
        rank = {name: place for place, name in enumerate(pool.removal_order)}
        return tuple(sorted(machines, key=lambda machine: rank.get(machine.name, len(rank))))
    if pool.scope is Scope.CONTROL_PLANE:
        return tuple(sorted(machines, key=_control_plane_sort_key))

    def highest_priority_first(machine: Machine) -> tuple[float, str]:
        return -_deletion_priority(snapshot, pool, machine), machine.name

    return tuple(sorted(machines, key=highest_priority_first))


def _control_plane_sort_key(machine: Machine) -> tuple[bool, bool, datetime, str]:
    """Sort annotated machines first, then outdated ones, then the oldest."""
    return not machine.has_delete_annotation, not machine.outdated_reasons, machine.created_at, machine.name


def count_deleted_first(snapshot: Snapshot, pool: Pool, machines: Collection[Machine], uids: Collection[str]) -> int:
    """Count the workers in `uids` that Cluster API is certain to delete first.

    A worker counts if its deletion priority is higher than that of every machine in `machines` that is not in `uids`.
    """
    if not uids:
        return 0
    priorities = [_deletion_priority(snapshot, pool, machine) for machine in machines if machine.uid in uids]
    other_priorities = [_deletion_priority(snapshot, pool, machine) for machine in machines if machine.uid not in uids]
    highest_other = max(other_priorities, default=-math.inf)
    return sum(priority > highest_other + PRIORITY_MARGIN for priority in priorities)


def may_precede_a_new_machine(snapshot: Snapshot, pool: Pool, worker: Machine) -> bool:
    """Return whether the worker's MachineSet could pick it before a Machine that has no Node yet."""
    new = replace(worker, node_name="", has_delete_annotation=False, in_place_update_message="")
    return _deletion_priority(snapshot, pool, worker) + PRIORITY_MARGIN >= _deletion_priority(snapshot, pool, new)


def is_ordered_by_age(pool: Pool) -> bool:
    return pool.deletion_order in ("Oldest", "Newest")


def may_swap_order(snapshot: Snapshot, pool: Pool, one: Machine, other: Machine) -> bool:
    """Return whether two workers are so old that their order by age can change from one minute to the next."""
    if not is_ordered_by_age(pool) or one.created_at == other.created_at or one.has_delete_annotation:
        return False  # their ages do not decide
    difference = abs(_deletion_priority(snapshot, pool, one) - _deletion_priority(snapshot, pool, other))
    younger_age = snapshot.server_time - max(one.created_at, other.created_at)
    return difference < ROUNDING_ERROR and younger_age < _SATURATION_AGE


def is_skipped_by_update(pool: Pool, machine: Machine) -> bool:
    """Return whether Cluster API passes over this worker when it picks the next machine to update in place.

    It skips a machine that is already updating or has no Node, and picks a healthy one.
    """
    if machine.node_name and not machine.in_place_update_message:
        return False
    in_place_set_uids = [machine_set.uid for machine_set in pool.machine_sets if machine_set.updates_in_place]
    return machine.machine_set_uid in in_place_set_uids


def _awaits_new_set(pool: Pool) -> bool:
    return bool(pool.machine_sets) and all(machine_set.is_outdated for machine_set in pool.machine_sets)


def _deletion_priority(snapshot: Snapshot, pool: Pool, machine: Machine) -> float:
    """Return the priority that Cluster API gives a worker. The worker with the highest is deleted first."""
    # Until the new MachineSet exists, it is unknown whether the old ones will have their Machines updated in place.
    if not machine.node_name and _awaits_new_set(pool):
        return _SKIPPED_PRIORITY
    if is_skipped_by_update(pool, machine):
        return _SKIPPED_PRIORITY
    if machine.has_delete_annotation:
        return _MARKED_PRIORITY
    if machine.in_place_update_message:
        return _UPDATING_PRIORITY
    if machine.has_failed_health_condition or not machine.node_name:
        return _UNHEALTHY_PRIORITY

    if not is_ordered_by_age(pool):
        return _HEALTHY_PRIORITY

    # The age priority rises from 0 towards _UNHEALTHY_PRIORITY, and ties with it after about a year.
    age_seconds = max((snapshot.server_time - machine.created_at).total_seconds(), 0)
    age_priority = _UNHEALTHY_PRIORITY * (1 - math.exp(-age_seconds / _TEN_DAYS_IN_SECONDS))
    return age_priority if pool.deletion_order == "Oldest" else _UNHEALTHY_PRIORITY - age_priority
