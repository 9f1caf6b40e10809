"""Determine which pools of a ClusterClass-based Cluster a commit rolls out.

Cluster API gives each pool its own copy of the class's templates. It makes a new copy whenever a template's spec
changes, even if the template was edited in place. Renaming a template without changing it starts no rollout.

A new Kubernetes version rolls out one pool at a time, unless the Cluster allows more. See reconcileReferencedTemplate
and computeMachineDeploymentVersion in Cluster API.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from workflows.verify.appliers.model import Applier
from workflows.verify.objects import Object
from workflows.verify.rules import topology, topology_pools
from workflows.verify.rules.immutable_templates import find_forbidden_edits, find_template_edits
from workflows.verify.rules.references import TemplateReference, class_template_refs
from workflows.verify.tree import Tree
from workflows.yamls.located import SourceLocation, YamlNode

CONCURRENCY_ANNOTATION = "topology.cluster.x-k8s.io/upgrade-concurrency"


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
        for settings in (pool, pool_class):
            if settings and (domain := settings.at("failureDomain")):
                return domain
        return YamlNode(None, pool.place)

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
    """Yield each pool that the commit rolls out, with the file and line of the change that causes the rollout."""
    old_pools = topology.list_worker_pools(before.cluster)
    old_pools_by_name = {pool.text("name"): pool for pool in old_pools if pool.text("replicas") != "0"}
    for pool in topology.list_worker_pools(after.cluster):
        old_pool = old_pools_by_name.get(pool.text("name"))
        if not old_pool or pool.text("replicas") == "0":
            continue  # a new or empty pool has no machines to replace
        if place := next(_find_rollout_causes(after, pool, before, old_pool), None):
            default_strategy = YamlNode(None, pool.place)
            yield topology_pools.make_machine_deployment(after.cluster, pool, default_strategy), place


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
    concurrency = after.cluster.annotation_node(CONCURRENCY_ANNOTATION)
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
