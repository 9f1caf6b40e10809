"""Prediction of a cluster's state after a commit is applied."""

from collections.abc import Iterable
from dataclasses import dataclass, replace

from guards.core.model import Machine, MachineSet, Pool, Snapshot
from guards.core.rollout.rules.exemptions import left_to_delete
from guards.parameters import Scope

NEW_SET = MachineSet("new", "new", generation=1, replicas=0, outdated=False)
"""The MachineSet that Cluster API creates for a changed template."""


@dataclass(frozen=True, slots=True)
class Change:
    """A pool whose machines a commit replaces."""

    cluster: str
    """The name of the pool's Cluster. Empty if the manifest does not specify it."""
    namespace: str
    pool: Pool
    """The pool as far as its manifest defines it."""
    before: str
    """The pool's Kubernetes version before the commit."""
    why: tuple[str, ...]
    """A description of each changed field. Only the path is given if the value may be secret."""


@dataclass(frozen=True, slots=True)
class Removal:
    """A pool that loses machines without a replacement, or that is no longer applied."""

    kind: str
    name: str
    scope: Scope
    machines: int | None
    """The pool's current number of machines. None if its manifest leaves that to an autoscaler."""
    remaining: int | None
    """The number of machines that will remain. None if the pool is no longer applied but is not deleted."""
    why: str
    whole: bool = False
    """The pool itself is deleted."""
    with_cluster: bool = False
    """Its Cluster is no longer applied either."""
    topology: bool = False
    """It is an entry of a Cluster's topology, so the live pool has a generated name."""

    @property
    def deleted(self) -> int | None:
        """The number of machines that will be deleted, or None if it is unknown."""
        if self.remaining is None:
            return 0
        return None if self.machines is None else self.machines - self.remaining


def applied(snapshot: Snapshot, changes: Iterable[Change]) -> Snapshot:
    """Return the snapshot after the changes, with every machine of the changed pools marked as outdated."""
    changed = {(change.pool.kind, change.pool.name): change for change in changes}
    found = {(pool.scope, pool.name): changed.get((pool.kind, pool.name)) for pool in snapshot.pools}
    changed_pools = (pool for pool in snapshot.pools if found[pool.scope, pool.name])
    outdated_notes = {note for pool in changed_pools for note in left_to_delete(snapshot, pool.uid)}
    return replace(
        snapshot,
        notes=tuple(note for note in snapshot.notes if note not in outdated_notes),
        pools=tuple(_pool(pool, found[pool.scope, pool.name]) for pool in snapshot.pools),
        machines=tuple(_machine(machine, found.get((machine.scope, machine.pool))) for machine in snapshot.machines),
    )


def _pool(pool: Pool, change: Change | None) -> Pool:
    if change is None:
        return pool
    written = change.pool
    return replace(
        pool,
        generation=pool.generation + 1,  # the last run's outcome applies to the old generation
        version=written.version or pool.version,
        strategy=written.strategy,
        wrong_strategy="",  # both follow from the strategy at the next poll
        left_to_delete=0,
        skipped_checks=written.skipped_checks,
        sets=(*(replace(each, outdated=True) for each in pool.sets), NEW_SET) if pool.sets else (),
    )


def _machine(machine: Machine, change: Change | None) -> Machine:
    return replace(machine, outdated=change.why) if change else machine
