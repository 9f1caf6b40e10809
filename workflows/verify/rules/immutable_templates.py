"""Detect edits to immutable Cluster API templates, by comparing the manifests with an earlier commit."""

from collections.abc import Iterator

from guards.kube.access import TALOS_CONFIG_TEMPLATE
from guards.kube.capi.control_planes.registry import ADAPTERS
from workflows.verify.edits.kubeadm import describe_reordering, find_changed_arguments
from workflows.verify.edits.stored import KUBEADM_CONFIG_PATHS, comparable_spec
from workflows.verify.edits.values import FieldPath, find_differences, format_field_path, normalize_duration, value_at
from workflows.verify.findings import VerifyFinding, make_error, make_warning
from workflows.verify.objects import Object
from workflows.verify.rules.changes import git_diff_command, pair_with_base_objects
from workflows.verify.tree import Tree

IMMUTABLE_TEMPLATE_KINDS = {
    *(adapter.template for adapter in ADAPTERS),
    *(adapter.bootstrap_template for adapter in ADAPTERS if adapter.immutable_bootstrap),
}
TEMPLATE_METADATA_PATH = "spec.template.metadata"
"""The field path that may change in any Cluster API template.

Cluster API's provider contract makes only `spec.template.spec` immutable.
"""
METAL3_DATA_TEMPLATE = "Metal3DataTemplate"
"""The Metal3 template for a machine's data. Its webhook rejects changes to metaData and networkData."""
MUTABLE_FIELDS = {
    "Metal3MachineTemplate": ("spec.nodeReuse", "spec.template.spec.automatedCleaningMode"),
    METAL3_DATA_TEMPLATE: ("spec.clusterName", "spec.templateReference"),
}
"""The fields of an infrastructure template that may be edited without creating a new template, by kind.

Metadata may always be edited. Metal3 applies edits of `automatedCleaningMode` and `nodeReuse` (which allows a rollout
without a spare machine) to existing machines.
"""


def check_template_edits(tree: Tree, before: Tree, since: str) -> Iterator[VerifyFinding]:
    """Yield an error for each immutable Cluster API template that was edited since the commit `since`.

    The provider's webhook rejects such a change; without a webhook, old and new machines would differ silently. A new
    name replaces machines, so it is advised only if the content is known to differ.

    An edit is *forbidden* if it is outside the template's mutable fields. It is an error if the values certainly
    differ, such as two image URLs. If they may only be written differently, such as `60s` and `1m`, it is a warning.
    """
    for (_new_applier, template), (_old_applier, old) in pair_with_base_objects(tree, before):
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
    if any(item.is_kind(kind) for kind in IMMUTABLE_TEMPLATE_KINDS):
        return True
    return item.is_machine_template or item.kind == METAL3_DATA_TEMPLATE


def find_forbidden_edits(template: Object, old: Object) -> list[FieldPath]:
    """Return the changed fields of a template that must not change."""
    if not is_immutable(template):
        return []
    mutable_prefixes = (TEMPLATE_METADATA_PATH, *MUTABLE_FIELDS.get(template.kind, ()))
    return [
        path for path in find_template_edits(template, old) if not format_field_path(path).startswith(mutable_prefixes)
    ]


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
