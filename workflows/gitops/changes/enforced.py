"""Predict from git which clusters are gated when a commit is applied.

A gap is a pool that its cluster's gate does not hold. It contradicts the config if the pool is meant to be held.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping

from guards.kube.access import CLUSTER
from guards.kube.capi.control_planes.registry import POOL_KINDS
from guards.shared.located import SourceLocation
from workflows.gitops.changes.focus import split_by_cluster
from workflows.gitops.changes.model import PoolChange
from workflows.gitops.clusters.exempt import find_run_parameters
from workflows.gitops.clusters.pairs import ClusterKey, cluster_key_of
from workflows.gitops.findings import Severity, VerifyFinding, make_notice
from workflows.gitops.rules.gate import find_gate_coverage_gaps, is_gated
from workflows.gitops.rules.pruned import has_machines
from workflows.gitops.tree import Tree
from workflows.holding.evidence import GateGap


def find_gated_clusters(
    after: Tree, before: Tree, gaps: Mapping[ClusterKey, list[GateGap]]
) -> dict[ClusterKey, tuple[str, ...]]:
    """Return the `workerOrder` setting of each cluster that is gated both before and after the commits.

    If the commits themselves turn on the gate for a cluster, it is left out: its rollout could start before its
    gate is installed. So is a cluster whose gate misses a pool. `gaps` has the clusters to consider.
    """
    gated_throughout = clusters_with_gate(after) & clusters_with_gate(before)
    worker_orders = {}
    for cluster_key in gaps:
        if cluster_key in gated_throughout and not any(gap.contradicts_config for gap in gaps[cluster_key]):
            worker_orders[cluster_key] = read_list_parameter(after, cluster_key, "workerOrder")
    return worker_orders


def find_gaps_by_cluster(tree: Tree, cluster_keys: Collection[ClusterKey]) -> dict[ClusterKey, list[GateGap]]:
    """Return the pools of each of these clusters that its gate does not hold."""
    gaps: dict[ClusterKey, list[GateGap]] = {cluster_key: [] for cluster_key in cluster_keys}
    for cluster_key, cluster_tree in split_by_cluster(tree, cluster_keys):
        for applier, manifest in cluster_tree.checked_objects:
            gaps[cluster_key] += find_gate_coverage_gaps(tree, applier, manifest)
    return gaps


def late_gate_notices(
    tree: Tree, gaps_after: list[GateGap], gaps_before: list[GateGap], changes: Iterable[PoolChange]
) -> Iterator[VerifyFinding]:
    """Warn of a pool that the range changes while it ends its exemption. `new_gates` rejects any other late gate.

    GitOps may apply the pool's new spec before the gate's, and the pool then rolls out without permits.
    """
    changed_pools = {(change.pool.kind, change.pool.name) for change in changes}
    still_ungated_pools = {(gap.pool.kind, gap.pool.name) for gap in gaps_after}
    for gap in gaps_before:
        pool_key = (gap.pool.kind, gap.pool.name)
        if pool_key in changed_pools and pool_key not in still_ungated_pools and not gap.contradicts_config:
            impact = "Its change may be applied first. Sync the gate's change in an earlier commit."
            place = locate_pool(tree, gap.pool.name)
            yield make_notice(Severity.WARNING, "gate", place, f"Until this range is applied, {gap}", impact=impact)


def locate_pool(tree: Tree, name: str) -> SourceLocation:
    """Return where a pool or a Cluster is defined. A pool of a topology is defined in the Cluster that its name has."""
    manifests = [manifest for _, manifest in tree.checked_objects if has_machines(manifest)]
    named = [manifest for manifest in manifests if manifest.name == name]
    named += [manifest for manifest in manifests if manifest.is_kind(CLUSTER) and name.startswith(manifest.name)]
    return (named or manifests)[0].place() if manifests else SourceLocation(tree.folder, 1)


def clusters_with_gate(tree: Tree) -> set[ClusterKey]:
    cluster_keys = set()
    for applier, manifest in tree.checked_objects:
        is_cluster_or_pool = manifest.is_kind(CLUSTER) or manifest.kind in POOL_KINDS
        if is_cluster_or_pool and is_gated(tree, applier, manifest):
            cluster_keys.add(cluster_key_of(tree, (applier, manifest)))
    return cluster_keys


def read_run_parameters(tree: Tree, cluster_key: ClusterKey) -> Mapping[str, str]:
    """Return a cluster's run parameters. Empty if the tree does not apply the WorkflowTemplate."""
    for applier in tree.checked_appliers:
        if applier.destination_cluster_id == cluster_key.destination:
            return find_run_parameters(tree, applier, cluster_key.namespace, cluster_key.cluster_name)
    return {}


def read_list_parameter(tree: Tree, cluster_key: ClusterKey, parameter: str) -> tuple[str, ...]:
    """Return the items of one comma-separated run parameter of a cluster."""
    value = read_run_parameters(tree, cluster_key).get(parameter, "")
    return tuple(name for name in value.split(",") if name)
