"""Decide what a change of an applier, or of its files, can do beyond the objects that were rendered.

Comparing its rendered objects at both commits can miss a change in two ways:

- It may apply objects that `plan` has never seen, as after a version bump of a remote chart. The result is a `Doubt`.
- Its objects are known, but a field that `plan` does not evaluate may alter them. The result is a `BlindSpot`.

In `assess_applier`, the first case that applies decides:

1. Nothing has changed, or only a timing field such as `spec.interval`: there is nothing to report.
2. A part of the applier is not rendered, and the change can reach that part: a doubt.
3. An Application that applies hosts is removed, which may delete them: a doubt.
4. A field that rendering ignores has changed: a doubt if it selects the source or the applier has a chart, and
   otherwise a blind spot.

An `ApplierChange` has three sets of files. The applier reads the `changed_files`, and `changed_manifests` are the plain
manifests among them. The `changed_upstream_files` define the applier itself, or its variables.
"""

import os

from workflows.plan.accounting.applier_fields import (
    RENDERED_FIELDS,
    SOURCE_SELECTING_FIELDS,
    TIMING_FIELDS,
)
from workflows.plan.accounting.fields import is_path_under, plain_value_at, significant_edits
from workflows.plan.accounting.file_index import has_chart
from workflows.plan.accounting.kustomize_features import may_copy_values
from workflows.plan.accounting.model import BlindSpot, Doubt, GitRange
from workflows.plan.accounting.readers import ApplierChange
from workflows.plan.accounting.unrendered import unrendered_reason
from workflows.verify.appliers.model import Applier
from workflows.verify.edits.values import FieldPath, format_field_path
from workflows.verify.rules.pruned import has_machines
from workflows.verify.tree import Tree

_CHART_METADATA_FILES = ("Chart.yaml", "Chart.lock", "requirements.yaml", "requirements.lock")
_MAX_SHOWN_KEYS = 4
"""How much of a field's path a message shows, as in `spec.source.helm.parameters`."""


def assess_applier(git_range: GitRange, change: ApplierChange) -> Doubt | BlindSpot | None:
    """Return what is uncertain about a changed applier, or None if its rendered objects show the whole change.

    The result is a `Doubt` if it may apply unknown objects, and a `BlindSpot` if only its known objects may differ.
    """
    edited_fields = _edited_fields(change)
    is_applier_changed = bool(edited_fields) or _is_added_or_removed(change)
    if not (change.changed_files or is_applier_changed):
        return None

    applier_name = change.applier.display_name
    files = change.changed_files | change.changed_upstream_files
    concerns_machines = is_applier_changed and any(applies_machines(applier) for _, applier in change.applier_versions)

    incomplete_reason = _why_comparison_is_incomplete(git_range, change)
    if incomplete_reason and (is_applier_changed or _reaches_unrendered_objects(change)):
        message = f"{_describe_change(change, edited_fields)}, and {incomplete_reason}"
        return Doubt(
            subject_name=applier_name,
            location=change.location,
            message=message,
            changed_files=files,
            is_always_reported=concerns_machines,
            unrendered_appliers=change.applier_versions,
        )

    if _is_removed_application(change) and any(manifest.is_host for manifest in change.applier.objects):
        message = "is removed, and deletes its hosts if it has Argo CD's finalizer in the cluster"
        return Doubt(
            subject_name=applier_name,
            location=change.location,
            message=message,
            changed_files=files,
            is_always_reported=True,
        )

    for path in edited_fields:
        if not is_path_under(path, RENDERED_FIELDS):
            return _assess_unevaluated_field(change, path, concerns_machines=concerns_machines)
    return None


def _assess_unevaluated_field(change: ApplierChange, path: FieldPath, *, concerns_machines: bool) -> Doubt | BlindSpot:
    """Return a doubt if the edited field can bring other objects, and otherwise a blind spot."""
    applier_name = change.applier.display_name
    message = f"{format_field_path(path[:_MAX_SHOWN_KEYS])} has changed, and plan does not evaluate that"
    if is_path_under(path, SOURCE_SELECTING_FIELDS) or has_chart(change.applier):
        return Doubt(
            subject_name=applier_name,
            location=change.location,
            message=message,
            changed_files=change.changed_upstream_files,
            is_always_reported=concerns_machines,
            unrendered_appliers=change.applier_versions,
        )
    return BlindSpot(
        subject_name=applier_name,
        location=change.location,
        message=message,
        changed_files=change.changed_upstream_files,
    )


