"""Detect a commit that rolls out several MachineDeployments of one cluster at once.

Cluster API applies `maxUnavailable` to each of them separately, so their unavailable machines add up. A cluster with
the orchestrator's gate is not affected, because the gate takes the pools in turn.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import NamedTuple

from guards.core.rollout.rules.strategy import parallel_rollout_finding
from guards.kube.access import CLUSTER, MACHINE_DEPLOYMENT
from guards.shared.located import SourceLocation, YamlNode
from guards.shared.messages import sentences
from workflows.gitops.appliers.model import Applier
from workflows.gitops.clusters import topology
from workflows.gitops.clusters.comparison import git_diff_command, pair_with_base_objects
from workflows.gitops.clusters.exempt import is_exempt
from workflows.gitops.clusters.pairs import ClusterKey, cluster_key_of
from workflows.gitops.clusters.references import TemplateReference, class_template_refs
from workflows.gitops.edits.effect import Effect
from workflows.gitops.edits.values import FieldPath
from workflows.gitops.findings import VerifyFinding, make_error
from workflows.gitops.objects import Object
from workflows.gitops.rules.gate import is_gated
from workflows.gitops.rules.rejected import find_forbidden_edits, find_template_edits
from workflows.gitops.tree import ObjectChange, Tree

_SEPARATE_CLASSES_HINT = "give each pool a class of its own in the ClusterClass first"
_SEPARATE_PATCHES_HINT = (
    "give each pool a patch or a value of its own first, or remove enforce: false, so that they take turns"
)

_CONCURRENCY_ANNOTATION = "topology.cluster.x-k8s.io/upgrade-concurrency"


class _RollingPool(NamedTuple):
    pool: Object
    edited_line: SourceLocation


def check_parallel_rollouts(tree: Tree, before: Tree, since: str) -> Iterator[VerifyFinding]:
    """Yield an error for each MachineDeployment that rolls out together with another, unless a gate orders them."""
    pools_by_cluster: dict[ClusterKey, list[_RollingPool]] = {}
    topology_clusters: set[ClusterKey] = set()

    for change in pair_with_base_objects(tree, before):
        _, manifest = change.after
        defines_workers = manifest.is_kind(MACHINE_DEPLOYMENT) or manifest.is_kind(CLUSTER)
        if not defines_workers:
            continue
        # Both commits need the gate. One that arrives with the change may be applied after the pools.
        if is_gated(tree, *change.after) and is_gated(before, *change.before):
            continue

        cluster = cluster_key_of(tree, change.after)
        if manifest.is_kind(CLUSTER):
            pools_by_cluster.setdefault(cluster, []).extend(_rolling_topology_pools(tree, before, change))
            if manifest.root.at("spec", "topology"):
                topology_clusters.add(cluster)
        elif pool := _rolling_deployment(tree, change):
            pools_by_cluster.setdefault(cluster, []).append(pool)

    for cluster, pools in pools_by_cluster.items():
        yield from _cluster_findings(pools, since, has_topology=cluster in topology_clusters)


def _rolling_deployment(tree: Tree, change: ObjectChange) -> _RollingPool | None:
    applier, deployment = change.after
    fields = find_rollout_fields(change)
    if fields and not is_exempt(tree, applier, deployment, pool=deployment):
        return _RollingPool(deployment, deployment.place(*fields[0]))
    return None


def _rolling_topology_pools(tree: Tree, before: Tree, change: ObjectChange) -> list[_RollingPool]:
    applier, cluster = change.after
    pools = find_rolling_pools(TopologyCluster(tree, *change.after), TopologyCluster(before, *change.before))
    return [_RollingPool(pool, line) for pool, line in pools if not is_exempt(tree, applier, cluster, pool)]


def _cluster_findings(pools: list[_RollingPool], since: str, *, has_topology: bool) -> Iterator[VerifyFinding]:
    """Yield an error for each of one cluster's rolling pools, if there are several."""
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


