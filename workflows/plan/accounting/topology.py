"""Decide which edits `plan` understands in a ClusterClass, and in a Cluster that is based on one.

Cluster API generates the pools of such a Cluster from `spec.topology` and the class, so they have no manifests to
compare. `plan` predicts the effect of a new version, size or worker template. It does not evaluate the class's patches
and variables. Those fields are collected as named inputs at both commits, and an input that differs becomes a `Doubt`.
"""

import re
from collections.abc import Iterator
from typing import Any

from guards.kube.access import CLUSTER
from workflows.plan.accounting import fields
from workflows.plan.accounting.fields import plain_at
from workflows.plan.accounting.model import Doubt
from workflows.plan.changes import cluster_key_of
from workflows.verify.appliers.model import Applier
from workflows.verify.edits.values import FieldPath
from workflows.verify.objects import AUTOSCALER_PREFIX, Object
from workflows.verify.rules import topology
from workflows.verify.rules.changes import pair_with_earlier
from workflows.verify.rules.class_changes import TopologyCluster
from workflows.verify.rules.references import class_inline_templates, class_template_refs
from workflows.verify.tree import Tree
from workflows.yamls.located import YamlNode

_UPGRADE_DELAY_ANNOTATIONS = (
    "topology.cluster.x-k8s.io/defer-upgrade",
    "topology.cluster.x-k8s.io/hold-upgrade-sequence",
)
"""The annotations that hold back the upgrade of a pool in a Cluster's `spec.topology`.

Removing one starts that upgrade.
"""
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
_POOL_FIELDS = (*_IN_PLACE_FIELDS, "replicas", "variables", "version", "class", "failureDomain", "rollout.after")
_REFERENCE_FIELDS = ("ref", "templateRef", "template")

KNOWN_CLUSTER_FIELDS = (
    *(f"spec.{name}" for name in ("paused", "availabilityGates", "controlPlaneRef")),
    *(f"spec.infrastructureRef.{name}" for name in ("apiVersion", "apiGroup", "namespace")),
    *(f"spec.topology.{name}" for name in ("version", "variables", "class", "classRef", "classNamespace")),
    *(f"spec.topology.controlPlane.{name}" for name in (*_IN_PLACE_FIELDS, "replicas", "variables", "rollout")),
    *(f"spec.topology.workers.machineDeployments.*.{name}" for name in _POOL_FIELDS),
    "spec.topology.workers.machinePools.*.replicas",
)
"""The fields of a Cluster whose change replaces no machine, or is reported by another part of `plan`."""
KNOWN_CLASS_FIELDS = (
    *(f"spec.{name}" for name in ("patches", "variables", "availabilityGates")),
    *(f"spec.controlPlane.{name}" for name in (*_IN_PLACE_FIELDS, *_REFERENCE_FIELDS, "machineInfrastructure")),
    *(
        f"spec.workers.machineDeployments.*.{name}"
        for name in (*_IN_PLACE_FIELDS, "template", "bootstrap", "infrastructure", "failureDomain")
    ),
)
"""The fields of a ClusterClass whose change replaces no machine, or is reported by another part of `plan`."""


def diff_topology(item: Object, old: Object) -> dict[FieldPath, tuple[Any, Any]]:
    """Return the new and old value of each changed field of a Cluster or a ClusterClass.

    Pools are matched by name, so reordering them is no change. Pools that only one version has are left out.
    """
    workers = (*topology.TOPOLOGY_PATH, "workers") if item.is_a(CLUSTER) else ("spec", "workers")
    root, old_root = item.root, old.root
    for field in ("machineDeployments", "machinePools"):
        path = (*workers, field)
        root = _replace_at(root, path, _shared_pools(item, old, path))
        old_root = _replace_at(old_root, path, _shared_pools(old, item, path))

    changed_leaves = {}
    for leaf, values in fields.significant_edits(Object(root), Object(old_root)).items():
        if any(value not in (None, {}) for value in values):  # an empty mapping is the same as none
            changed_leaves[leaf] = values
    return changed_leaves


def _shared_pools(item: Object, other: Object, path: tuple[str, ...]) -> dict[str, YamlNode]:
    """Return the pools of `item` that `other` has too, by name."""
    names = {_pool_name(pool) for pool in other.root.items(*path)}
    return {_pool_name(pool): pool for pool in item.root.items(*path) if _pool_name(pool) in names}


def _pool_name(pool: YamlNode) -> str:
    return pool.text("name") or pool.text("class")  # in a ClusterClass, it has only the latter


def _replace_at(node: YamlNode, path: tuple[str, ...], content: dict[str, YamlNode]) -> YamlNode:
    """Return a copy of the node that has `content` at the path."""
    if not path:
        return YamlNode(content, node.place)
    child = node.at(path[0]) or YamlNode({}, node.place)
    return YamlNode(node.entries() | {path[0]: _replace_at(child, path[1:], content)}, node.place)


def is_sized_outside_git(old: Object, path: FieldPath) -> bool:
    """Return whether a pool without `replicas` had the size that an autoscaler or a person gave it."""
    return "topology" in path or old.annotation(f"{AUTOSCALER_PREFIX}-max-size") is not None


