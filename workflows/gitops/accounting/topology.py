"""Decide which edits `plan` understands in a ClusterClass, and in a Cluster that is based on one.

Cluster API generates the pools of such a Cluster from `spec.topology` and the class, so they have no manifests to
compare. `plan` predicts the effect of a new version, size or worker template.

`diff_topology` lists the changed fields of one object. `KNOWN_CLUSTER_FIELDS` and `KNOWN_CLASS_FIELDS` say which of
them are harmless or reported elsewhere, as patches and variables are by `find_class_doubts`.

`plan` does not evaluate a class's patches and variables. It collects such fields as named inputs at both commits, and
reports the first that differs. For example, a new variable of the pool `gpu` gives the doubt "pool gpu has changed,
and plan does not evaluate that".
"""

import re
from collections.abc import Iterator
from typing import Any

from guards.kube.access import CLUSTER
from guards.shared.located import YamlNode
from guards.shared.naming import AUTOSCALER_PREFIX
from workflows.gitops.accounting import fields
from workflows.gitops.accounting.fields import plain_value_at
from workflows.gitops.accounting.model import Doubt
from workflows.gitops.appliers.model import Applier
from workflows.gitops.clusters import topology
from workflows.gitops.clusters.comparison import pair_with_base_objects
from workflows.gitops.clusters.pairs import cluster_key_of
from workflows.gitops.clusters.references import class_inline_templates, class_template_refs
from workflows.gitops.edits.values import FieldPath
from workflows.gitops.objects import Object
from workflows.gitops.rules.parallel import TopologyCluster
from workflows.gitops.tree import Tree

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

_Inputs = dict[str, Any]
"""Unevaluated fields, by the name that a message gives them. The values are only compared, so their shapes vary."""

_UPGRADE_DELAY_ANNOTATIONS = (
    "topology.cluster.x-k8s.io/defer-upgrade",
    "topology.cluster.x-k8s.io/hold-upgrade-sequence",
)
"""The annotations that hold back the upgrade of a pool in `spec.topology`. Removing one starts that upgrade."""
_POOL_INPUT_PREFIX = "pool "  # starts the name of an input that belongs to one worker pool, as in "pool gpu"
_SIZE_OR_METADATA_VARIABLE = re.compile(r"builtin\.[\w.]*\b(replicas|metadata)")
"""Matches a variable such as `builtin.controlPlane.replicas` in a patch of a ClusterClass."""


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


def diff_topology(new: Object, old: Object) -> dict[FieldPath, tuple[object, object]]:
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


def find_class_doubts(after: Tree, before: Tree) -> Iterator[tuple[Doubt, list[Object]]]:
    """Yield a doubt for each Cluster with an input that may start a rollout, and the objects that have its inputs."""
    for pair in pair_with_base_objects(after, before):
        applier, cluster = pair.after
        old_applier, old_cluster = pair.before
        if not cluster.is_kind(CLUSTER):
            continue

        new_inputs = _rollout_inputs(TopologyCluster(after, applier, cluster))
        old_inputs = _rollout_inputs(TopologyCluster(before, old_applier, old_cluster))
        changed_inputs = [key for key in new_inputs | old_inputs if _has_input_changed(key, new_inputs, old_inputs)]
        if changed_inputs:
            doubt = Doubt(
                subject_name=str(cluster),
                location=cluster.place("spec"),
                message=f"{changed_inputs[0]} has changed, and plan does not evaluate that",
                changed_files=frozenset(),  # the caller finds them from the objects
                cluster_key=cluster_key_of(after, pair.after),
                is_always_reported=True,
            )
            yield doubt, [cluster, *find_class_objects(after, applier, cluster)]


def _has_input_changed(key: str, new_inputs: _Inputs, old_inputs: _Inputs) -> bool:
    """Return whether an input has changed. A pool that is added or removed does not count as a changed input."""
    is_in_both = key in new_inputs and key in old_inputs
    if key.startswith(_POOL_INPUT_PREFIX) and not is_in_both:
        return False
    return bool(new_inputs.get(key) != old_inputs.get(key))


