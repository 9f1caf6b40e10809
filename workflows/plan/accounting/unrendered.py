"""Describe the parts of an Application or Flux object that `plan` could not render, such as a remote chart.

Such an object is an *applier*. It has one *build* for each of its sources: a kustomization, a chart or a folder.
"""

import os
from collections.abc import Iterator

from workflows.plan.accounting.fields import walk_leaves
from workflows.plan.accounting.model import Paths
from workflows.verify.appliers.model import Applier
from workflows.verify.kustomize.build import Build
from workflows.verify.tree import Tree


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
    builds_chart = any(build.is_chart for build in applier.builds)
    if applier.manifest and (applier.external_source_description or builds_chart):
        yield applier.manifest.file_path

    for build in applier.builds:
        if build.is_chart:
            for folder in _chart_folders(tree, applier, build, changed_files):
                if folder:
                    yield os.path.normpath(f"{folder}/Chart.yaml")
        elif build.is_rendered_by_plugin:
            yield build.folder
        else:
            for finding in build.findings:
                if finding.rule == "unread":  # it points to a part that the build skipped
                    yield finding.place.path


def _chart_folders(tree: Tree, applier: Applier, build: Build, changed_files: Paths) -> Iterator[str | None]:
    """Yield the folders of the build's charts, and None for a changed file that is in no chart."""
    if applier.manifest:
        yield build.folder
    else:  # without a manifest, one applier stands for all the charts that nothing refers to
        for path in changed_files:
            yield tree.charts.find_chart_folder(path)
