"""The order of a rollout. The run chooses the order of the pools, and each pool's controller that of its machines.

The machine order is predicted from `selectMachineForScaleDown` in the Talos provider, and machineset_deletion_order.go
in Cluster API.
"""

import math
from collections.abc import Collection, Iterable
from dataclasses import replace
from datetime import timedelta

from guards.core.model import Machine, Pool, Snapshot
from guards.core.poll import Poll
from guards.parameters import Scope

MARKED, UPDATING, UNHEALTHY, HEALTHY = 80.0, 75.0, 50.0, 20.0
"""The priorities by which Cluster API picks the Machine to delete from a MachineSet. The highest is deleted first.

MARKED is for a Machine with the `delete-machine` annotation.
"""
SKIPPED = -1.0
TEN_DAYS = 864_000
MARGIN = 1e-9
"""The largest difference at which two deletion priorities count as equal.

Priorities depend on a machine's age, and the controller computes them at a slightly different time.
"""
ROUNDING, SATURATED = 1e-13, timedelta(days=380)
"""The difference within which rounding decides between two priorities by age, and the age from which all are equal."""


def pools_in_order(poll: Poll) -> list[Pool]:
    """Return the pools in rollout order: the control plane, those listed in `workerOrder`, then the rest by name."""
    named = poll.parameters.worker_order
    return sorted(
        poll.snapshot.pools,
        key=lambda p: (p.scope is Scope.WORKERS, named.index(p.name) if p.name in named else len(named), p.name),
    )


def in_order(snapshot: Snapshot, pool: Pool) -> tuple[Machine, ...]:
    """Return the pool's outdated machines that are not deleting yet, in deletion order."""
    return by_priority(snapshot, pool, (m for m in living(snapshot.machines_in(pool)) if m.outdated))


def living(machines: Iterable[Machine]) -> list[Machine]:
    """Return the machines without a deletionTimestamp."""
    return [machine for machine in machines if machine.deleting_since is None]


def by_priority(snapshot: Snapshot, pool: Pool, machines: Iterable[Machine]) -> tuple[Machine, ...]:
    """Sort machines of one pool so that the one its controller removes next comes first."""
    if pool.removal_order:
        rank = {name: place for place, name in enumerate(pool.removal_order)}
        return tuple(sorted(machines, key=lambda m: rank.get(m.name, len(rank))))
    if pool.scope is Scope.CONTROL_PLANE:
        return tuple(sorted(machines, key=lambda m: (not m.goes_first, not m.outdated, m.created_at, m.name)))
    return tuple(sorted(machines, key=lambda m: (-_priority(snapshot, pool, m), m.name)))


def certainly_first(snapshot: Snapshot, pool: Pool, machines: Collection[Machine], uids: Collection[str]) -> int:
    """Count the workers in `uids` that Cluster API is certain to delete first.

    A worker counts if its deletion priority is higher than that of every machine in `machines` that is not in `uids`.
    """
    rest = max((_priority(snapshot, pool, m) for m in machines if m.uid not in uids), default=-math.inf)
    return sum(_priority(snapshot, pool, m) > rest + MARGIN for m in machines if m.uid in uids)


def may_precede_a_new_machine(snapshot: Snapshot, pool: Pool, worker: Machine) -> bool:
    """Return whether the worker's MachineSet could pick it before a Machine that has no Node yet."""
    new = replace(worker, node="", goes_first=False, updating="")
    return _priority(snapshot, pool, worker) + MARGIN >= _priority(snapshot, pool, new)


def may_swap(snapshot: Snapshot, pool: Pool, one: Machine, other: Machine) -> bool:
    """Return whether two workers are so old that their order by age can change from one minute to the next."""
    by_age = pool.deletion_order in ("Oldest", "Newest") and one.created_at != other.created_at and not one.goes_first
    close = abs(_priority(snapshot, pool, one) - _priority(snapshot, pool, other)) < ROUNDING
    return by_age and close and snapshot.server_time - max(one.created_at, other.created_at) < SATURATED


def is_skipped(pool: Pool, machine: Machine) -> bool:
    """Return whether Cluster API passes over this worker when it picks the next machine to update in place.

    It skips a machine that is already updating or has no Node, and picks a healthy one.
    """
    unmovable = bool(machine.updating) or not machine.node
    return unmovable and any(each.moves for each in pool.sets if each.uid == machine.machine_set)


def _priority(snapshot: Snapshot, pool: Pool, machine: Machine) -> float:
    # Until the new MachineSet exists, it is unknown whether the old ones will move their Machines.
    undecided = not machine.node and bool(pool.sets) and all(each.outdated for each in pool.sets)
    if undecided or is_skipped(pool, machine):
        return SKIPPED
    if machine.goes_first:
        return MARKED
    if machine.updating:
        return UPDATING
    if machine.failing or not machine.node:
        return UNHEALTHY
    # With order Oldest, a healthy machine of about a year ties with an unhealthy one.
    seconds = max((snapshot.server_time - machine.created_at).total_seconds(), 0)
    by_age = UNHEALTHY * (1 - math.exp(-seconds / TEN_DAYS))
    return {"Oldest": by_age, "Newest": UNHEALTHY - by_age}.get(pool.deletion_order, HEALTHY)