def _rollout_inputs(revision: TopologyCluster) -> _Inputs:
    """Return the Cluster's fields whose change can start a rollout, but whose effect `plan` cannot predict.

    `revision` is the Cluster at one commit, with the tree in which to look up its class.
    """
    root = revision.cluster.root
    inputs = {"spec.controlPlaneRef": [root.text("spec", "controlPlaneRef", key) for key in ("kind", "name")]}
    if topology_spec := root.at(*topology.TOPOLOGY_PATH):
        inputs |= _topology_inputs(revision, topology_spec)
    return inputs


def _topology_inputs(revision: TopologyCluster, topology_spec: YamlNode) -> _Inputs:
    """Return the unevaluated parts of `spec.topology` and of its class, by the name that a message gives them."""
    cluster_class = topology.find_cluster_class(revision.tree, revision.applier, revision.cluster)
    control_plane_inputs = [plain_value_at(topology_spec, "controlPlane", key) for key in ("variables", "rollout")]
    inputs: _Inputs = {
        "topology.variables": plain_value_at(topology_spec, "variables"),
        "topology.controlPlane": control_plane_inputs,
    }

    # `find_replaced_pools` predicts an upgrade only if it can reconstruct the control plane from the class.
    if not any(topology.derive_control_plane(revision.tree, revision.applier, revision.cluster)):
        inputs["topology.version"] = topology_spec.text("version")

    inputs |= _worker_pool_inputs(topology_spec, is_class_in_tree=cluster_class is not None)
    if cluster_class is None:
        # v1beta2 has `classRef`, and v1beta1 has `class`.
        inputs["its ClusterClass"] = topology_spec.text("classRef", "name") or topology_spec.text("class")
    else:
        inputs |= _class_inputs(revision, topology_spec, cluster_class)
    return inputs


def _worker_pool_inputs(topology_spec: YamlNode, *, is_class_in_tree: bool) -> _Inputs:
    """Return one input for each worker pool in `spec.topology`, with its unevaluated fields."""
    inputs: _Inputs = {}
    for field in ("machineDeployments", "machinePools"):
        keys = ["variables", "version"]
        # A MachineDeployment's change of class is predicted elsewhere, provided that the ClusterClass is in the tree.
        if field == "machinePools" or not is_class_in_tree:
            keys.append("class")
        for pool in topology_spec.items("workers", field):
            annotations = pool.entries("metadata", "annotations")
            upgrade_delays = annotations.keys() & _UPGRADE_DELAY_ANNOTATIONS
            values = [plain_value_at(pool, key) for key in keys]
            inputs[_POOL_INPUT_PREFIX + pool.text("name")] = [upgrade_delays, *values]
    return inputs


def _class_inputs(revision: TopologyCluster, topology_spec: YamlNode, cluster_class: Object) -> _Inputs:
    """Return the unevaluated parts of the ClusterClass, such as its patches and variables."""
    paths = ("patches",), ("variables",), ("workers", "machinePools")
    unevaluated = [plain_value_at(cluster_class.root, "spec", *path) for path in paths]
    inputs: _Inputs = {"its ClusterClass": unevaluated}

    # A patch can copy a size or a label into a template, so that a harmless edit of the Cluster starts a rollout.
    if _SIZE_OR_METADATA_VARIABLE.search(repr(unevaluated)):
        inputs["a size or a label that its ClusterClass uses"] = [
            plain_value_at(revision.cluster.root, "metadata"),
            topology_spec.to_python(),
        ]

    inputs["an inline template of its class"] = class_inline_templates(cluster_class)
    return inputs | _control_plane_template_inputs(revision, cluster_class)


def _control_plane_template_inputs(revision: TopologyCluster, cluster_class: Object) -> _Inputs:
    """Return the spec of each of the control plane's templates, or only its name if it is not in the tree."""
    inputs: _Inputs = {}
    for (worker_class, role), reference in class_template_refs(cluster_class).items():
        is_for_control_plane = not worker_class and role != "infrastructure"
        if is_for_control_plane:
            template = topology.find_referenced_object(revision.tree, revision.applier, reference)
            content = plain_value_at(template.root, "spec") if template else reference.name
            inputs[f"the {role} template of its class"] = content
    return inputs
