"""Decide what a change of an applier, or of its files, can do beyond the objects that were rendered.

An applier is an Argo CD Application, a Flux object or a folder that applies manifests. Comparing its rendered objects
at both commits can miss a change in two ways:

- It may apply objects that `plan` has never seen, as after a version bump of a remote chart. The result is a `Doubt`.
- Its objects are known, but a field that `plan` does not evaluate may alter them. The result is a `Blind`.
"""

import os
from collections.abc import Iterator
from dataclasses import replace

from workflows.plan.accounting.builds import copies_values
from workflows.plan.accounting.fields import is_under, leaves, meaningful, plain_at
from workflows.plan.accounting.model import Blind, Difference, Doubt, Paths, Range, Side, doubt_about
from workflows.plan.accounting.readers import Reader, has_chart
from workflows.verify.appliers.model import Applier, Engine
from workflows.verify.edits.values import Path, dotted
from workflows.verify.kustomize.build import Build
from workflows.verify.rules.pruned import has_machines
from workflows.verify.tree import Tree


def _spec_fields(names: str) -> tuple[str, ...]:
    return tuple(f"spec.{name}" for name in names.split())


def _source_fields(names: str) -> list[str]:
    fields = []
    for name in names.split():
        fields += [f"spec.source.{name}", f"spec.sources.*.{name}"]
    return fields


TIMING = (
    *_spec_fields("interval retryInterval timeout dependsOn wait healthChecks healthCheckExprs maxHistory test info"),
    *_spec_fields("chart.spec.interval revisionHistoryLimit syncPolicy.retry install.remediation upgrade.remediation"),
    "metadata.finalizers",
)
"""The fields of an applier or a Flux source that decide when something is applied, but not what."""
_FOLLOWED = (
    "apiVersion",
    *_spec_fields(
        "path targetNamespace namePrefix nameSuffix patches patchesJson6902 patchesStrategicMerge components"
    ),
    *_spec_fields("commonMetadata postBuild values valuesFrom releaseName chart.spec.valuesFiles chart.spec.chart"),
    *_spec_fields("prune deletionPolicy"),
    *_source_fields("path directory.recurse directory.include directory.exclude"),
    *_source_fields("helm.valueFiles helm.values helm.valuesObject helm.parameters helm.releaseName"),
    *_source_fields("kustomize.patches kustomize.components kustomize.namespace kustomize.namePrefix"),
    *_source_fields("kustomize.nameSuffix kustomize.commonLabels kustomize.commonAnnotations kustomize.replicas"),
)
"""The fields whose effect shows in the rendered objects."""
_SELECTS_CONTENT = (
    *_spec_fields("sourceRef chartRef chart sourceHydrator"),
    *_source_fields("repoURL targetRevision ref"),
)
"""The fields that select other files than those of the range."""
_DEPENDENCIES = ("Chart.yaml", "Chart.lock", "requirements.yaml", "requirements.lock")


def unrendered(tree: Tree, applier: Applier) -> str:
    """Return why the applier may apply other objects than those that were rendered. Empty if it does not."""
    for build in applier.builds:
        if build.by_plugin:
            return "a plugin makes its objects"
        if build.is_chart and (why := _why_chart_is_unrendered(tree, applier, build)):
            return why
        if build.partial or any(generator.root.at("secretFrom") for generator in build.generators):
            return "its build has a chart, a generator or a remote part that is not rendered"
    return f"not all its sources are rendered ({applier.elsewhere})" if applier.elsewhere else ""


def unrendered_paths(tree: Tree, applier: Applier, changed: Paths) -> Iterator[str]:
    """Yield the paths that stand for the unrendered parts: local folders, and what names a chart or a remote source."""
    if applier.by and (applier.elsewhere or any(build.is_chart for build in applier.builds)):
        yield applier.by.path
    for build in applier.builds:
        if build.is_chart:  # without a manifest, one applier stands for all the charts that nothing refers to
            folders = [build.folder] if applier.by else map(tree.charts.of, changed)
            yield from (os.path.normpath(f"{folder}/Chart.yaml") for folder in folders if folder)
        elif build.by_plugin:
            yield build.folder
        else:
            yield from (problem.place.path for problem in build.problems if problem.rule == "unread")


def _why_chart_is_unrendered(tree: Tree, applier: Applier, build: Build) -> str:
    if not tree.charts.renders:
        return "the chart is rendered only with --helm"
    if build.partial:
        return "helm cannot render the chart"
    if applier.by is None:
        return "nothing in this tree shows the values of the chart"
    if any("fileParameters" in path for path, _ in leaves(applier.by.root)):
        return "fileParameters are not rendered"
    return f"the output of the chart depends on {build.depends_on}" if build.depends_on else ""


