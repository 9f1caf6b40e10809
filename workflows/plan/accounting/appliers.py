"""Decide what a change of an applier, or of its files, can do beyond the objects that were rendered."""

import os
from collections.abc import Iterator
from dataclasses import replace

from workflows.plan.accounting.builds import copies_values
from workflows.plan.accounting.fields import is_under, leaves, meaningful
from workflows.plan.accounting.model import Blind, Difference, Doubt, Paths, Range, Side, doubt_about
from workflows.plan.accounting.readers import Reader
from workflows.verify.appliers.model import Applier, Engine
from workflows.verify.edits.values import Path, dotted
from workflows.verify.kustomize.build import Build
from workflows.verify.rules.pruned import has_machines
from workflows.verify.tree import Tree


def _of_spec(names: str) -> tuple[str, ...]:
    return tuple(f"spec.{name}" for name in names.split())


def _of_sources(names: str) -> tuple[str, ...]:
    return tuple(f"spec.{at}.{name}" for at in ("source", "sources.*") for name in names.split())


TIMING = (
    *_of_spec("interval retryInterval timeout dependsOn wait healthChecks healthCheckExprs maxHistory test info"),
    *_of_spec("chart.spec.interval revisionHistoryLimit syncPolicy.retry install.remediation upgrade.remediation"),
    "metadata.finalizers",
)
"""The fields of an applier or a Flux source that decide when something is applied, but not what."""
_FOLLOWED = (
    "apiVersion",
    *_of_spec("path targetNamespace namePrefix nameSuffix patches patchesJson6902 patchesStrategicMerge components"),
    *_of_spec("commonMetadata postBuild values valuesFrom releaseName chart.spec.valuesFiles chart.spec.chart"),
    *_of_spec("prune deletionPolicy"),
    *_of_sources("path directory.recurse directory.include directory.exclude"),
    *_of_sources("helm.valueFiles helm.values helm.valuesObject helm.parameters helm.releaseName"),
    *_of_sources("kustomize.patches kustomize.components kustomize.namespace kustomize.namePrefix"),
    *_of_sources("kustomize.nameSuffix kustomize.commonLabels kustomize.commonAnnotations kustomize.replicas"),
)
"""The fields whose effect shows in the rendered objects."""
_OF_THE_CONTENT = (*_of_spec("sourceRef chartRef chart sourceHydrator"), *_of_sources("repoURL targetRevision ref"))
"""The fields that select other files than those of the range."""
_DEPENDENCIES = ("Chart.yaml", "Chart.lock", "requirements.yaml", "requirements.lock")


def unrendered(tree: Tree, applier: Applier) -> str:
    """Return why the applier may apply other objects than those that were rendered. Empty if it does not."""
    for build in applier.builds:
        if build.by_plugin:
            return "a plugin makes its objects"
        if build.is_chart and (why := _of_chart(tree, applier, build)):
            return why
        if build.partial or any(each.root.at("secretFrom") for each in build.generators):
            return "its build has a chart, a generator or a remote part that is not rendered"
    return f"not all its sources are rendered ({applier.elsewhere})" if applier.elsewhere else ""


def unrendered_paths(tree: Tree, applier: Applier, changed: Paths) -> Iterator[str]:
    """Yield the path that stands for each unrendered part: a local chart or folder, or what names a remote one."""
    if applier.by and applier.elsewhere:
        yield applier.by.path
    for build in applier.builds:
        if build.is_chart:  # without a manifest, one applier stands for all the charts that nothing refers to
            folders = [build.folder] if applier.by else map(tree.charts.of, changed)
            yield from (os.path.normpath(f"{folder}/Chart.yaml") for folder in folders if folder)
        elif build.by_plugin:
            yield build.folder
        else:
            yield from (problem.place.path for problem in build.problems if problem.rule == "unread")


def _of_chart(tree: Tree, applier: Applier, build: Build) -> str:
    if not tree.charts.renders:
        return "the chart is rendered only with --helm"
    if build.partial:
        return "helm cannot render the chart"
    if applier.by is None:
        return "nothing in this tree shows the values of the chart"
    if any("fileParameters" in path for path, _ in leaves(applier.by.root)):
        return "fileParameters are not rendered"
    return "the output of the chart depends on the cluster" if build.asks_the_cluster else ""


