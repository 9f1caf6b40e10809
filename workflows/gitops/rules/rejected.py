"""Detect the edits that the API server rejects, so that their commit is never applied.

A template is immutable as a whole, other kinds have immutable fields, and `edits.webhooks` knows the remaining rules.

Two edits are reported although the API server accepts them: a MachineDeployment selector that no longer matches its
machines, and a spec that its controller can never satisfy.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace

from guards.kube.access import CLUSTER, MACHINE_DEPLOYMENT, MACHINE_HEALTH_CHECK, TALOS_CONFIG_TEMPLATE, Kind
from guards.kube.capi.control_planes.registry import ADAPTERS, adapters_for_version
from guards.shared.located import SourceLocation
from guards.shared.naming import CLUSTER_LABEL
from workflows.gitops.appliers.model import Applier
from workflows.gitops.clusters.comparison import git_diff_command, pair_with_base_objects
from workflows.gitops.clusters.providers import find_providers, why_schema_is_unknown
from workflows.gitops.clusters.references import class_template_refs
from workflows.gitops.edits.kubeadm import describe_reordering, find_changed_arguments
from workflows.gitops.edits.stored import KUBEADM_CONFIG_PATHS, comparable_spec
from workflows.gitops.edits.values import FieldPath, find_differences, format_field_path, normalize_duration, value_at
from workflows.gitops.edits.violations import AdmissionViolation
from workflows.gitops.edits.webhooks import DEPLOYMENT_LABEL, find_admission_violations
from workflows.gitops.findings import VerifyFinding, make_error, make_warning
from workflows.gitops.objects import CLUSTER_CLASS, Object
from workflows.gitops.rules.spelling import check_moved_fields
from workflows.gitops.tree import Tree

_IMMUTABLE_TEMPLATE_KINDS = {
    *(adapter.template for adapter in ADAPTERS),
    *(adapter.bootstrap_template for adapter in ADAPTERS if adapter.immutable_bootstrap),
}
_TEMPLATE_METADATA_PATH = "spec.template.metadata"
"""The field path that may change in any Cluster API template.

Cluster API's provider contract makes only `spec.template.spec` immutable.
"""
_METAL3_DATA_TEMPLATE = "Metal3DataTemplate"
"""The Metal3 template for a machine's data. Its webhook rejects changes to metaData and networkData."""
_MUTABLE_FIELDS = {
    "Metal3MachineTemplate": ("spec.nodeReuse", "spec.template.spec.automatedCleaningMode"),
    _METAL3_DATA_TEMPLATE: ("spec.clusterName", "spec.templateReference"),
}
"""The fields of an infrastructure template that may be edited without creating a new template, by kind.

Metadata may always be edited. Metal3 applies edits of `automatedCleaningMode` and `nodeReuse` (which allows a rollout
without a spare machine) to existing machines.
"""

_ALLOW_TOPOLOGY_ANNOTATION = "unsafe.topology.cluster.x-k8s.io/disable-update-class-name-check"
"""The annotation that allows adding a topology to an existing Cluster."""
_SELECTOR_PATH = ("spec", "selector", "matchLabels")
_MACHINE_LABELS_PATH = ("spec", "template", "metadata", "labels")


def check_template_edits(tree: Tree, before: Tree, since: str) -> Iterator[VerifyFinding]:
    """Yield an error for each immutable Cluster API template that was edited since the commit `since`.

    The provider's webhook rejects such a change; without a webhook, old and new machines would differ silently. A new
    name replaces machines, so it is advised only if the content is known to differ.

    An edit is *forbidden* if it is outside the template's mutable fields. It is an error if the values certainly
    differ, such as two image URLs. If they may only be written differently, such as `60s` and `1m`, it is a warning.
    """
    for (_, template), (_, old) in pair_with_base_objects(tree, before):
        forbidden_paths = find_forbidden_edits(template, old)
        certain_paths = [path for path in forbidden_paths if _is_certain_difference(template, old, path)]
        if certain_paths:
            place = template.place(*certain_paths[0])
            text = _explain_rejection(template, old, certain_paths[0], since)
            yield make_error("immutable", template, place, text, next=git_diff_command(since, place))
        elif forbidden_paths:
            place = template.place(*forbidden_paths[0])
            text = (
                f"{format_field_path(forbidden_paths[0])} is written differently than at {since}: "
                "the object is immutable, so the API server rejects it unless its provider takes both for the same; "
                "try it with kubectl apply --dry-run=server"
            )
            yield make_warning("immutable", template, place, text, next=git_diff_command(since, place))


