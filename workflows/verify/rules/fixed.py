"""Detect changes to immutable fields, which the API server rejects, so that the commit is never applied.

A MachineDeployment selector that no longer matches its machines is reported too, although the API server accepts it.
Templates, which are immutable as a whole, have a separate rule.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from guards.kube.access import CLUSTER, MACHINE_DEPLOYMENT, MACHINE_HEALTH_CHECK, Kind
from guards.kube.capi.control_planes.registry import ADAPTERS
from guards.shared.naming import CLUSTER_LABEL
from workflows.verify.findings import VerifyFinding, make_error
from workflows.verify.objects import CLUSTER_CLASS, Object
from workflows.verify.rules.changes import git_diff_command, pair_with_base_objects
from workflows.verify.rules.references import class_template_refs
from workflows.verify.tree import Tree
from workflows.yamls.located import SourceLocation


@dataclass(frozen=True, slots=True)
class ImmutableField:
    """A field that cannot be changed once its object exists."""

    kind: Kind
    field_path: tuple[str, ...]
    api_version: str = ""
    """The API version of `kind` in which the field is immutable. Empty if it is immutable in all versions."""
    only_removal_is_rejected: bool = False
    """Whether the field's value may change, so that only its removal is rejected."""


IMMUTABLE_FIELDS = (
    ImmutableField(MACHINE_DEPLOYMENT, ("spec", "clusterName")),
    ImmutableField(MACHINE_HEALTH_CHECK, ("spec", "clusterName")),
    ImmutableField(CLUSTER, ("spec", "controlPlaneRef"), only_removal_is_rejected=True),
    ImmutableField(CLUSTER, ("spec", "infrastructureRef"), only_removal_is_rejected=True),
    ImmutableField(CLUSTER, ("spec", "topology"), only_removal_is_rejected=True),
    *(ImmutableField(adapter.kind, field, adapter.version) for adapter in ADAPTERS for field in adapter.immutable),
)
"""The fields that Cluster API's webhooks treat as immutable.

Source: Cluster API 1.10 and 1.14 (internal/webhooks, core/webhooks/admission).
"""
ALLOW_TOPOLOGY_ANNOTATION = "unsafe.topology.cluster.x-k8s.io/disable-update-class-name-check"
"""The annotation that allows adding a topology to an existing Cluster."""
DEPLOYMENT_LABEL = "cluster.x-k8s.io/deployment-name"
SELECTOR_PATH = ("spec", "selector", "matchLabels")
MACHINE_LABELS_PATH = ("spec", "template", "metadata", "labels")


def check_immutable_fields(tree: Tree, before: Tree, since: str) -> Iterator[VerifyFinding]:
    """Yield an error for each immutable field that has changed since the commit `since`."""
    for (_new_applier, new), (_old_applier, old) in pair_with_base_objects(tree, before):
        violations = (
            *_rejected_edits(new, old, since),
            *_added_topology(new, old, since),
            *_changed_template_kinds(new, old, since),
            *_orphaning_selectors(new, old),
        )
        for place, text in violations:
            yield make_error("immutable", new, place, text, next=git_diff_command(since, place))


def _rejected_edits(new: Object, old: Object, since: str) -> Iterator[tuple[SourceLocation, str]]:
    """Yield a location and message for each edit of an immutable field."""
    for field in IMMUTABLE_FIELDS:
        if not new.is_kind(field.kind):
            continue
        if field.api_version and field.api_version != new.version:
            continue
        old_node = old.root.at(*field.field_path)
        if old_node is None:
            continue

        node = new.root.at(*field.field_path)
        name = ".".join(field.field_path)
        place = new.place(*field.field_path)
        if field.only_removal_is_rejected and node is None:
            yield place, f"{name} has been removed since {since}, must stay: the API server refuses that"
        elif not field.only_removal_is_rejected and node and node.value != old_node.value:
            yield place, f"{name} differs from {since}, must not: the API server refuses that; give it a new name"


def _added_topology(new: Object, old: Object, since: str) -> Iterator[tuple[SourceLocation, str]]:
    """Yield a location and message if an existing Cluster gets a topology without the annotation that allows it."""
    topology = new.root.at("spec", "topology")
    was_classless_cluster = new.is_kind(CLUSTER) and not old.root.at("spec", "topology")
    if topology and was_classless_cluster and not new.annotation_node(ALLOW_TOPOLOGY_ANNOTATION):
        text = f"spec.topology is new since {since}, must not be: the API server refuses it for a Cluster that exists"
        yield topology.place, text


def _changed_template_kinds(new: Object, old: Object, since: str) -> Iterator[tuple[SourceLocation, str]]:
    """Yield a location and message for each ClusterClass template reference whose kind changed.

    Cluster API allows that only for bootstrap templates (ClusterClassesAreCompatible).
    """
    if not new.is_kind(CLUSTER_CLASS):
        return

    old_references = class_template_refs(old)
    for (pool_class, role), reference in class_template_refs(new).items():
        old_reference = old_references.get((pool_class, role))
        if old_reference is None or role == "bootstrap":
            continue
        if (old_reference.group, old_reference.kind) != (reference.group, reference.kind):
            text = (
                f"refers to a {reference.kind}, to a {old_reference.kind} at {since}, must not: "
                "the API server refuses that; make another ClusterClass"
            )
            yield reference.place, text


def _orphaning_selectors(new: Object, old: Object) -> Iterator[tuple[SourceLocation, str]]:
    """Yield a location and message for each new MachineDeployment selector label that its existing machines lack.

    No webhook rejects such a change, but the machines keep their old labels.
    """
    if not new.is_kind(MACHINE_DEPLOYMENT):
        return

    machine_labels = {CLUSTER_LABEL: old.root.text("spec", "clusterName"), DEPLOYMENT_LABEL: old.name}
    for source in (old.root.entries(*MACHINE_LABELS_PATH), old.root.entries(*SELECTOR_PATH)):
        machine_labels |= {key: str(node.value) for key, node in source.items()}

    for key, node in new.root.entries(*SELECTOR_PATH).items():
        if machine_labels.get(key) != str(node.value):
            text = (
                f"spec.selector asks for {key}, which its machines do not have, must not: "
                "Cluster API would count none of them, and make as many new ones"
            )
            yield node.place, text
