"""Derive the pools of a ClusterClass-based Cluster, with their rollout settings.

Git has no MachineDeployment or control plane for such a Cluster: Cluster API creates them from `spec.topology`. So that
the usual rules can check them, this module builds stand-ins. For example, the pool `gpu` of the Cluster `lab` becomes a
MachineDeployment `lab-gpu` with replicas and a strategy. Every value keeps the `place` where a user would correct it.

The Cluster's settings override the class's, as in computeMachineDeployment of Cluster API's topology controller.

A strategy of None is unknown. One that is known to be absent is an `_unset_field`, and gets the default.
"""

from collections.abc import Iterator

from guards.kube.access import MACHINE_DEPLOYMENT
from guards.kube.capi.control_planes import registry
from guards.kube.capi.paths import deployment_strategy_path
from workflows.verify.appliers.model import Applier
from workflows.verify.objects import CONTROL_PLANE_TEMPLATES, Object
from workflows.verify.rules.references import NO_WORKER_CLASS, class_template_refs
from workflows.verify.rules.topology import (
    TOPOLOGY_PATH,
    find_cluster_class,
    find_pool_class,
    find_referenced_object,
    list_worker_pools,
    make_derived_object,
)
from workflows.verify.tree import Tree
from workflows.yamls.located import SourceLocation, YamlNode, to_node

NO_SURGE = {"rollingUpdate": {"maxSurge": 0}}
"""A valid strategy to assume if the manifests do not determine one, so that the pool's size can still be checked."""


def derive_machine_deployments(tree: Tree, applier: Applier, cluster: Object) -> Iterator[Object]:
    """Yield the MachineDeployments that a Cluster's topology describes."""
    cluster_class = find_cluster_class(tree, applier, cluster)
    for pool in list_worker_pools(cluster):
        strategy = _worker_strategy(cluster, cluster_class, pool)
        if strategy is not None:  # else the class is missing, which a separate rule reports
            yield make_machine_deployment(cluster, pool, strategy)


def _worker_strategy(cluster: Object, cluster_class: Object | None, pool: YamlNode) -> YamlNode | None:
    """Return a pool's rollout strategy from the Cluster, else from the ClusterClass, else the default."""
    pool_class = find_pool_class(cluster_class, pool)
    own_strategy = _declared_strategy(pool, cluster.version)
    if own_strategy is not None:
        return own_strategy
    if pool.entries("rollout"):  # this block replaces the whole `rollout` of the class
        return _unset_field(pool.value["rollout"].place)
    if cluster_class and pool_class:
        return _declared_strategy(pool_class, cluster_class.version) or _unset_field(pool.place)
    return None


def _declared_strategy(pool: YamlNode, api_version: str) -> YamlNode | None:
    path_in_spec = _within_spec(deployment_strategy_path(api_version))
    return pool.at(*path_in_spec)


def make_machine_deployment(cluster: Object, pool: YamlNode, strategy: YamlNode) -> Object:
    """Return the MachineDeployment that Cluster API creates for a topology pool."""
    path_in_spec = _within_spec(deployment_strategy_path(cluster.version))
    strategy_field = _nest_under(path_in_spec, strategy)
    replicas = pool.at("replicas") or _unset_field(pool.place)
    spec = YamlNode({"replicas": replicas, **strategy_field.value}, replicas.place)
    return make_derived_object(cluster, MACHINE_DEPLOYMENT, pool.text("name"), cluster.root.text("apiVersion"), spec)


def derive_control_plane(tree: Tree, applier: Applier, cluster: Object) -> Iterator[Object]:
    """Yield the control plane of a Cluster's topology, with the Cluster's replicas and the template's strategy."""
    replicas = cluster.root.at(*TOPOLOGY_PATH, "controlPlane", "replicas")
    cluster_class = find_cluster_class(tree, applier, cluster)
    if cluster_class is None or replicas is None:
        return
    reference = class_template_refs(cluster_class).get((NO_WORKER_CLASS, "controlPlane"))
    if reference is None or reference.kind not in CONTROL_PLANE_TEMPLATES:
        return

    kind = CONTROL_PLANE_TEMPLATES[reference.kind]
    template = find_referenced_object(tree, applier, reference)
    adapter = registry.adapter_for_version(kind, template.version) if template else None
    if adapter is None:
        adapter = registry.adapters_for_kind(kind)[0]  # assume the kind's preferred API version

    strategy = _template_strategy(template, cluster_class, adapter.strategy_path)
    if strategy is None:
        strategy = to_node(NO_SURGE, replicas.place)

    replicas_field = _nest_under(_within_spec(adapter.replicas_path), replicas)
    strategy_field = _nest_under(_within_spec(adapter.strategy_path), strategy)
    content = replicas_field.value | strategy_field.value
    api_version = f"{adapter.kind.group}/{adapter.version}"
    yield make_derived_object(cluster, adapter.kind, "control-plane", api_version, YamlNode(content, replicas.place))


def _template_strategy(template: Object | None, cluster_class: Object, path: tuple[str, ...]) -> YamlNode | None:
    """Return the strategy of a control plane's template, or None if the manifests do not determine it."""
    if template is None:
        return None
    strategy = template.root.at("spec", "template", *path)
    if strategy is not None:
        return strategy
    if cluster_class.root.items("spec", "patches"):
        return None  # a patch may set it
    return _unset_field(template.place("spec"))


def _unset_field(place: SourceLocation) -> YamlNode:
    """Return a field that is known to be unset, so that its default applies."""
    return YamlNode(None, place)


def _within_spec(path: tuple[str, ...]) -> tuple[str, ...]:
    """Drop the leading "spec" from a field's path."""
    return path[1:]


def _nest_under(path: tuple[str, ...], content: YamlNode) -> YamlNode:
    """Wrap the content in mappings: the path ("a", "b") gives `{a: {b: content}}`."""
    for key in reversed(path):
        content = YamlNode({key: content}, content.place)
    return content
