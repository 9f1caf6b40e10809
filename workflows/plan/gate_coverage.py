"""Read which pools the gate holds at the two ends of a git range."""

from dataclasses import dataclass

from workflows.holding.evidence import GateGap
from workflows.plan.changes import ClusterKey
from workflows.plan.enforced import (
    find_gaps_by_cluster,
    find_gated_clusters,
    read_list_parameter,
)
from workflows.plan.objections import (
    PoolNamesByCluster,
)
from workflows.verify.tree import Tree


@dataclass(frozen=True, slots=True)
class GateCoverage:
    """How the gate covers each cluster that the range affects. A gap is a pool that the gate does not hold."""

    gaps_after: dict[ClusterKey, list[GateGap]]
    gaps_before: dict[ClusterKey, list[GateGap]]
    all_gaps: dict[ClusterKey, list[GateGap]]
    """The gaps at either end of the range. Both count, because the gate and the pools may be applied in any order."""
    gated_clusters: PoolNamesByCluster
    """The clusters that are in enforce mode at both ends, each with its `workerOrder`."""
    exempt_pools: PoolNamesByCluster


def read_gate_coverage(after: Tree, before: Tree, clusters: set[ClusterKey]) -> GateCoverage:
    gaps_after = find_gaps_by_cluster(after, clusters)
    gaps_before = find_gaps_by_cluster(before, clusters)
    all_gaps = {cluster: gaps_after[cluster] + gaps_before[cluster] for cluster in gaps_after}
    return GateCoverage(
        gaps_after=gaps_after,
        gaps_before=gaps_before,
        all_gaps=all_gaps,
        gated_clusters=find_gated_clusters(after, before, all_gaps),
        exempt_pools={cluster: read_list_parameter(after, cluster, "exempt") for cluster in clusters},
    )
