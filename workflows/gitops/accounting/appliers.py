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

`find_manifest_doubts` starts from a changed manifest instead, so it also covers one from which nothing was rendered.
"""

import os
from collections.abc import Iterator
from dataclasses import replace

from workflows.gitops.accounting.fields import is_path_under, plain_value_at, significant_edits, walk_leaves
from workflows.gitops.accounting.kustomize_features import may_copy_values
from workflows.gitops.accounting.model import (
    BlindSpot,
    Doubt,
    GitRange,
    ObjectDiff,
    Paths,
    TreeApplier,
    doubt_from_diff,
)
from workflows.gitops.accounting.readers import ApplierChange, has_chart
from workflows.gitops.appliers.model import Applier, Engine
from workflows.gitops.edits.values import FieldPath, format_field_path
from workflows.gitops.kustomize.build import Build
from workflows.gitops.rules.pruned import has_machines
from workflows.gitops.tree import Tree

_CHART_METADATA_FILES = ("Chart.yaml", "Chart.lock", "requirements.yaml", "requirements.lock")
_MAX_SHOWN_KEYS = 4  # how much of a field's path a message shows, as in `spec.source.helm.parameters`

TIMING_FIELDS = (
    "spec.interval",
    "spec.retryInterval",
    "spec.timeout",
    "spec.dependsOn",
    "spec.wait",
    "spec.healthChecks",
    "spec.healthCheckExprs",
    "spec.maxHistory",
    "spec.test",
    "spec.info",
    "spec.chart.spec.interval",
    "spec.revisionHistoryLimit",
    "spec.syncPolicy.retry",
    "spec.install.remediation",
    "spec.upgrade.remediation",
    "metadata.finalizers",
)
"""The fields of an applier or a Flux source that decide when something is applied, but not what."""


def _source_fields(*names: str) -> list[str]:
    """Return the paths of these fields in an Application, which has either `source` or `sources`."""
    fields = []
    for name in names:
        fields += [f"spec.source.{name}", f"spec.sources.*.{name}"]
    return fields


_RENDERED_FIELDS = (
    "apiVersion",
    "spec.path",
    "spec.targetNamespace",
    "spec.namePrefix",
    "spec.nameSuffix",
    "spec.patches",
    "spec.patchesJson6902",
    "spec.patchesStrategicMerge",
    "spec.components",
    "spec.commonMetadata",
    "spec.postBuild",
    "spec.values",
    "spec.valuesFrom",
    "spec.releaseName",
    "spec.chart.spec.valuesFiles",
    "spec.chart.spec.chart",
    "spec.prune",
    "spec.deletionPolicy",
    *_source_fields("path", "directory.recurse", "directory.include", "directory.exclude"),
    *_source_fields("helm.valueFiles", "helm.values", "helm.valuesObject", "helm.parameters", "helm.releaseName"),
    *_source_fields("kustomize.patches", "kustomize.components", "kustomize.namespace", "kustomize.namePrefix"),
    *_source_fields(
        "kustomize.nameSuffix", "kustomize.commonLabels", "kustomize.commonAnnotations", "kustomize.replicas"
    ),
)
"""The fields whose effect shows in the rendered objects."""
_SOURCE_SELECTING_FIELDS = (
    "spec.sourceRef",
    "spec.chartRef",
    "spec.chart",
    "spec.sourceHydrator",
    *_source_fields("repoURL", "targetRevision", "ref"),
)
"""The fields that can point an applier at another repository, revision or chart, which `plan` does not fetch."""


def assess_applier(git_range: GitRange, change: ApplierChange) -> Doubt | BlindSpot | None:
    """Return what is uncertain about a changed applier, or None if its rendered objects show the whole change.

    The result is a `Doubt` if it may apply unknown objects, and a `BlindSpot` if only its known objects may differ.
    """
    edited_fields = _edited_fields(change)
    is_applier_changed = bool(edited_fields) or _is_added_or_removed(change)
    if not (change.changed_files or is_applier_changed):
        return None

    files = change.changed_files | change.changed_upstream_files
    # No setting may silence a doubt about an applier of machines that has itself changed.
    concerns_machines = is_applier_changed and any(applies_machines(applier) for _, applier in change.applier_versions)

    incomplete_reason = _why_comparison_is_incomplete(git_range, change)
    if incomplete_reason and (is_applier_changed or _reaches_unrendered_objects(change)):
        return Doubt(
            subject_name=change.applier.display_name,
            location=change.location,
            message=f"{_describe_change(change, edited_fields)}, and {incomplete_reason}",
            changed_files=files,
            is_always_reported=concerns_machines,
            unrendered_appliers=change.applier_versions,
        )

    if _is_removed_application(change) and any(manifest.is_host for manifest in change.applier.objects):
        return Doubt(
            subject_name=change.applier.display_name,
            location=change.location,
            message="is removed, and deletes its hosts if it has Argo CD's finalizer in the cluster",
            changed_files=files,
            is_always_reported=True,
        )

    for path in edited_fields:
        if not is_path_under(path, _RENDERED_FIELDS):
            return _assess_unevaluated_field(change, path, concerns_machines=concerns_machines)
    return None


def _assess_unevaluated_field(change: ApplierChange, path: FieldPath, *, concerns_machines: bool) -> Doubt | BlindSpot:
    """Return a doubt if the edited field can bring other objects, and otherwise a blind spot."""
    message = f"{format_field_path(path[:_MAX_SHOWN_KEYS])} has changed, and plan does not evaluate that"
    if is_path_under(path, _SOURCE_SELECTING_FIELDS) or has_chart(change.applier):
        return Doubt(
            subject_name=change.applier.display_name,
            location=change.location,
            message=message,
            changed_files=change.changed_upstream_files,
            is_always_reported=concerns_machines,
            unrendered_appliers=change.applier_versions,
        )
    return BlindSpot(
        subject_name=change.applier.display_name,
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


def find_manifest_doubts(
    git_range: GitRange, difference: ObjectDiff, rendered_appliers: list[TreeApplier]
) -> Iterator[Doubt]:
    """Yield a doubt about a changed Application, ApplicationSet or Flux object whose output is not fully known.

    `rendered_appliers` are the appliers that were rendered from that manifest. `assess_applier` examines their content.
    """
    is_application_set = difference.latest_object.kind == "ApplicationSet"
    if difference.blind_spot or not rendered_appliers:
        text = f"{difference.change_description}, and nothing in this tree shows what it applies"
    elif is_application_set and not _is_application_set_rendered(difference, rendered_appliers):
        text = f"{difference.change_description}, and not all that it generates is rendered"
    else:
        return

    concerns_machines = any(applies_machines(applier) for _, applier in rendered_appliers)
    appliers = rendered_appliers or _hypothetical_appliers(git_range, difference)
    yield replace(doubt_from_diff(difference, text), is_always_reported=concerns_machines, unrendered_appliers=appliers)


def _is_application_set_rendered(difference: ObjectDiff, rendered_appliers: list[TreeApplier]) -> bool:
    """Return whether the generated Applications were all rendered, and show the whole change of the ApplicationSet."""
    for _, applier in rendered_appliers:
        if _has_unresolved_parameter(applier) or applier.external_source_description:
            return False
    if not difference.is_edit:
        return True
    # Only these two fields show in the generated Applications.
    rendered_fields = ("spec.generators", "spec.template")
    return all(is_path_under(path, rendered_fields) for path in significant_edits(*difference.object_versions))


def _has_unresolved_parameter(applier: Applier) -> bool:
    """Return whether a generated Application still has a placeholder such as `{{name}}` in any field."""
    return applier.manifest is not None and "{{" in repr(applier.manifest.root.to_python())


def _hypothetical_appliers(git_range: GitRange, difference: ObjectDiff) -> list[TreeApplier]:
    """Return the appliers that a manifest would be if somebody applied it by hand."""
    appliers = []
    for manifest in difference.object_versions:
        namespace = manifest.root.text("spec", "targetNamespace") or manifest.namespace
        applier = Applier(
            display_name=str(manifest),
            gitops_engine=Engine.UNKNOWN,
            builds=[],
            manifest=manifest,
            default_namespace=namespace,
            is_deployed=False,
        )
        appliers.append((git_range.after, applier))
    return appliers


def unrendered_reason(tree: Tree, applier: Applier) -> str:
    """Return why the applier may apply other objects than those that were rendered. Empty if all were rendered."""
    for build in applier.builds:
        if build.is_rendered_by_plugin:
            return "a plugin makes its objects"
        if build.is_chart:
            reason = _why_chart_is_unrendered(tree, applier, build)
            if reason:
                return reason
        if build.is_partial or _generates_ksops_secrets(build):
            return "its build has a chart, a generator or a remote part that is not rendered"
    if applier.external_source_description:
        return f"not all its sources are rendered ({applier.external_source_description})"
    return ""


def _why_chart_is_unrendered(tree: Tree, applier: Applier, build: Build) -> str:
    """Return why the chart's real output is unknown, or "" if it was rendered completely."""
    if not tree.charts.can_render:
        return "the chart is rendered only with --helm"
    if build.is_partial:
        return "helm cannot render the chart"
    if applier.manifest is None:
        return "nothing in this tree shows the values of the chart"
    if any("fileParameters" in path for path, _ in walk_leaves(applier.manifest.root)):
        return "fileParameters are not rendered"
    if build.external_input_description:
        return f"the output of the chart depends on {build.external_input_description}"
    return ""


