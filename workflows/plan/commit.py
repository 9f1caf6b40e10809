"""A cluster as it would be once a commit is applied."""

from collections.abc import Iterable
from dataclasses import dataclass, replace

from guards.core.model import Machine, MachineSet, Pool, Snapshot
from guards.core.rollout.exemptions import left_to_delete
from guards.parameters import Scope

NEW_SET = MachineSet("new", "new", generation=1, replicas=0, outdated=False)
"""The MachineSet that Cluster API creates for a changed template."""


@dataclass(frozen=True, slots=True)
class Change:
    """A pool whose machines a commit replaces."""

    cluster: str
    """Name of its Cluster; "" = it does not say."""
    namespace: str
    pool: Pool
    """As far as it is written there."""
    before: str
    """Its Kubernetes version until then."""
    why: tuple[str, ...]
    """Each field that differs; of what may be secret only the path."""


@dataclass(frozen=True, slots=True)
class Removal:
    """A pool that loses machines without a replacement, or that is no longer applied."""

    kind: str
    name: str
    scope: Scope
    machines: int | None
    """How many it has now; None if its manifest leaves that to an autoscaler."""
    remaining: int | None
    """How many it will have; None if it is left as it is, without being applied any more."""
    why: str
    whole: bool = False
    """The pool itself is deleted."""
    with_cluster: bool = False
    """Its Cluster is no longer applied either."""
    topology: bool = False
    """It is an entry of a Cluster's topology, so the live pool has a generated name."""

    @property
    def deleted(self) -> int | None:
        """None if the number is unknown."""
        if self.remaining is None:
            return 0
        return None if self.machines is None else self.machines - self.remaining


def applied(snapshot: Snapshot, changes: Iterable[Change]) -> Snapshot:
    """With every machine of the changed pools outdated."""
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
        generation=pool.generation + 1,  # how the last run ended was about another one
        version=written.version or pool.version,
        strategy=written.strategy,
        wrong_strategy="",  # both follow from the strategy at the next poll
        left_to_delete=0,
        skipped_checks=written.skipped_checks,
        sets=(*(replace(each, outdated=True) for each in pool.sets), NEW_SET) if pool.sets else (),
    )


def _machine(machine: Machine, change: Change | None) -> Machine:
    return replace(machine, outdated=change.why) if change else machine