@dataclass(frozen=True)
class TopologyCluster:
    """A ClusterClass-based Cluster as defined in the repository either before or after the change being verified."""

    tree: Tree
    applier: Applier
    cluster: Object

    @property
    def version_node(self) -> YamlNode:
        node, _ = self.cluster.root.find_nearest(*topology.TOPOLOGY_PATH, "version")
        return node

    def failure_domain_node(self, pool: YamlNode) -> YamlNode:
        """Return the pool's `failureDomain`, or else that of its class. The node's value is None if neither has one."""
        cluster_class = topology.find_cluster_class(self.tree, self.applier, self.cluster)
        pool_class = topology.find_pool_class(cluster_class, pool)
        domain = pool.at("failureDomain")
        if domain is None and pool_class:
            domain = pool_class.at("failureDomain")
        return domain or YamlNode(None, pool.place)

    def find_template(self, pool: YamlNode, role: str) -> tuple[TemplateReference | None, Object | None]:
        """Return the ClusterClass's reference to a pool's template, and the template itself.

        `role` is "bootstrap" or "infrastructure". Either result is None if it is not found in the repository.
        """
        cluster_class = topology.find_cluster_class(self.tree, self.applier, self.cluster)
        if cluster_class is None:
            return None, None
        reference = class_template_refs(cluster_class).get((pool.text("class"), role))
        if reference is None:
            return None, None
        return reference, topology.find_referenced_object(self.tree, self.applier, reference)


def find_rolling_pools(after: TopologyCluster, before: TopologyCluster) -> Iterator[tuple[Object, SourceLocation]]:
    """Yield each pool that the commit rolls out, with the file and line of the change that causes the rollout.

    Cluster API gives each pool its own copy of the class's templates. It makes a new copy whenever a template's spec
    changes, even if the template was edited in place. Renaming a template without changing it starts no rollout.
    See reconcileReferencedTemplate and computeMachineDeploymentVersion in Cluster API.
    """
    old_pools = topology.list_worker_pools(before.cluster)
    old_pools_by_name = {pool.text("name"): pool for pool in old_pools if pool.text("replicas") != "0"}
    for pool in topology.list_worker_pools(after.cluster):
        old_pool = old_pools_by_name.get(pool.text("name"))
        if not old_pool or pool.text("replicas") == "0":
            continue  # a new or empty pool has no machines to replace
        if place := next(_find_rollout_causes(after, pool, before, old_pool), None):
            default_strategy = YamlNode(None, pool.place)
            yield topology.make_machine_deployment(after.cluster, pool, default_strategy), place


def _find_rollout_causes(
    after: TopologyCluster, pool: YamlNode, before: TopologyCluster, old_pool: YamlNode
) -> Iterator[SourceLocation]:
    """Yield the file and line of each change that starts a rollout of the pool."""
    rollout_time = pool.text("rollout", "after")
    if rollout_time and rollout_time != old_pool.text("rollout", "after"):
        time_node, _ = pool.find_nearest("rollout", "after")
        yield time_node.place

    domain = after.failure_domain_node(pool)
    if domain.value != before.failure_domain_node(old_pool).value:
        yield domain.place

    # Cluster API itself upgrades one pool at a time, so a new version counts only if the Cluster allows more.
    concurrency = after.cluster.annotation_node(_CONCURRENCY_ANNOTATION)
    upgrades_in_parallel = concurrency is not None and concurrency.value != "1"
    if upgrades_in_parallel and after.version_node.value != before.version_node.value:
        yield after.version_node.place

    for role in ("bootstrap", "infrastructure"):
        yield from _find_template_change(after, pool, before, old_pool, role)


def _find_template_change(
    after: TopologyCluster, pool: YamlNode, before: TopologyCluster, old_pool: YamlNode, role: str
) -> Iterator[SourceLocation]:
    """Yield the file and line of a change to a ClusterClass template, if that change rolls out the pool.

    If the template is not in the repository, its content cannot be compared. A new template name then counts as a
    change.
    """
    reference, template = after.find_template(pool, role)
    old_reference, old_template = before.find_template(old_pool, role)
    if reference is None or old_reference is None:
        return

    renamed = (reference.kind, reference.name) != (old_reference.kind, old_reference.name)
    if template is None or old_template is None:
        if renamed:
            yield reference.place
    elif edited_paths := find_template_edits(template, old_template):
        if renamed:
            yield reference.place
        elif not find_forbidden_edits(template, old_template):  # a rejected change starts no rollout
            yield template.place(*edited_paths[0])
