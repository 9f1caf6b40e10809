"""Derive the pools and health checks of a Cluster with a ClusterClass.

Git has no MachineDeployment or control plane for such a Cluster: Cluster API creates them from `spec.topology`. So that
the usual rules can check them, this module builds stand-ins. For example, the pool `gpu` of the Cluster `lab` becomes a
MachineDeployment `lab-gpu` with replicas and a strategy. Every value keeps the `place` where a user would correct it.

The Cluster's settings override the class's, as in computeMachineDeployment of Cluster API's topology controller.

A strategy of None is unknown. One that is known to be absent is an `_unset_field`, and gets the default.
A health check in the Cluster overrides that of the class as a whole, not field by field.

`explain_unverified` says what the repository does not show about such a Cluster.
"""

from collections.abc import Iterator

from guards.core.wording.phrases import join_truncated
from guards.kube.access import CLUSTER, MACHINE_DEPLOYMENT, MACHINE_HEALTH_CHECK, Kind
from guards.kube.capi.rows import deployment_strategy_path
from guards.shared.located import SourceLocation, YamlNode, to_node
from workflows.gitops.appliers.model import Applier
from workflows.gitops.clusters.references import (
    NO_WORKER_CLASS,
    TemplateReference,
    class_inline_templates,
    class_template_refs,
)
from workflows.gitops.objects import CLUSTER_CLASS, CONTROL_PLANE_TEMPLATES, Object, find_layout
from workflows.gitops.tree import Tree

TOPOLOGY_PATH = ("spec", "topology")
_WORKER_POOLS_PATH = ("workers", "machineDeployments")
_HARMLESS_PATCH_TARGETS = {"infrastructureCluster", "machinePoolClass"}
"""ClusterClass patch targets that do not affect the control plane or MachineDeployments."""

_NO_SURGE = {"rollingUpdate": {"maxSurge": 0}}
"""A valid strategy to assume if the manifests do not determine one, so that the pool's size can still be checked."""

_HEALTH_CHECK_KEYS = ("healthCheck", "machineHealthCheck")
_ENABLED_KEYS = ("enabled", "enable")
"""The key that enables a MachineHealthCheck in a Cluster's topology: `enabled` in v1beta2, `enable` in v1beta1."""


def list_worker_pools(cluster: Object) -> list[YamlNode]:
    return cluster.root.items(*TOPOLOGY_PATH, *_WORKER_POOLS_PATH)


def find_cluster_class(tree: Tree, applier: Applier, cluster: Object) -> Object | None:
    """Return the ClusterClass that a Cluster names in either API version, or None if it cannot be read."""
    return find_referenced_object(tree, applier, _class_reference(cluster))


def _class_reference(cluster: Object) -> TemplateReference:
    topology = cluster.root.at(*TOPOLOGY_PATH) or cluster.root
    name = topology.text("classRef", "name") or topology.text("class")
    namespace = topology.text("classRef", "namespace") or topology.text("classNamespace") or cluster.namespace
    return TemplateReference(
        cluster, topology.place, group=CLUSTER.group, kind=CLUSTER_CLASS.name, namespace=namespace, name=name
    )


def find_pool_class(cluster_class: Object | None, pool: YamlNode) -> YamlNode | None:
    if cluster_class:
        for entry in cluster_class.root.items("spec", *_WORKER_POOLS_PATH):
            if entry.text("class") == pool.text("class"):
                return entry
    return None


def find_referenced_object(tree: Tree, applier: Applier, reference: TemplateReference) -> Object | None:
    """Return the target of a reference, or None if the tree lacks it or has it at an unknown API version."""
    target = next((item for _, item in tree.resolve_reference(applier, reference.name, reference.points_to)), None)
    return None if target is None or target.unknown_version_reason else target


def explain_unverified(tree: Tree, applier: Applier, cluster: Object) -> Iterator[str]:
    """Yield the reasons why the pools of a ClusterClass-based Cluster cannot be fully verified.

    ClusterClass patches are one such reason. They are not evaluated, since a runtime extension may supply them.
    """
    cluster_class = find_cluster_class(tree, applier, cluster)
    if cluster_class is None:
        reference = _class_reference(cluster)
        is_in_tree = tree.resolve_reference(applier, reference.name, reference.points_to)
        yield "that has an API version which is not known" if is_in_tree else "that is not in this tree"
        return

    pools = list_worker_pools(cluster)
    missing = [pool.text("class") for pool in pools if find_pool_class(cluster_class, pool) is None]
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
    for definition in definitions:
        if not _HARMLESS_PATCH_TARGETS.issuperset(definition.entries("selector", "matchResources")):
            return True
    return False


