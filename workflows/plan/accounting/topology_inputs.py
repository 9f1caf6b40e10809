"""Find changes that may roll out a ClusterClass-based Cluster, but whose effect `plan` cannot predict.

`plan` does not evaluate a class's patches and variables. It collects such fields as named inputs at both commits, and
reports the first that differs. For example, a new variable of the pool `gpu` gives the doubt "pool gpu has changed,
and plan does not evaluate that".
"""

import re
from collections.abc import Iterator
from typing import Any

from guards.kube.access import CLUSTER
from workflows.plan.accounting.fields import plain_value_at
from workflows.plan.accounting.model import Doubt
from workflows.plan.accounting.topology import find_class_objects
from workflows.plan.changes import cluster_key_of
from workflows.verify.objects import Object
from workflows.verify.rules import topology, topology_pools
from workflows.verify.rules.changes import pair_with_base_objects
from workflows.verify.rules.class_changes import TopologyCluster
from workflows.verify.rules.references import class_inline_templates, class_template_refs
from workflows.verify.tree import Tree
from workflows.yamls.located import YamlNode

_Inputs = dict[str, Any]
"""Unevaluated fields, by the name that a message gives them. The values are only compared, so their shapes vary."""

_UPGRADE_DELAY_ANNOTATIONS = (
    "topology.cluster.x-k8s.io/defer-upgrade",
    "topology.cluster.x-k8s.io/hold-upgrade-sequence",
)
"""The annotations that hold back the upgrade of a pool in a Cluster's `spec.topology`.

Removing one starts that upgrade.
"""
_POOL_INPUT_PREFIX = "pool "
"""Starts the name of an input that belongs to one worker pool, as in "pool gpu"."""
_SIZE_OR_METADATA_VARIABLE = re.compile(r"builtin\.[\w.]*\b(replicas|metadata)")
"""Matches a variable such as `builtin.controlPlane.replicas` in a patch of a ClusterClass."""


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
            message = f"{changed_inputs[0]} has changed, and plan does not evaluate that"
            cluster_key = cluster_key_of(after, pair.after)
            doubt = Doubt(
                subject_name=str(cluster),
                location=cluster.place("spec"),
                message=message,
                changed_files=frozenset(),  # the caller finds them from the objects
                cluster_key=cluster_key,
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
    inputs = {"topology.variables": plain_value_at(topology_spec, "variables")}
    inputs["topology.controlPlane"] = [
        plain_value_at(topology_spec, "controlPlane", key) for key in ("variables", "rollout")
    ]

    # `find_replaced_pools` predicts an upgrade only if it can reconstruct the control plane from the class.
    if not any(topology_pools.derive_control_plane(revision.tree, revision.applier, revision.cluster)):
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