def of_applier(commits: Range, reader: Reader) -> Doubt | Blind | None:
    """Return a doubt if the applier may apply unknown objects, or else why its known objects may differ unseen."""
    fields = _edited_fields(reader)
    is_added_or_removed = reader.is_edited and len(reader.sides) == 1
    is_redirected = bool(fields) or is_added_or_removed
    if not (reader.files or is_redirected):
        return None
    label = reader.applier.label
    files = reader.files | reader.upstream
    is_firm = is_redirected and any(applies_machines(applier) for _, applier in reader.sides)

    why = _why_unrendered(commits, reader)
    if why and (is_redirected or _reaches_unrendered_objects(reader)):
        text = f"{_describe_change(reader, fields)}, and {why}"
        return Doubt(label, reader.at, text, files, is_firm=is_firm, sides=reader.sides)
    if _is_removed_application(reader) and any(item.is_host for item in reader.applier.objects):
        text = "is removed, and deletes its hosts if it has Argo CD's finalizer in the cluster"
        return Doubt(label, reader.at, text, files, is_firm=True)
    for path in fields:
        if is_under(path, _FOLLOWED):
            continue
        text = f"{dotted(path[:4])} has changed, and plan does not evaluate that"
        if is_under(path, _SELECTS_CONTENT) or has_chart(reader.applier):  # either can bring other objects
            return Doubt(label, reader.at, text, reader.upstream, is_firm=is_firm, sides=reader.sides)
        return Blind(label, reader.at, text, reader.upstream)
    return None


def _why_unrendered(commits: Range, reader: Reader) -> str:
    for tree, applier in reader.sides:
        if why := unrendered(tree, applier):
            return why
    return _why_chart_is_stale(commits, reader)


def _is_removed_application(reader: Reader) -> bool:
    manifest = reader.applier.by
    return reader.after is None and manifest is not None and manifest.kind == "Application"


def applies_machines(applier: Applier) -> bool:
    return any(has_machines(item) or item.is_host for item in applier.objects)


def _reaches_unrendered_objects(reader: Reader) -> bool:
    """Return whether the changed files can affect the part of the applier that was not rendered.

    A patch or a values file can. A plain manifest changes only its own objects, unless kustomize copies its values.
    """
    for tree, applier in reader.sides:
        if any(copies_values(tree, build) for build in applier.builds):
            return True
    return reader.files != reader.resources


def _edited_fields(reader: Reader) -> list[Path]:
    manifests = [applier.by for _, applier in reader.sides if applier.by]
    if not reader.is_edited or len(manifests) < 2:
        return []
    return [path for path in meaningful(*manifests) if not is_under(path, TIMING)]


def _describe_change(reader: Reader, fields: list[Path]) -> str:
    if fields:
        shown = fields[0][:2] if "values" in fields[0][:2] else fields[0][:4]  # the keys of values may be secret
        return f"{dotted(shown)} has changed"
    if reader.is_edited and len(reader.sides) == 1:
        return "is new" if reader.after else "is removed"
    return f"{min(reader.files - reader.resources or reader.files)} has changed"


def _why_chart_is_stale(commits: Range, reader: Reader) -> str:
    """Return why the two renderings of a chart may not be what the applier has and gets."""
    folders = set()
    for _, applier in reader.sides:
        folders |= {build.folder for build in applier.builds if build.is_chart}
    if not folders:
        return ""
    if any(commits.after.charts.of(alias) in folders for alias in commits.aliases):
        return "the chart has a symlink to it"
    # Earlier commits may have changed the machines without raising the version.
    may_be_behind = _waits_for_a_version(reader.applier) and applies_machines(reader.applier)
    for path in sorted(reader.files):
        if os.path.basename(path) not in _DEPENDENCIES:
            continue
        if _has_changed(commits, path, "dependencies"):
            return "the dependencies of the chart are not fetched"
        if may_be_behind and _has_changed(commits, path, "version"):
            return "Flux then applies every change since the last version of the chart"
    return ""


def _waits_for_a_version(applier: Applier) -> bool:
    """Return whether this is a HelmRelease that ignores edits of its chart until the chart's version changes."""
    if applier.by is None or applier.by.kind != "HelmRelease":
        return False
    return applier.by.root.text("spec", "chart", "spec", "reconcileStrategy") != "Revision"


def _has_changed(commits: Range, path: str, key: str) -> bool:
    def values_in(tree: Tree) -> list[object]:
        return [plain_at(document, key) for document in tree.sources.documents(path) or () if document.at(key)]

    return values_in(commits.after) != values_in(commits.before)


def of_manifest(commits: Range, difference: Difference, rendered: list[Side]) -> Iterator[Doubt]:
    """Yield the doubt about an applier's manifest. `rendered` are the appliers that were rendered from it.

    `of_applier` judges those, so this is about what they do not cover.
    """
    if difference.blind or not rendered:
        text = f"{difference.verb}, and nothing in this tree shows what it applies"
    elif difference.item.kind == "ApplicationSet" and not _is_set_rendered(difference, rendered):
        text = f"{difference.verb}, and not all that it generates is rendered"
    else:
        return
    is_firm = any(applies_machines(applier) for _, applier in rendered)
    sides = rendered or _hypothetical_appliers(commits, difference)
    yield replace(doubt_about(difference, text), is_firm=is_firm, sides=sides)


def _is_set_rendered(difference: Difference, rendered: list[Side]) -> bool:
    for _, applier in rendered:
        has_open_parameter = applier.by is not None and "{{" in repr(applier.by.root.plain())
        if applier.elsewhere or has_open_parameter:
            return False
    if not difference.is_edit:
        return True
    # Only these two fields show in the generated Applications.
    return all(is_under(path, _spec_fields("generators template")) for path in meaningful(*difference.versions))


def _hypothetical_appliers(commits: Range, difference: Difference) -> list[Side]:
    """Return the appliers that a manifest would be if somebody applied it by hand."""
    sides = []
    for item in difference.versions:
        namespace = item.root.text("spec", "targetNamespace") or item.namespace
        sides.append((commits.after, Applier(str(item), Engine.UNKNOWN, [], item, namespace, reached=False)))
    return sides