def _make_derived_object(cluster: Object, kind: Kind, name: str, version: str, spec: YamlNode) -> Object:
    """Return a stand-in for an object that Cluster API creates from the Cluster's topology.

    The values in `spec` keep their files and lines.
    """
    metadata = {"name": f"{cluster.name}-{name}", "namespace": cluster.namespace}
    head = to_node({"apiVersion": version, "kind": kind.name, "metadata": metadata}, spec.place)
    return Object(YamlNode({**head.value, "spec": spec}, spec.place))


def derive_machine_deployments(tree: Tree, applier: Applier, cluster: Object) -> Iterator[Object]:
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
    return pool.at(*_within_spec(deployment_strategy_path(api_version)))


def make_machine_deployment(cluster: Object, pool: YamlNode, strategy: YamlNode) -> Object:
    path_in_spec = _within_spec(deployment_strategy_path(cluster.version))
    strategy_field = _nest_under(path_in_spec, strategy)
    replicas = pool.at("replicas") or _unset_field(pool.place)
    spec = YamlNode({"replicas": replicas, **strategy_field.value}, replicas.place)
    return _make_derived_object(cluster, MACHINE_DEPLOYMENT, pool.text("name"), cluster.root.text("apiVersion"), spec)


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
    adapter = find_layout(kind, template.version if template else "")

    strategy = _template_strategy(template, cluster_class, adapter.strategy_path)
    if strategy is None:
        strategy = to_node(_NO_SURGE, replicas.place)

    replicas_field = _nest_under(_within_spec(adapter.replicas_path), replicas)
    strategy_field = _nest_under(_within_spec(adapter.strategy_path), strategy)
    content = replicas_field.value | strategy_field.value
    api_version = f"{adapter.kind.group}/{adapter.version}"
    yield _make_derived_object(cluster, adapter.kind, "control-plane", api_version, YamlNode(content, replicas.place))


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
    return path[1:]


def _nest_under(path: tuple[str, ...], content: YamlNode) -> YamlNode:
    """Wrap the content in mappings: the path ("a", "b") gives `{a: {b: content}}`."""
    for key in reversed(path):
        content = YamlNode({key: content}, content.place)
    return content


def derive_health_checks(tree: Tree, applier: Applier, cluster: Object) -> Iterator[Object]:
    """Yield the MachineHealthChecks that Cluster API would create for a Cluster that uses a ClusterClass.

    The control plane gets one only if the ClusterClass sets `machineInfrastructure`.
    """
    cluster_class = find_cluster_class(tree, applier, cluster)
    for pool in list_worker_pools(cluster):
        pool_class = find_pool_class(cluster_class, pool)
        yield from _derive_health_check(cluster, cluster_class, pool.text("name"), pool, pool_class)

    class_settings = cluster_class.root.at("spec", "controlPlane") if cluster_class else None
    if class_settings is None or class_settings.at("machineInfrastructure"):
        settings = cluster.root.at(*TOPOLOGY_PATH, "controlPlane")
        yield from _derive_health_check(cluster, cluster_class, "control-plane", settings, class_settings)


def _derive_health_check(
    cluster: Object,
    cluster_class: Object | None,
    pool_name: str,
    settings: YamlNode | None,
    class_settings: YamlNode | None,
) -> Iterator[Object]:
    """Yield one pool's MachineHealthCheck, if any, given the pool's settings in the Cluster and in the ClusterClass."""
    if override := _health_check(settings):
        if any(override.text(key) == "False" for key in _ENABLED_KEYS):
            return
        content = {key: node for key, node in override.entries().items() if key not in _ENABLED_KEYS}
        if content:  # any setting in the Cluster replaces the whole check of the class
            version = cluster.root.text("apiVersion")
            spec = YamlNode(content, override.place)
            yield _make_derived_object(cluster, MACHINE_HEALTH_CHECK, pool_name, version, spec)
            return

    inherited = _health_check(class_settings)
    if cluster_class and inherited:
        version = cluster_class.root.text("apiVersion")
        spec = YamlNode(inherited.entries(), inherited.place)
        yield _make_derived_object(cluster, MACHINE_HEALTH_CHECK, pool_name, version, spec)


def _health_check(settings: YamlNode | None) -> YamlNode | None:
    if settings is None:
        return None
    for key in _HEALTH_CHECK_KEYS:
        if check := settings.at(key):
            return check
    return None