def _explain_rejection(template: Object, old: Object, path: FieldPath, since: str) -> str:
    """Return the message for a forbidden edit. Arguments that were only reordered need no new template."""
    if template.kind in KUBEADM_CONFIG_PATHS:
        path_in_spec = path[1:]
        changed_arguments = find_changed_arguments(comparable_spec(template, old), comparable_spec(old), path_in_spec)
        if not changed_arguments:
            return f"{describe_reordering(path, old.version)}, or the API server rejects the template"
    return (
        f"{format_field_path(path)} differs from {since}: "
        "an edit of a template is rejected, or reaches no existing machine; give it a new name"
    )


def is_immutable(item: Object) -> bool:
    if any(item.is_kind(kind) for kind in _IMMUTABLE_TEMPLATE_KINDS):
        return True
    return item.is_machine_template or item.kind == _METAL3_DATA_TEMPLATE


def find_forbidden_edits(template: Object, old: Object) -> list[FieldPath]:
    if not is_immutable(template):
        return []
    mutable_prefixes = (_TEMPLATE_METADATA_PATH, *_MUTABLE_FIELDS.get(template.kind, ()))
    edited_paths = find_template_edits(template, old)
    return [path for path in edited_paths if not format_field_path(path).startswith(mutable_prefixes)]


def find_template_edits(template: Object, old: Object) -> list[FieldPath]:
    """Return the paths at which the content of two templates differs, whatever their API versions."""
    return list(find_differences(comparable_spec(template, old), comparable_spec(old), ("spec",)))


def _is_certain_difference(template: Object, old: Object, path: FieldPath) -> bool:
    """Return whether two differently written values certainly differ for the provider's webhook too.

    The webhook compares Go values in one API version. To it, `60s` may equal `1m`, and `false` an absent field.
    """
    if template.kind in KUBEADM_CONFIG_PATHS:
        config_path = format_field_path(("spec", *KUBEADM_CONFIG_PATHS[template.kind]))
        if format_field_path(path).startswith(config_path):
            return True  # `comparable_spec` has already removed mere differences of spelling

    value = value_at(template.plain_data, *path)
    old_value = value_at(old.plain_data, *path)
    if isinstance(value, str) and isinstance(old_value, str):
        same_group = path[-1] == "apiVersion" and _api_group(value) == _api_group(old_value)
        if same_group or normalize_duration(value) == normalize_duration(old_value):
            return False

    if template.version != old.version:
        # Between API versions a field may move or change its shape, so only scalars of one type are comparable.
        return isinstance(value, str | int) and type(value) is type(old_value)
    if template.kind == TALOS_CONFIG_TEMPLATE.name:
        return True  # `comparable_spec` has normalized a Talos configuration too
    are_both_zero = _is_zero(value) and _is_zero(old_value)
    return not are_both_zero


def _api_group(api_version: str) -> str:
    return api_version.rpartition("/")[0]


def _is_zero(value: object) -> bool:
    """Return whether Go would read this as a zero value, such as `false`, `0s` or a mapping of such values."""
    if isinstance(value, dict):
        return all(_is_zero(child) for child in value.values())
    return not normalize_duration(value)


@dataclass(frozen=True, slots=True)
class ImmutableField:
    kind: Kind
    field_path: tuple[str, ...]
    only_removal_is_rejected: bool = False  # whether the field's value may change, so that only its removal is rejected


_IMMUTABLE_FIELDS = (
    ImmutableField(MACHINE_DEPLOYMENT, ("spec", "clusterName")),
    ImmutableField(MACHINE_HEALTH_CHECK, ("spec", "clusterName")),
    ImmutableField(CLUSTER, ("spec", "controlPlaneRef"), only_removal_is_rejected=True),
    ImmutableField(CLUSTER, ("spec", "infrastructureRef"), only_removal_is_rejected=True),
    ImmutableField(CLUSTER, ("spec", "topology"), only_removal_is_rejected=True),
)
"""The fields that the webhooks of Cluster API 1.10 and 1.14 (internal/webhooks, core/webhooks/admission) fix."""


def check_immutable_fields(tree: Tree, before: Tree, since: str) -> Iterator[VerifyFinding]:
    """Yield an error for each immutable field that has changed since the commit `since`."""
    for (applier, new), (_, old) in pair_with_base_objects(tree, before):
        yield from _check_provider_fields(tree, applier, new, old, since)
        violations = (
            *_rejected_edits(new, old, since),
            *_added_topology(new, old, since),
            *_changed_template_kinds(new, old, since),
            *_orphaning_selectors(new, old),
        )
        for place, text in violations:
            yield make_error("immutable", new, place, text, next=git_diff_command(since, place))


