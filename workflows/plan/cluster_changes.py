"""Select one cluster's changes from a git range, and apply them to a live Cluster for `plan --git --context ...`.

A range may change the pools of several clusters, but a live plan covers only one. This module selects that cluster's
changes, and lists the others, so that the plan can say what it leaves out. It applies them to a snapshot, so that the
rules of a run can be evaluated as if Cluster API had already seen the new specs.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

from guards.core.model import ClusterFacts, MachineSet, Pool, Snapshot
from guards.core.rollout.rules.exemptions import describe_on_delete_pools
from guards.flags import BadInput, read_parameters
from guards.parameters import Parameters, Scope
from workflows.gitops.range_analysis import (
    ANY_CLUSTER,
    ClusterKey,
    PoolChange,
    PoolGrowth,
    RangeAnalysis,
    with_live_protection_notices,
)
from workflows.live.gate import exempt_deployment_names
from workflows.plan.preview import RunPreview

_COURSE_PARAMETERS = (
    "clusterName",
    "clusterNamespace",
    "controlPlaneProvider",
    "automaticRuns",
    "enforce",
    "windows",
    "canary",
    "checks",
    "hooks",
    "storage",
    "controlPlaneTimeout",
    "workersTimeout",
)
_NEW_MACHINE_SET = MachineSet("new", "new", generation=1, replicas=0, is_outdated=False)
"""A stand-in for the MachineSet that Cluster API would create once a commit changes a MachineDeployment's template."""


def changes_in_order(cluster_key: ClusterKey, analysis: RangeAnalysis) -> list[PoolChange]:
    """Return the cluster's changes with the control plane first. With the gate, the workers follow `workerOrder`."""
    changes = sorted(analysis.rollouts_by_cluster.get(cluster_key, ()), key=lambda change: change.pool.scope)
    if cluster_key in analysis.worker_order_by_gated_cluster:
        # The pools that `workerOrder` does not list follow in alphabetical order.
        worker_order = analysis.worker_order_by_gated_cluster[cluster_key]
        alphabetical_order = sorted(change.pool.name for change in changes)
        names = [*worker_order, *alphabetical_order]
        changes.sort(key=lambda change: (change.pool.scope, names.index(change.pool.name)))
    return changes


def unread_changes(cluster_key: ClusterKey, analysis: RangeAnalysis) -> tuple[str, ...]:
    changes = (change for key in (cluster_key, ANY_CLUSTER) for change in analysis.unevaluated_by_cluster.get(key, ()))
    return tuple(dict.fromkeys(changes))


def read_git_parameters(cluster_key: ClusterKey, analysis: RangeAnalysis) -> Parameters | None:
    """Return the settings that shape the cluster's rollout, or None if the repository has no valid ones."""
    values = analysis.parameters_by_cluster.get(cluster_key, {})
    try:
        return read_parameters({key: values[key] for key in _COURSE_PARAMETERS if key in values})
    except BadInput:
        return None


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
        machine_sets.append(_NEW_MACHINE_SET)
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


def split_exempt_changes(
    analysis: RangeAnalysis, parameters: Parameters, snapshot: Snapshot
) -> tuple[RangeAnalysis, tuple[PoolChange, ...]]:
    """Split off the changes of exempt MachineDeployments, whose machines a run does not read."""
    exempt_names = exempt_deployment_names(parameters)
    exempt = []
    for change in select_for_cluster(analysis.rollouts_by_cluster, snapshot.cluster):
        if change.pool.scope is Scope.WORKERS and change.pool.name in exempt_names:
            exempt.append(change)

    gated_changes = {}
    for cluster_key, changes in analysis.rollouts_by_cluster.items():
        gated_changes[cluster_key] = [change for change in changes if change not in exempt]
    return replace(analysis, rollouts_by_cluster=gated_changes), tuple(exempt)


def add_range_analysis(preview: RunPreview, analysis: RangeAnalysis, snapshot: Snapshot) -> RunPreview:
    """Add the notices and the unevaluated changes of the git range to the preview.

    A gap is a pool that the admission gate does not hold. It breaks the gate if the config says that the pool is held.
    """
    unevaluated = (*preview.unevaluated_changes, *_unevaluated_changes(analysis, snapshot))
    gaps = select_for_cluster(analysis.gate_gaps_by_cluster, snapshot.cluster)
    reductions = select_for_cluster(analysis.reductions_by_cluster, snapshot.cluster)
    return replace(
        preview,
        revision_range=analysis.revision_range,
        git_notices=with_live_protection_notices(snapshot, reductions, analysis.notices),
        pool_growths=tuple(_live_growths(analysis, snapshot)),
        other_cluster_pool_names=tuple(_pools_outside_cluster(analysis, snapshot)),
        unevaluated_changes=tuple(dict.fromkeys(unevaluated)),
        breaks_gate=any(gap.contradicts_config for gap in gaps),
    )


def _live_growths(analysis: RangeAnalysis, snapshot: Snapshot) -> Iterator[PoolGrowth]:
    """Yield the pools that the commits enlarge, counted from the live size where the snapshot has the pool."""
    live_sizes = {(pool.kind, pool.name): pool.replicas for pool in snapshot.pools}
    for growth in select_for_cluster(analysis.growths_by_cluster, snapshot.cluster):
        live_size = live_sizes.get((growth.kind, growth.name), growth.machine_count)
        if live_size < growth.replicas:
            yield replace(growth, machine_count=live_size)


def _unevaluated_changes(analysis: RangeAnalysis, snapshot: Snapshot) -> Iterator[str]:
    """Yield the changes in git to this Cluster whose effect `plan` cannot predict.

    One example is a change to a pool whose name does not exist in the live cluster. That happens with ClusterClass
    pools, whose names are generated.
    """
    yield from select_for_cluster(analysis.unevaluated_by_cluster, snapshot.cluster)
    live_pools = {(pool.kind, pool.name) for pool in snapshot.pools}
    for change in select_for_cluster(analysis.rollouts_by_cluster, snapshot.cluster):
        if (change.pool.kind, change.pool.name) not in live_pools:
            yield str(change.pool)


def select_for_cluster[T](by_cluster: Mapping[ClusterKey, Sequence[T]], cluster: ClusterFacts) -> Iterator[T]:
    """Yield the items that `by_cluster` lists for this Cluster.

    Each key identifies a Cluster by name and namespace. An empty name or namespace matches any.
    """
    for cluster_key, entries in by_cluster.items():
        name_matches = not cluster_key.cluster_name or cluster_key.cluster_name == cluster.name
        namespace_matches = not cluster_key.namespace or cluster_key.namespace == cluster.namespace
        if name_matches and namespace_matches:
            yield from entries


def _pools_outside_cluster(analysis: RangeAnalysis, snapshot: Snapshot) -> Iterator[str]:
    """Yield the pools that the commits change, but that this Cluster does not have."""
    live_pools = {(pool.kind, pool.name) for pool in snapshot.pools}
    cluster_changes = select_for_cluster(analysis.rollouts_by_cluster, snapshot.cluster)
    previewed = [change for change in cluster_changes if (change.pool.kind, change.pool.name) in live_pools]
    for cluster_key, changes in analysis.rollouts_by_cluster.items():
        for change in changes:
            if change not in previewed:
                yield f"{change.pool} of {cluster_key.cluster_name}"
