"""Prediction of a cluster's state after a commit is applied.

`plan --git --context ...` finds the changed pools in git, and applies them here to a snapshot of the live cluster.
The rules of a run can then be evaluated as if Cluster API had already seen the new specs.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from guards.core.model import MachineSet, Pool, Snapshot
from guards.core.rollout.rules.exemptions import describe_on_delete_pools
from guards.parameters import Scope

if TYPE_CHECKING:
    from guards.judge.successor import Successor

NEW_MACHINE_SET = MachineSet("new", "new", generation=1, replicas=0, is_outdated=False)
"""A stand-in for the MachineSet that Cluster API would create once a commit changes a MachineDeployment's template."""


@dataclass(frozen=True, slots=True)
class PoolChange:
    """A pool whose machines a commit replaces."""

    cluster_name: str
    """The name of the pool's Cluster. Empty if the manifest does not specify it."""
    namespace: str
    pool: Pool
    """The pool after the commit, with only the fields that can be read from its manifest."""
    old_version: str
    """The pool's Kubernetes version before the commit."""
    reasons: tuple[str, ...]
    """A description of each changed field. Only the path is given if the value may be secret."""
    is_topology_version_only: bool = False
    """Only the Cluster's `spec.topology.version` changes, which Cluster API applies to one pool after another."""
    successor: "Successor | None" = field(default=None, compare=False, repr=False)
    """For a control plane, its next machine after the commit."""


@dataclass(frozen=True, slots=True)
class PoolReduction:
    """A pool that a commit scales down, deletes, or drops from the manifests that GitOps applies."""

    kind: str
    name: str
    scope: Scope
    machine_count: int | None
    """The pool's current number of machines. None if its manifest leaves that to an autoscaler."""
    remaining_count: int | None
    """The number of machines that will remain.

    None if the commit removes the pool's manifest, but Argo CD or Flux will not delete (prune) the pool.
    """
    reason: str
    """The cause as the plan prints it, such as `replicas 5 → 3`."""
    deletes_pool: bool = False
    """True if the pool itself is deleted, not just scaled down."""
    drops_cluster: bool = False
    """True if the commit also drops the pool's Cluster from the manifests."""
    is_from_topology: bool = False
    """True if the pool is defined in a Cluster's `spec.topology`, so that the live object has a generated name."""
    is_teardown: bool = False
    """True if the pool goes with its Namespace or a CRD, or together with its protection. See `rules.teardown`."""

    @property
    def deleted_count(self) -> int | None:
        """The number of machines that will be deleted, or None if it is unknown."""
        if self.remaining_count is None:
            return 0
        if self.machine_count is None:
            return None
        return self.machine_count - self.remaining_count


def apply_pool_changes(snapshot: Snapshot, changes: Iterable[PoolChange]) -> Snapshot:
    """Return the snapshot after the changes, with every machine of the changed pools marked as outdated."""
    by_pool = {(change.pool.kind, change.pool.name): change for change in changes}
    pools = []
    reasons: dict[tuple[Scope, str], tuple[str, ...]] = {}
    stale_notes: set[str] = set()
    for pool in snapshot.pools:
        change = by_pool.get((pool.kind, pool.name))
        if change:
            reasons[pool.scope, pool.name] = change.reasons
            # A note about the pool's OnDelete strategy describes the spec that the commit replaces.
            stale_notes.update(describe_on_delete_pools(snapshot, pool.uid))
            pool = _with_spec(pool, change.pool)
        pools.append(pool)

    machines = []
    for machine in snapshot.machines:
        if (machine.scope, machine.pool) in reasons:
            machine = replace(machine, outdated_reasons=reasons[machine.scope, machine.pool])
        machines.append(machine)

    notes = tuple(note for note in snapshot.notes if note not in stale_notes)
    return replace(snapshot, notes=notes, pools=tuple(pools), machines=tuple(machines))


def _with_spec(pool: Pool, git_pool: Pool) -> Pool:
    """Return the live pool with the version and strategy from git, and with all its MachineSets outdated."""
    machine_sets = [replace(machine_set, is_outdated=True) for machine_set in pool.machine_sets]
    if machine_sets:
        machine_sets.append(NEW_MACHINE_SET)
    return replace(
        pool,
        generation=pool.generation + 1,  # the last run's outcome applies to the old generation
        version=git_pool.version or pool.version,
        strategy=git_pool.strategy,
        unsupported_strategy_reason="",  # this and the next field were derived from the old strategy
        manual_delete_count=0,
        skipped_preflight_checks=git_pool.skipped_preflight_checks,
        machine_sets=tuple(machine_sets),
    )
