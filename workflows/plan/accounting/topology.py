"""Decide which edits `plan` understands in a ClusterClass, and in a Cluster that is based on one.

Cluster API generates the pools of such a Cluster from `spec.topology` and the class, so they have no manifests to
compare. `plan` predicts the effect of a new version, size or worker template.

`diff_topology` lists the changed fields of one object. `KNOWN_CLUSTER_FIELDS` and `KNOWN_CLASS_FIELDS` say which of
them are harmless or reported elsewhere, as patches and variables are by `topology_inputs`.
"""

from collections.abc import Iterator
from typing import Any

from guards.kube.access import CLUSTER
from workflows.plan.accounting import fields
from workflows.verify.appliers.model import Applier
from workflows.verify.edits.values import FieldPath
from workflows.verify.objects import AUTOSCALER_PREFIX, Object
from workflows.verify.rules import topology
from workflows.verify.rules.references import class_template_refs
from workflows.verify.tree import Tree
from workflows.yamls.located import YamlNode

_IN_PLACE_FIELDS = (
    "metadata",
    "deletion",
    "nodeDrainTimeout",
    "nodeVolumeDetachTimeout",
    "nodeDeletionTimeout",
    "minReadySeconds",
    "readinessGates",
    "strategy.rollingUpdate",
    "rollout.strategy.rollingUpdate",
    "machineHealthCheck.nodeStartupTimeout",
    "healthCheck.checks.nodeStartupTimeoutSeconds",
)
"""The pool fields that Cluster API applies without replacing a machine."""
_WORKER_FIELDS = (*_IN_PLACE_FIELDS, "replicas", "variables", "version", "class", "failureDomain", "rollout.after")
_REFERENCE_FIELDS = ("ref", "templateRef", "template")
_CONTROL_PLANE_FIELDS = (*_IN_PLACE_FIELDS, "replicas", "variables", "rollout")
_CONTROL_PLANE_CLASS_FIELDS = (*_IN_PLACE_FIELDS, *_REFERENCE_FIELDS, "machineInfrastructure")
_WORKER_CLASS_FIELDS = (*_IN_PLACE_FIELDS, "template", "bootstrap", "infrastructure", "failureDomain")


def _fields_under(parent: str, names: tuple[str, ...]) -> list[str]:
    return [f"{parent}.{name}" for name in names]


KNOWN_CLUSTER_FIELDS = (
    *_fields_under("spec", ("paused", "availabilityGates", "controlPlaneRef")),
    *_fields_under("spec.infrastructureRef", ("apiVersion", "apiGroup", "namespace")),
    *_fields_under("spec.topology", ("version", "variables", "class", "classRef", "classNamespace")),
    *_fields_under("spec.topology.controlPlane", _CONTROL_PLANE_FIELDS),
    *_fields_under("spec.topology.workers.machineDeployments.*", _WORKER_FIELDS),
    "spec.topology.workers.machinePools.*.replicas",
)
"""The fields of a Cluster whose change replaces no machine, or is reported by another part of `plan`."""
KNOWN_CLASS_FIELDS = (
    *_fields_under("spec", ("patches", "variables", "availabilityGates")),
    *_fields_under("spec.controlPlane", _CONTROL_PLANE_CLASS_FIELDS),
    *_fields_under("spec.workers.machineDeployments.*", _WORKER_CLASS_FIELDS),
)
"""The fields of a ClusterClass whose change replaces no machine, or is reported by another part of `plan`."""


def diff_topology(new: Object, old: Object) -> dict[FieldPath, tuple[Any, Any]]:
    """Return the new and old value of each changed field of a Cluster or a ClusterClass.

    Pools are matched by name, so reordering them is no change. Pools that only one version has are left out.
    """
    workers_path: tuple[str, ...] = ("spec", "workers")
    if new.is_kind(CLUSTER):
        workers_path = (*topology.TOPOLOGY_PATH, "workers")
    comparable_new = _with_shared_pools_by_name(new, old, workers_path)
    comparable_old = _with_shared_pools_by_name(old, new, workers_path)

    edits = {}
    for path, values in fields.significant_edits(comparable_new, comparable_old).items():
        if any(value not in (None, {}) for value in values):  # an empty mapping is the same as none
            edits[path] = values
    return edits


def _with_shared_pools_by_name(resource: Object, counterpart: Object, workers_path: tuple[str, ...]) -> Object:
    """Return a copy in which each list of pools is a mapping: `[{name: gpu}]` becomes `{gpu: {name: gpu}}`."""
    root = resource.root
    for field in ("machineDeployments", "machinePools"):
        path = (*workers_path, field)
        root = _replace_at(root, path, _shared_pools(resource, counterpart, path))
    return Object(root)


def _shared_pools(resource: Object, counterpart: Object, path: tuple[str, ...]) -> dict[str, YamlNode]:
    """Return the pools of the object that its counterpart in the other commit has too, by name."""
    names = {_pool_name(pool) for pool in counterpart.root.items(*path)}
    return {_pool_name(pool): pool for pool in resource.root.items(*path) if _pool_name(pool) in names}


def _pool_name(pool: YamlNode) -> str:
    return pool.text("name") or pool.text("class")  # in a ClusterClass, it has only the latter


def _replace_at(node: YamlNode, path: tuple[str, ...], content: dict[str, YamlNode]) -> YamlNode:
    """Return a copy of the node that has `content` at the path."""
    if not path:
        return YamlNode(content, node.place)
    key, remaining_path = path[0], path[1:]
    child = node.at(key) or YamlNode({}, node.place)
    entries = dict(node.entries())
    entries[key] = _replace_at(child, remaining_path, content)
    return YamlNode(entries, node.place)


def is_sized_outside_git(old: Object, path: FieldPath) -> bool:
    """Return whether a pool without `replicas` had the size that an autoscaler or a person gave it.

    `path` leads to the `replicas` field that `old` lacks. This holds for a pool in a Cluster's `spec.topology`, and for
    one with the autoscaler's annotation.
    """
    return "topology" in path or old.annotation_node(f"{AUTOSCALER_PREFIX}-max-size") is not None


def find_class_objects(tree: Tree, applier: Applier, cluster: Object) -> Iterator[Object]:
    """Yield the Cluster's ClusterClass, and those of its templates that the Cluster's pools use."""
    cluster_class = topology.find_cluster_class(tree, applier, cluster)
    if cluster_class is None:
        return
    yield cluster_class

    used_classes = {pool.text("class") for pool in topology.list_worker_pools(cluster)}
    for (worker_class, _), reference in class_template_refs(cluster_class).items():
        if worker_class and worker_class not in used_classes:  # a template without a worker class is always used
            continue
        if template := topology.find_referenced_object(tree, applier, reference):
            yield template
