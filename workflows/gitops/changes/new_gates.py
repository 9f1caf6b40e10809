"""Reject a change that both gives a pool its gate and replaces its machines.

Nothing orders the two: Argo CD and Flux sync their sources independently, and a new policy takes a moment to be in
effect. If the pool's change arrives first, Cluster API replaces its machines without permits.
"""

from collections.abc import Iterator

from guards.kube.access import CLUSTER
from guards.parameters import Scope
from guards.shared.canary import pool_key
from guards.shared.located import SourceLocation
from workflows.gitops.clusters.comparison import git_diff_command, pair_with_base_objects
from workflows.gitops.clusters.topology import TOPOLOGY_PATH
from workflows.gitops.findings import VerifyFinding, make_error
from workflows.gitops.rules.gate import find_config_entry, find_gate_coverage_gaps, is_gated
from workflows.gitops.rules.parallel import TopologyCluster, find_rolling_pools, find_rollout_fields
from workflows.gitops.tree import ObjectChange, Tree

_MESSAGE = (
    "the changes since {since} both replace its machines and add the gate that should hold them. If the replacement is "
    "applied first, it needs no permits. Merge the gate on its own, and change machines once `doctor` finds it live"
)


def check_gate_comes_first(tree: Tree, before: Tree, since: str) -> Iterator[VerifyFinding]:
    """Yield an error for each pool, or Cluster with a topology, that rolls out under a gate which `before` lacks."""
    for change in pair_with_base_objects(tree, before):
        _, manifest = change.after
        if not (manifest.is_pool or manifest.is_kind(CLUSTER)):
            continue
        if _gains_gate(tree, before, change) and (place := _find_rollout(tree, before, change)):
            yield make_error("gate", manifest, place, _MESSAGE.format(since=since), next=git_diff_command(since, place))


def _gains_gate(tree: Tree, before: Tree, change: ObjectChange) -> bool:
    """Return whether the object gets a gate: in git, or by a new entry of the config file, as with `bundle`."""
    if is_gated(before, *change.before):
        return False
    is_newly_listed = find_config_entry(tree, *change.after) and not find_config_entry(before, *change.before)
    return bool(is_newly_listed) or is_gated(tree, *change.after)


def _find_rollout(tree: Tree, before: Tree, change: ObjectChange) -> SourceLocation | None:
    """Return the place of an edit that replaces machines, unless they are meant to go without permits."""
    (_, manifest), (_, old) = change.after, change.before
    gaps = find_gate_coverage_gaps(tree, *change.after)
    ungated = {pool_key(gap.pool.scope, gap.pool.name) for gap in gaps if not gap.contradicts_config}

    if manifest.is_pool:
        key = pool_key(Scope.CONTROL_PLANE if manifest.is_control_plane else Scope.WORKERS, manifest.name)
        if key in ungated or manifest.is_scaled_to_zero or old.is_scaled_to_zero:
            return None
        fields = find_rollout_fields(change)
        return manifest.place(*fields[0]) if fields else None

    if not (manifest.root.at(*TOPOLOGY_PATH) and old.root.at(*TOPOLOGY_PATH)):
        return None
    new_cluster, old_cluster = TopologyCluster(tree, *change.after), TopologyCluster(before, *change.before)
    if new_cluster.version_node.text() != old_cluster.version_node.text():  # also if the tree lacks the ClusterClass
        return new_cluster.version_node.place
    for pool, place in find_rolling_pools(new_cluster, old_cluster):
        if pool_key(Scope.WORKERS, pool.name) not in ungated:
            return place
    return None