def _is_added_or_removed(change: ApplierChange) -> bool:
    is_in_one_commit = len(change.applier_versions) == 1
    return change.has_own_manifest_changed and is_in_one_commit


def _why_comparison_is_incomplete(git_range: GitRange, change: ApplierChange) -> str:
    """Return why comparing the rendered objects may miss a change, or "" if it cannot."""
    for tree, applier in change.applier_versions:
        if incomplete_reason := unrendered_reason(tree, applier):
            return incomplete_reason
    return _why_chart_comparison_is_incomplete(git_range, change)


def _is_removed_application(change: ApplierChange) -> bool:
    manifest = change.applier.manifest
    return change.after is None and manifest is not None and manifest.kind == "Application"


def applies_machines(applier: Applier) -> bool:
    return any(has_machines(manifest) or manifest.is_host for manifest in applier.objects)


def _reaches_unrendered_objects(change: ApplierChange) -> bool:
    """Return whether the changed files can affect the part of the applier that was not rendered.

    A patch or a values file can. A plain manifest changes only its own objects, unless kustomize copies its values.
    """
    for tree, applier in change.applier_versions:
        if any(may_copy_values(tree, build) for build in applier.builds):
            return True
    are_all_plain_manifests = change.changed_files == change.changed_manifests
    return not are_all_plain_manifests


def _edited_fields(change: ApplierChange) -> list[FieldPath]:
    """Return the changed fields of the applier's own manifest, except those that only affect timing."""
    manifests = [applier.manifest for _, applier in change.applier_versions if applier.manifest]
    if not change.has_own_manifest_changed or len(manifests) < 2:
        return []
    return [path for path in significant_edits(*manifests) if not is_path_under(path, TIMING_FIELDS)]


def _describe_change(change: ApplierChange, edited_fields: list[FieldPath]) -> str:
    if edited_fields:
        path = edited_fields[0][:_MAX_SHOWN_KEYS]
        spec_field = path[:2]
        if "values" in spec_field:  # the keys below `spec.values` may be secret
            path = spec_field
        return f"{format_field_path(path)} has changed"
    if _is_added_or_removed(change):
        return "is new" if change.after else "is removed"

    patches_and_settings = change.changed_files - change.changed_manifests
    likely_causes = patches_and_settings or change.changed_files
    return f"{min(likely_causes)} has changed"


def _why_chart_comparison_is_incomplete(git_range: GitRange, change: ApplierChange) -> str:
    """Return why comparing the two renderings of a local chart may miss a change, or "" if it cannot."""
    chart_folders = set()
    for _, applier in change.applier_versions:
        chart_folders |= {build.folder for build in applier.builds if build.is_chart}
    if not chart_folders:
        return ""
    # The message starts with the changed file: "FILE has changed, and the chart has a symlink to it".
    if any(git_range.after.charts.find_chart_folder(link) in chart_folders for link in git_range.symlink_targets):
        return "the chart has a symlink to it"

    # Suppose that an earlier commit edited a machine template without raising the chart's version, so Flux ignored it.
    # If this range only raises the version, both renderings have the edit, and yet Flux applies it only now.
    may_have_pending_edits = _upgrades_only_on_new_version(change.applier) and applies_machines(change.applier)
    for path in sorted(change.changed_files):
        if os.path.basename(path) not in _CHART_METADATA_FILES:
            continue
        if _has_key_changed(git_range, path, "dependencies"):
            return "the dependencies of the chart are not fetched"
        if may_have_pending_edits and _has_key_changed(git_range, path, "version"):
            return "Flux then applies every change since the last version of the chart"
    return ""


def _upgrades_only_on_new_version(applier: Applier) -> bool:
    """Return whether this is a HelmRelease that ignores edits of its chart until the chart's version changes."""
    if applier.manifest is None or applier.manifest.kind != "HelmRelease":
        return False
    return applier.manifest.root.text("spec", "chart", "spec", "reconcileStrategy") != "Revision"


def _has_key_changed(git_range: GitRange, path: str, key: str) -> bool:
    def values_in(tree: Tree) -> list[object]:
        documents = tree.document_cache.read_documents(path) or ()
        return [plain_value_at(document, key) for document in documents if document.at(key)]

    return values_in(git_range.after) != values_in(git_range.before)