def _generates_ksops_secrets(build: Build) -> bool:
    """Return whether KSOPS, the SOPS plugin of kustomize, builds Secrets from encrypted files."""
    return any(generator.root.at("secretFrom") for generator in build.ksops_generators)


def unrendered_paths(tree: Tree, applier: Applier, changed_files: Paths) -> Iterator[str]:
    """Yield the paths that a user must list as `unrelated` to dismiss the applier's unrendered parts."""
    if applier.manifest and (applier.external_source_description or has_chart(applier)):
        yield applier.manifest.file_path

    for build in applier.builds:
        if build.is_chart:
            for folder in _chart_folders(tree, applier, build, changed_files):
                yield os.path.normpath(f"{folder}/Chart.yaml")
        elif build.is_rendered_by_plugin:
            yield build.folder
        else:
            for finding in build.findings:
                if finding.rule == "unread":  # it points to a part that the build skipped
                    yield finding.place.path


def _chart_folders(tree: Tree, applier: Applier, build: Build, changed_files: Paths) -> Iterator[str]:
    if applier.manifest:
        if build.folder:
            yield build.folder
        return
    # Without a manifest, one applier stands for all the charts that nothing refers to.
    for path in changed_files:
        folder = tree.charts.find_chart_folder(path)
        if folder:
            yield folder