def of_applier(commits: Range, reader: Reader) -> Doubt | Blind | None:
    """Return a doubt if the applier may apply unknown objects, or else why its known objects may differ unseen."""
    fields = _edited(reader)
    is_redirected = bool(fields) or (reader.is_edited and len(reader.sides) == 1)
    if not (reader.files or is_redirected):
        return None
    label, files = reader.applier.label, reader.files | reader.upstream
    what, is_firm = _what(reader, fields), is_redirected and any(applies_machines(each) for _, each in reader.sides)
    why = next(filter(None, (unrendered(*side) for side in reader.sides)), "") or _stale_chart(commits, reader)
    # A manifest beside unrendered ones changes only itself, unless kustomize copies its values.
    is_contained = not is_redirected and reader.files == reader.resources and not any(map(_copies, reader.sides))
    if why and not is_contained:
        return Doubt(label, reader.at, f"{what}, and {why}", files, is_firm=is_firm, sides=reader.sides)
    by = reader.applier.by
    is_removed_application = by is not None and by.kind == "Application" and reader.is_edited and reader.now is None
    if is_removed_application and any(each.is_host for each in reader.applier.objects):
        text = "is removed, and deletes its hosts if it has Argo CD's finalizer in the cluster"
        return Doubt(label, reader.at, text, files, is_firm=True)
    for path in (each for each in fields if not is_under(each, _FOLLOWED)):
        text = f"{dotted(path[:4])} has changed, and plan does not evaluate that"
        if is_under(path, _OF_THE_CONTENT) or any(build.is_chart for build in reader.applier.builds):
            return Doubt(label, reader.at, text, reader.upstream, is_firm=is_firm, sides=reader.sides)
        return Blind(label, reader.at, text, reader.upstream)
    return None


def applies_machines(applier: Applier) -> bool:
    return any(has_machines(each) or each.is_host for each in applier.objects)


def _copies(side: tuple[Tree, Applier]) -> bool:
    return any(copies_values(side[0], build) for build in side[1].builds)


def _edited(reader: Reader) -> list[Path]:
    if not (reader.is_edited and reader.now and reader.now.by and reader.was and reader.was.by):
        return []
    return [path for path in meaningful(reader.now.by, reader.was.by) if not is_under(path, TIMING)]


def _what(reader: Reader, fields: list[Path]) -> str:
    if fields:
        shown = fields[0][:2] if "values" in fields[0][:2] else fields[0][:4]  # the keys of values may be secret
        return f"{dotted(shown)} has changed"
    if reader.is_edited and len(reader.sides) == 1:
        return "is new" if reader.now else "is removed"
    return f"{min(reader.files - reader.resources or reader.files)} has changed"


def _stale_chart(commits: Range, reader: Reader) -> str:
    """Return why the two renderings of a chart may not be what the applier has and gets."""
    by = reader.applier.by
    is_by_version = (
        by and by.kind == "HelmRelease" and by.root.text("spec", "chart", "spec", "reconcileStrategy") != "Revision"
    )
    for folder in {build.folder for _, applier in reader.sides for build in applier.builds if build.is_chart}:
        if any(commits.after.charts.of(alias) == folder for alias in commits.aliases):
            return "the chart has a symlink to it"
        for path in (each for each in reader.files if each.rpartition("/")[2] in _DEPENDENCIES):
            if _has_changed(commits, path, "dependencies"):
                return "the dependencies of the chart are not fetched"
            if is_by_version and applies_machines(reader.applier) and _has_changed(commits, path, "version"):
                return "Flux then applies every change since the last version of the chart"
    return ""


def _has_changed(commits: Range, path: str, key: str) -> bool:
    documents = (tree.sources.documents(path) or () for tree in (commits.after, commits.before))
    now, was = ([node.plain() for each in several if (node := each.at(key))] for several in documents)
    return now != was


def of_manifest(commits: Range, difference: Difference, made: list[tuple[Tree, Applier]]) -> Iterator[Doubt]:
    """Yield the doubt about an applier's manifest. `made` are the appliers that were rendered from it.

    `of_applier` judges those, so this is about what they do not cover.
    """
    is_firm = any(applies_machines(each) for _, each in made)
    if difference.blind or not made:
        text = f"{difference.verb}, and nothing in this tree shows what it applies"
        yield replace(doubt_about(difference, text), is_firm=is_firm, sides=made or _unapplied(commits, difference))
    elif difference.item.kind == "ApplicationSet":
        is_open = any(each.elsewhere or (each.by and "{{" in repr(each.by.root.plain())) for _, each in made)
        edited = meaningful(*difference.versions) if difference.now and difference.was else {}
        if is_open or not all(is_under(path, _of_spec("generators template")) for path in edited):
            text = f"{difference.verb}, and not all that it generates is rendered"
            yield replace(doubt_about(difference, text), is_firm=is_firm, sides=made)


def _unapplied(commits: Range, difference: Difference) -> list[Side]:
    """Return the appliers that a manifest would be if somebody applied it by hand."""
    sides = []
    for item in difference.versions:
        namespace = item.root.text("spec", "targetNamespace") or item.namespace
        sides.append((commits.after, Applier(str(item), Engine.UNKNOWN, [], item, namespace, reached=False)))
    return sides
