"""Derive the pools of a ClusterClass-based Cluster, with their rollout settings, from the Cluster and its class.

The class's templates are read too. The Cluster's settings override the class's. A `rollout` block or a health check is
overridden as a whole, not field by field. Source: computeMachineDeployment in Cluster API's topology controller.
"""

from collections.abc import Iterator

from guards.core.wording import few
from guards.kube.access import CLUSTER, MACHINE_DEPLOYMENT, MACHINE_HEALTH_CHECK, Kind
from guards.kube.capi.control_planes import registry
from guards.kube.capi.rows import deployment_strategy_path
from workflows.verify.appliers.model import Applier
from workflows.verify.objects import CLUSTER_CLASS, CONTROL_PLANE_TEMPLATES, Object
from workflows.verify.rules.references import Reference, inline_templates_of, templates_of
from workflows.verify.tree import Tree
from workflows.yamls.located import Node, written

TOPOLOGY = ("spec", "topology")
POOLS = ("workers", "machineDeployments")
NO_SURGE = {"rollingUpdate": {"maxSurge": 0}}
"""A valid rollout strategy to assume if the manifests do not determine one, so that the pool's size can still be
checked.
"""
HEALTH = ("healthCheck", "machineHealthCheck")
ON = ("enabled", "enable")
"""The key that enables a MachineHealthCheck in a Cluster's topology: `enabled` in v1beta2, `enable` in v1beta1."""
NO_MACHINES = {"infrastructureCluster", "machinePoolClass"}
"""ClusterClass patch targets that do not affect the control plane or MachineDeployments."""


def pools_of(cluster: Object) -> list[Node]:
    return cluster.root.items(*TOPOLOGY, *POOLS)


def class_of(tree: Tree, applier: Applier, cluster: Object) -> Object | None:
    topology = cluster.root.at(*TOPOLOGY) or cluster.root
    name = topology.text("classRef", "name") or topology.text("class")
    namespace = topology.text("classRef", "namespace") or topology.text("classNamespace") or cluster.namespace
    return there(tree, applier, Reference(cluster, topology.place, CLUSTER.group, CLUSTER_CLASS.name, namespace, name))


def pool_class(cluster_class: Object | None, pool: Node) -> Node | None:
    """Return the ClusterClass's MachineDeployment class for a pool, or None."""
    classes = cluster_class.root.items("spec", *POOLS) if cluster_class else []
    return next((each for each in classes if each.text("class") == pool.text("class")), None)


def there(tree: Tree, applier: Applier, reference: Reference) -> Object | None:
    return next((item for _, item in tree.meant(applier, reference.name, reference.means)), None)


def made_from(tree: Tree, applier: Applier, cluster: Object) -> Iterator[Object]:
    """Yield the control-plane and bootstrap templates that the Cluster's ClusterClass gives it, if they are in the
    repository.
    """
    found = class_of(tree, applier, cluster)
    used = {("", "controlPlane"), *((pool.text("class"), "bootstrap") for pool in pools_of(cluster))}
    for which, reference in templates_of(found).items() if found else ():
        if which in used and (item := there(tree, applier, reference)):
            yield item


def unseen(tree: Tree, applier: Applier, cluster: Object) -> Iterator[str]:
    """Yield the reasons why the pools of a ClusterClass-based Cluster cannot be fully verified.

    ClusterClass patches are one such reason. They are not evaluated, since a runtime extension may supply them.
    """
    found = class_of(tree, applier, cluster)
    if found is None:
        yield "that is not in this tree"
        return
    for name in dict.fromkeys(pool.text("class") for pool in pools_of(cluster) if pool_class(found, pool) is None):
        yield f"{found} has no class {name} of MachineDeployments"
    if inline_templates_of(found):
        yield f"the inline templates of {found} are not read"
    if patches := [patch.text("name") for patch in found.root.items("spec", "patches") if _touches_machines(patch)]:
        yield f"patches of {found} may change templates and strategies ({few(patches)})"


def _touches_machines(patch: Node) -> bool:
    """Return whether a ClusterClass patch may affect machines. An external patch always may."""
    matches = [each.entries("selector", "matchResources") for each in patch.items("definitions")]
    return not matches or any(not each.keys() <= NO_MACHINES for each in matches)