def find_class_objects(tree: Tree, applier: Applier, cluster: Object) -> Iterator[Object]:
    """Yield the Cluster's ClusterClass, and those of its templates that the Cluster's pools use."""
    cluster_class = topology.find_cluster_class(tree, applier, cluster)
    if cluster_class is None:
        return
    yield cluster_class

    used_classes = {pool.text("class") for pool in topology.list_worker_pools(cluster)}
    for (pool_class, _), reference in class_template_refs(cluster_class).items():
        if pool_class and pool_class not in used_classes:  # a template without a pool class is always used
            continue
        if template := topology.find_target(tree, applier, reference):
            yield template


def find_class_doubts(after: Tree, before: Tree) -> Iterator[tuple[Doubt, list[Object]]]:
    """Yield a doubt for each Cluster with an input that may start a rollout, and the objects that have its inputs."""
    for pair in pair_with_earlier(after, before):
        applier, item = pair.after
        if not item.is_a(CLUSTER):
            continue

        new_inputs = _rollout_inputs(TopologyCluster(after, *pair.after))
        old_inputs = _rollout_inputs(TopologyCluster(before, *pair.before))
        changed = [key for key in new_inputs | old_inputs if _has_input_changed(key, new_inputs, old_inputs)]
        if changed:
            text = f"{changed[0]} has changed, and plan does not evaluate that"
            cluster = cluster_key_of(after, pair.after)
            doubt = Doubt(
                name=str(item),
                location=item.place("spec"),
                text=text,
                files=frozenset(),
                cluster=cluster,
                is_always_reported=True,
            )
            yield doubt, [item, *find_class_objects(after, applier, item)]


def _has_input_changed(key: str, new_inputs: dict[str, Any], old_inputs: dict[str, Any]) -> bool:
    """Return whether an input has changed. A pool that is added or removed does not count as a changed input."""
    if key.startswith("pool ") and not (key in new_inputs and key in old_inputs):
        return False
    return bool(new_inputs.get(key) != old_inputs.get(key))


def _rollout_inputs(revision: TopologyCluster) -> dict[str, Any]:
    """Return the Cluster's fields whose change can start a rollout, but whose effect `plan` cannot predict."""
    root = revision.cluster.root
    inputs = {"spec.controlPlaneRef": [root.text("spec", "controlPlaneRef", key) for key in ("kind", "name")]}
    if spec := root.at(*topology.TOPOLOGY_PATH):
        inputs |= _topology_inputs(revision, spec)
    return inputs


def _topology_inputs(revision: TopologyCluster, spec: YamlNode) -> dict[str, Any]:
    """Return the unevaluated parts of `spec.topology` and of its class, by the name that a message gives them."""
    cluster_class = topology.find_cluster_class(revision.tree, revision.applier, revision.cluster)
    inputs = {"topology.variables": plain_at(spec, "variables")}
    inputs["topology.controlPlane"] = [plain_at(spec, "controlPlane", key) for key in ("variables", "rollout")]

    # `find_replaced_pools` predicts an upgrade only if it can reconstruct the control plane from the class.
    if not any(topology.derive_control_plane(revision.tree, revision.applier, revision.cluster)):
        inputs["topology.version"] = spec.text("version")
    for field in ("machineDeployments", "machinePools"):
        keys = ["variables", "version"]
        # A MachineDeployment's change of class is predicted elsewhere, provided that the ClusterClass is in the tree.
        if field == "machinePools" or cluster_class is None:
            keys.append("class")
        for pool in spec.items("workers", field):
            upgrade_delays = pool.entries("metadata", "annotations").keys() & _UPGRADE_DELAY_ANNOTATIONS
            inputs[f"pool {pool.text('name')}"] = [upgrade_delays, *(plain_at(pool, key) for key in keys)]
    if cluster_class is None:
        return inputs | {"its ClusterClass": spec.text("classRef", "name") or spec.text("class")}
    return inputs | _class_inputs(revision, spec, cluster_class)


def _class_inputs(revision: TopologyCluster, spec: YamlNode, cluster_class: Object) -> dict[str, Any]:
    """Return the unevaluated parts of the ClusterClass, such as its patches and variables."""
    paths = ("patches",), ("variables",), ("workers", "machinePools")
    unevaluated = [plain_at(cluster_class.root, "spec", *path) for path in paths]
    inputs: dict[str, Any] = {"its ClusterClass": unevaluated}

    # A patch can copy these into a template, so that a harmless edit of the Cluster starts a rollout.
    if re.search(r"builtin\.[\w.]*\b(replicas|metadata)", repr(unevaluated)):
        inputs["a size or a label that its ClusterClass uses"] = [
            plain_at(revision.cluster.root, "metadata"),
            spec.to_python(),
        ]

    inputs["an inline template of its class"] = class_inline_templates(cluster_class)
    for (pool_class, part), reference in class_template_refs(cluster_class).items():
        if not pool_class and part != "infrastructure":
            template = topology.find_target(revision.tree, revision.applier, reference)
            content = plain_at(template.root, "spec") if template else reference.name
            inputs[f"the {part} template of its class"] = content
    return inputs
