"""Detect a commit that rolls out several MachineDeployments of one cluster at once.

Cluster API applies `maxUnavailable` to each of them separately, so their unavailable machines add up. A cluster with
the orchestrator's gate is not affected, because the gate takes the pools in turn.

`before` is the repository at the git revision `since`, and `tree` is the repository with the change.
"""

from collections.abc import Iterator
from typing import NamedTuple

from guards.core.rollout.rules.strategy import parallel_rollout_finding
from guards.kube.access import CLUSTER, MACHINE_DEPLOYMENT
from guards.shared import sentences
from workflows.verify.appliers.model import Applier
from workflows.verify.edits.consequences import Effect
from workflows.verify.edits.values import FieldPath
from workflows.verify.findings import VerifyFinding, make_error
from workflows.verify.objects import Object
from workflows.verify.rules.changes import git_diff_command, pair_with_base_objects
from workflows.verify.rules.class_changes import TopologyCluster, find_rolling_pools
from workflows.verify.rules.exempt import is_exempt
from workflows.verify.rules.gate import is_gated
from workflows.verify.rules.references import declared_cluster_name
from workflows.verify.tree import ObjectChange, Tree
from workflows.yamls.located import SourceLocation

_SEPARATE_CLASSES_HINT = "give each pool a class of its own in the ClusterClass first"
_SEPARATE_PATCHES_HINT = (
    "give each pool a patch or a value of its own first, or use enforce mode, which takes them in turn"
)


class _ClusterKey(NamedTuple):
    management_cluster: str
    namespace: str
    name: str


class _RollingPool(NamedTuple):
    pool: Object
    edited_line: SourceLocation


def check_parallel_rollouts(tree: Tree, before: Tree, since: str) -> Iterator[VerifyFinding]:
    """Yield an error for each MachineDeployment that rolls out together with another, unless a gate orders them."""
    pools_by_cluster: dict[_ClusterKey, list[_RollingPool]] = {}
    topology_clusters: set[_ClusterKey] = set()

    for change in pair_with_base_objects(tree, before):
        applier, manifest = change.after
        defines_workers = manifest.is_kind(MACHINE_DEPLOYMENT) or manifest.is_kind(CLUSTER)
        if not defines_workers:
            continue
        if _stays_gated(tree, before, change):
            continue

        if manifest.is_kind(CLUSTER):
            cluster = _cluster_key(applier, manifest)
            pools_by_cluster.setdefault(cluster, []).extend(_rolling_topology_pools(tree, before, change))
            if manifest.root.at("spec", "topology"):
                topology_clusters.add(cluster)
        elif pool := _rolling_deployment(tree, change):
            pools_by_cluster.setdefault(_cluster_key(applier, manifest), []).append(pool)

    for cluster, pools in pools_by_cluster.items():
        yield from _cluster_findings(pools, since, has_topology=cluster in topology_clusters)


def _stays_gated(tree: Tree, before: Tree, change: ObjectChange) -> bool:
    """Return whether both commits have the gate. One that arrives with the change may be applied after the pools."""
    return is_gated(tree, *change.after) and is_gated(before, *change.before)


def _cluster_key(applier: Applier, manifest: Object) -> _ClusterKey:
    name = manifest.name if manifest.is_kind(CLUSTER) else declared_cluster_name(manifest)
    return _ClusterKey(applier.destination_cluster_id, manifest.namespace or applier.default_namespace, name)


def _rolling_deployment(tree: Tree, change: ObjectChange) -> _RollingPool | None:
    """Return the changed MachineDeployment, or None if it does not roll out or is exempt."""
    applier, deployment = change.after
    fields = find_rollout_fields(change)
    if fields and not is_exempt(tree, applier, deployment, pool=deployment):
        return _RollingPool(deployment, deployment.place(*fields[0]))
    return None


def _rolling_topology_pools(tree: Tree, before: Tree, change: ObjectChange) -> list[_RollingPool]:
    """Return the pools in a Cluster's `spec.topology` that roll out and are not exempt."""
    applier, cluster = change.after
    pools = find_rolling_pools(TopologyCluster(tree, *change.after), TopologyCluster(before, *change.before))
    return [
        _RollingPool(pool, edited_line) for pool, edited_line in pools if not is_exempt(tree, applier, cluster, pool)
    ]


def _cluster_findings(pools: list[_RollingPool], since: str, *, has_topology: bool) -> Iterator[VerifyFinding]:
    """Yield an error for each of one cluster's rolling pools, if there are several.

    `has_topology` is whether the cluster is based on a ClusterClass.
    """
    names = list(dict.fromkeys(pool.name for pool, _ in pools))
    if len(names) < 2:
        return

    violation = parallel_rollout_finding(names, f"change since {since}", allowed=1)
    text = sentences.format_with_fix(violation.text, violation.remedies)
    edited_lines = {edited_line for _, edited_line in pools}
    if len(edited_lines) < len(names):  # one line changes several pools, so the commit cannot be split
        hint = _SEPARATE_CLASSES_HINT if has_topology else _SEPARATE_PATCHES_HINT
        text = f"{text}; to do so, {hint}"

    for pool, edited_line in pools:
        yield make_error("parallel-deployments", pool, edited_line, text, next=git_diff_command(since, edited_line))


def find_rollout_fields(pair: ObjectChange) -> list[FieldPath]:
    """Return the changed fields that trigger a rollout of the pool, now or later."""
    return pair.field_paths_with_effect(Effect.REPLACES, Effect.MAY_REPLACE)