def deployments(tree: Tree, applier: Applier, cluster: Object) -> Iterator[Object]:
    """Yield the MachineDeployments that a Cluster's topology describes.

    Each takes its rollout strategy from the Cluster, else from the ClusterClass, else the default.
    """
    cluster_class = class_of(tree, applier, cluster)
    for pool in pools_of(cluster):
        known = pool_class(cluster_class, pool)
        found = _strategy(pool, cluster.version)
        if found is None and pool.entries("rollout"):
            found = Node(None, pool.value["rollout"].place)
        if found is None and cluster_class and known:
            found = _strategy(known, cluster_class.version) or Node(None, pool.place)
        if found is not None:  # else the class is missing, which the `unread` rule reports
            yield deployment(cluster, pool, found)


def control_plane(tree: Tree, applier: Applier, cluster: Object) -> Iterator[Object]:
    """Yield the control plane of a Cluster's topology, with the Cluster's replicas and the template's strategy."""
    replicas = cluster.root.at(*TOPOLOGY, "controlPlane", "replicas")
    found = class_of(tree, applier, cluster)
    reference = templates_of(found).get(("", "controlPlane")) if found else None
    kind = CONTROL_PLANE_TEMPLATES.get(reference.kind) if reference else None
    if not replicas or not reference or not kind:
        return
    made_from = there(tree, applier, reference)
    adapter = (made_from and registry.of_version(kind, made_from.version)) or registry.of_kind(kind)[0]
    strategy = made_from.root.at("spec", "template", *adapter.strategy_path) if made_from else None
    if strategy is None:  # the provider's default, unless the template is missing or a patch may set it
        known = made_from and found and not found.root.items("spec", "patches")
        strategy = Node(None, made_from.place("spec")) if made_from and known else written(NO_SURGE, replicas.place)
    content = _nested(adapter.replicas_path[1:], replicas).value | _nested(adapter.strategy_path[1:], strategy).value
    version = f"{adapter.kind.group}/{adapter.version}"
    yield _made(cluster, adapter.kind, "control-plane", version, Node(content, replicas.place))


def _nested(path: tuple[str, ...], content: Node) -> Node:
    for key in reversed(path):
        content = Node({key: content}, content.place)
    return content


def health_checks(tree: Tree, applier: Applier, cluster: Object) -> Iterator[Object]:
    """Yield the MachineHealthChecks that Cluster API would create for a Cluster that uses a ClusterClass.

    The control plane gets one only if the ClusterClass sets `machineInfrastructure`.
    """
    found = class_of(tree, applier, cluster)
    parts: list[tuple[str, Node | None, Node | None]] = [
        (pool.text("name"), pool, pool_class(found, pool)) for pool in pools_of(cluster)
    ]
    of_class = found.root.at("spec", "controlPlane") if found else None
    if of_class is None or of_class.at("machineInfrastructure"):
        parts.append(("control-plane", cluster.root.at(*TOPOLOGY, "controlPlane"), of_class))
    for name, own, inherited in parts:
        in_cluster, in_class = _health_check(own), _health_check(inherited)
        content = {key: node for key, node in in_cluster.entries().items() if key not in ON} if in_cluster else {}
        by, check = (cluster, in_cluster) if content else (found, in_class)
        if by and check and not (in_cluster and "False" in map(in_cluster.text, ON)):
            version = by.root.text("apiVersion")
            yield _made(cluster, MACHINE_HEALTH_CHECK, name, version, Node(content or check.entries(), check.place))


def _health_check(part: Node | None) -> Node | None:
    return next((found for key in HEALTH if part and (found := part.at(key))), None)


def _strategy(pool: Node, version: str) -> Node | None:
    return pool.at(*deployment_strategy_path(version)[1:])


def deployment(cluster: Object, pool: Node, strategy: Node) -> Object:
    """Return the MachineDeployment that Cluster API creates for a topology pool."""
    content = _nested(deployment_strategy_path(cluster.version)[1:], strategy)
    replicas = pool.at("replicas") or Node(None, pool.place)
    spec = Node({"replicas": replicas, **content.value}, replicas.place)
    return _made(cluster, MACHINE_DEPLOYMENT, pool.text("name"), cluster.root.text("apiVersion"), spec)


def _made(cluster: Object, kind: Kind, name: str, version: str, spec: Node) -> Object:
    """Return a stand-in for an object that Cluster API creates from the Cluster's topology, such as a
    MachineDeployment.

    The values in `spec` keep their files and lines.
    """
    metadata = {"name": f"{cluster.name}-{name}", "namespace": cluster.namespace}
    head = written({"apiVersion": version, "kind": kind.name, "metadata": metadata}, spec.place)
    return Object(Node({**head.value, "spec": spec}, spec.place))