def _check_provider_fields(
    tree: Tree, applier: Applier, new: Object, old: Object, since: str
) -> Iterator[VerifyFinding]:
    """Yield a finding for each edit that a control plane's provider refuses. A warning if another one may run it."""
    for adapter in adapters_for_version(new.kind, new.version) if new.is_pool else ():
        for path in adapter.immutable:
            value, old_value = new.root.text(*path), old.root.text(*path)
            if not value or not old_value or value == old_value:
                continue
            providers = find_providers(tree, applier, new)
            place = new.place(*path)
            edit = f"{'.'.join(path)} differs from {since}"
            if providers == (adapter.provider,):
                text = f"{edit}, must not: the API server refuses that; give it a new name"
                yield make_error("immutable", new, place, text, next=git_diff_command(since, place))
            elif adapter.provider in providers:
                text = f"{edit}: the API server refuses that if the provider is {adapter.provider}"
                yield make_warning("immutable", new, place, text, next=git_diff_command(since, place))


def _rejected_edits(new: Object, old: Object, since: str) -> Iterator[tuple[SourceLocation, str]]:
    for field in _IMMUTABLE_FIELDS:
        if not new.is_kind(field.kind):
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
    if topology and was_classless_cluster and not new.annotation_node(_ALLOW_TOPOLOGY_ANNOTATION):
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
    for source in (old.root.entries(*_MACHINE_LABELS_PATH), old.root.entries(*_SELECTOR_PATH)):
        machine_labels |= {key: str(node.value) for key, node in source.items()}

    for key, node in new.root.entries(*_SELECTOR_PATH).items():
        if machine_labels.get(key) != str(node.value):
            text = (
                f"spec.selector asks for {key}, which its machines do not have, must not: "
                "Cluster API would count none of them, and make as many new ones"
            )
            yield node.place, text


def check_admission(tree: Tree, before: Tree, since: str) -> Iterator[VerifyFinding]:
    """Yield a finding for each reason why a CRD's schema or a webhook would reject a new or edited object."""
    earlier = {(id(applier), id(item)): old for (applier, item), (_, old) in pair_with_base_objects(tree, before)}
    for applier, item in tree.readable_objects:
        if not item.is_checked_kind:
            continue
        if any(check_moved_fields(item)):
            continue  # a separate rule reports a field of another API version

        old = earlier.get((id(applier), id(item)))
        if old and old.plain_data == item.plain_data:
            continue
        for violation in find_violations(tree, applier, item, old):
            yield report_admission_violation(item, violation)


def find_violations(tree: Tree, applier: Applier, item: Object, old: Object | None) -> Iterator[AdmissionViolation]:
    """Yield why the API server rejects the object. For a too new release of its provider, that is not known."""
    for violation in find_admission_violations(item, old, find_providers(tree, applier, item)):
        unknown = why_schema_is_unknown(tree, applier, item)
        if unknown and violation.rule == "malformed":
            yield replace(violation, message=f"{violation.message} ({unknown})", is_certain=False, rule="unread")
        else:
            yield violation


def check_endless_rollout(tree: Tree, before: Tree, since: str) -> Iterator[VerifyFinding]:
    """Yield an error for each new empty list in the configuration of a Talos control plane.

    The list is dropped when a machine's TalosConfig is stored. The provider then finds that the new machine differs
    from the control plane, and replaces it again, without end.
    """
    for (_, item), (_, old) in pair_with_base_objects(tree, before):
        if not item.control_plane_adapter or not item.control_plane_adapter.uses_talos:
            continue

        config_path = item.control_plane_adapter.config_path
        for path in (config_path, (*config_path, "imageFactory")):
            for key, node in item.root.entries(*path).items():
                if node.value == [] and value_at(old.plain_data, *path, key) != []:
                    text = "is an empty list: the provider would replace every machine again and again; leave it out"
                    yield make_error("talos-patch", item, node.place, f"{key} {text}")


def report_admission_violation(item: Object, violation: AdmissionViolation) -> VerifyFinding:
    place = item.place(*violation.field_path)
    if violation.is_certain:
        return make_error(violation.rule, item, place, f"{violation}: the API server rejects the object")
    return make_warning(violation.rule, item, place, f"{violation}: the API server may reject the object")
