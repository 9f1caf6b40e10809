"""Look up the ClusterClass and the worker pools that a Cluster names in `spec.topology`.

`explain_unverified` says what the repository does not show about such a Cluster.
"""

from collections.abc import Iterator

from guards.core.wording import join_truncated
from guards.kube.access import CLUSTER, Kind
from workflows.verify.appliers.model import Applier
from workflows.verify.objects import CLUSTER_CLASS, Object
from workflows.verify.rules.references import (
    TemplateReference,
    class_inline_templates,
)
from workflows.verify.tree import Tree
from workflows.yamls.located import YamlNode, to_node

TOPOLOGY_PATH = ("spec", "topology")
WORKER_POOLS_PATH = ("workers", "machineDeployments")
HARMLESS_PATCH_TARGETS = {"infrastructureCluster", "machinePoolClass"}
"""ClusterClass patch targets that do not affect the control plane or MachineDeployments."""


def list_worker_pools(cluster: Object) -> list[YamlNode]:
    return cluster.root.items(*TOPOLOGY_PATH, *WORKER_POOLS_PATH)


def find_cluster_class(tree: Tree, applier: Applier, cluster: Object) -> Object | None:
    """Return the ClusterClass that a Cluster names in either API version, or None if the tree does not have it."""
    topology = cluster.root.at(*TOPOLOGY_PATH) or cluster.root
    name = topology.text("classRef", "name") or topology.text("class")
    namespace = topology.text("classRef", "namespace") or topology.text("classNamespace") or cluster.namespace
    reference = TemplateReference(
        cluster, topology.place, group=CLUSTER.group, kind=CLUSTER_CLASS.name, namespace=namespace, name=name
    )
    return find_referenced_object(tree, applier, reference)


def find_pool_class(cluster_class: Object | None, pool: YamlNode) -> YamlNode | None:
    """Return the ClusterClass's MachineDeployment class for a pool, or None."""
    classes = cluster_class.root.items("spec", *WORKER_POOLS_PATH) if cluster_class else []
    return next((entry for entry in classes if entry.text("class") == pool.text("class")), None)


def find_referenced_object(tree: Tree, applier: Applier, reference: TemplateReference) -> Object | None:
    """Return the object that a reference points to, or None if the tree does not have it."""
    return next((item for _, item in tree.resolve_reference(applier, reference.name, reference.points_to)), None)


def explain_unverified(tree: Tree, applier: Applier, cluster: Object) -> Iterator[str]:
    """Yield the reasons why the pools of a ClusterClass-based Cluster cannot be fully verified.

    ClusterClass patches are one such reason. They are not evaluated, since a runtime extension may supply them.
    """
    cluster_class = find_cluster_class(tree, applier, cluster)
    if cluster_class is None:
        yield "that is not in this tree"
        return

    missing = [
        pool.text("class") for pool in list_worker_pools(cluster) if find_pool_class(cluster_class, pool) is None
    ]
    for name in dict.fromkeys(missing):
        yield f"{cluster_class} has no class {name} of MachineDeployments"
    if class_inline_templates(cluster_class):
        yield f"the inline templates of {cluster_class} are not read"

    patches = [patch.text("name") for patch in cluster_class.root.items("spec", "patches") if _touches_machines(patch)]
    if patches:
        yield f"patches of {cluster_class} may change templates and strategies ({join_truncated(patches)})"


def _touches_machines(patch: YamlNode) -> bool:
    """Return whether a ClusterClass patch may affect machines. An external patch always may."""
    definitions = patch.items("definitions")
    if not definitions:
        return True
    targets = [definition.entries("selector", "matchResources") for definition in definitions]
    return not all(HARMLESS_PATCH_TARGETS.issuperset(names) for names in targets)


def make_derived_object(cluster: Object, kind: Kind, name: str, version: str, spec: YamlNode) -> Object:
    """Return a stand-in for an object that Cluster API creates from the Cluster's topology.

    The values in `spec` keep their files and lines.
    """
    metadata = {"name": f"{cluster.name}-{name}", "namespace": cluster.namespace}
    head = to_node({"apiVersion": version, "kind": kind.name, "metadata": metadata}, spec.place)
    return Object(YamlNode({**head.value, "spec": spec}, spec.place))
