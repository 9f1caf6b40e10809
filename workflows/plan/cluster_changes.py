"""Match the changes in a git range with one live Cluster, for `plan --git --context ...`.

A range may change the pools of several clusters, but a live plan covers only one. This module selects that cluster's
changes, and lists the others, so that the plan can say what it leaves out.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, TypeVar

from guards.core.model import ClusterFacts, Snapshot
from guards.parameters import Parameters, Scope
from workflows.gitops.changes.model import PoolChange
from workflows.live.gate import exempt_deployment_names
from workflows.live.insight import Insight
from workflows.plan.preview import RunPreview

if TYPE_CHECKING:
    from workflows.gitops.changes.replacements import ClusterKey
    from workflows.gitops.range_analysis import RangeAnalysis

T = TypeVar("T")


def split_exempt_changes(
    analysis: "RangeAnalysis", parameters: Parameters, snapshot: Snapshot
) -> "tuple[RangeAnalysis, tuple[PoolChange, ...]]":
    """Split off the changes of exempt MachineDeployments, whose machines a run does not read."""
    exempt_names = exempt_deployment_names(parameters)
    cluster_changes = select_for_cluster(analysis.rollouts_by_cluster, snapshot.cluster)
    worker_changes = [change for change in cluster_changes if change.pool.scope is Scope.WORKERS]
    exempt = tuple(change for change in worker_changes if change.pool.name in exempt_names)

    gated_changes = {}
    for cluster_key, changes in analysis.rollouts_by_cluster.items():
        gated_changes[cluster_key] = [change for change in changes if change not in exempt]
    return replace(analysis, rollouts_by_cluster=gated_changes), exempt


def add_range_analysis(preview: RunPreview, analysis: "RangeAnalysis", snapshot: Snapshot) -> RunPreview:
    """Add the notices and the unevaluated changes of the git range to the preview.

    A gap is a pool that the admission gate does not hold. It breaks the gate if the config says that the pool is held.
    """
    unevaluated = (*preview.unevaluated_changes, *_unevaluated_changes(analysis, snapshot))
    gaps = select_for_cluster(analysis.gate_gaps_by_cluster, snapshot.cluster)
    return replace(
        preview,
        revision_range=analysis.revision_range,
        git_notices=_git_notices(analysis, snapshot),
        other_cluster_pool_names=tuple(_pools_outside_cluster(analysis, snapshot)),
        unevaluated_changes=tuple(dict.fromkeys(unevaluated)),
        breaks_gate=any(gap.contradicts_config for gap in gaps),
    )


def _git_notices(analysis: "RangeAnalysis", snapshot: Snapshot) -> tuple[Insight, ...]:
    """Return the notices from git, with those about `protect` checked against the live RolloutPermit."""
    from workflows.gitops.notices import (
        protection,  # it imports the readers of git trees, which a plain `plan` does not need
    )

    reductions = select_for_cluster(analysis.reductions_by_cluster, snapshot.cluster)
    return protection.with_live_protection_notices(snapshot, reductions, analysis.notices)


def _unevaluated_changes(analysis: "RangeAnalysis", snapshot: Snapshot) -> Iterator[str]:
    """Yield the changes in git to this Cluster whose effect `plan` cannot predict.

    One example is a change to a pool whose name does not exist in the live cluster. That happens with ClusterClass
    pools, whose names are generated.
    """
    yield from select_for_cluster(analysis.unevaluated_by_cluster, snapshot.cluster)
    live_pools = {(pool.kind, pool.name) for pool in snapshot.pools}
    for change in select_for_cluster(analysis.rollouts_by_cluster, snapshot.cluster):
        if (change.pool.kind, change.pool.name) not in live_pools:
            yield str(change.pool)


def select_for_cluster(by_cluster: "Mapping[ClusterKey, Sequence[T]]", cluster: ClusterFacts) -> Iterator[T]:
    """Yield the items that `by_cluster` lists for this Cluster.

    Each key identifies a Cluster by name and namespace. An empty name or namespace matches any.
    """
    for cluster_key, entries in by_cluster.items():
        name_matches = not cluster_key.cluster_name or cluster_key.cluster_name == cluster.name
        namespace_matches = not cluster_key.namespace or cluster_key.namespace == cluster.namespace
        if name_matches and namespace_matches:
            yield from entries


def _pools_outside_cluster(analysis: "RangeAnalysis", snapshot: Snapshot) -> Iterator[str]:
    """Yield the pools that the commits change, but that this Cluster does not have."""
    live_pools = {(pool.kind, pool.name) for pool in snapshot.pools}
    cluster_changes = select_for_cluster(analysis.rollouts_by_cluster, snapshot.cluster)
    previewed = [change for change in cluster_changes if (change.pool.kind, change.pool.name) in live_pools]
    for cluster_key, changes in analysis.rollouts_by_cluster.items():
        for change in changes:
            if change not in previewed:
                yield f"{change.pool} of {cluster_key.cluster_name}"
