"""Decide whether a cluster may be defined in a source that `verify` did not read, such as a remote Helm chart.

The inputs of such a source have no known schema, so they are searched as text for the cluster's name.
"""

from workflows.verify.appliers.model import Applier
from workflows.verify.files import FilteredFiles
from workflows.verify.findings import Severity
from workflows.verify.inputs import may_have_unread_manifests, read_applier_inputs, read_object_inputs
from workflows.verify.rules.appliers import UNSUPPORTED_APPLIER_KINDS
from workflows.verify.tree import Tree


def may_be_in_unread_source(tree: Tree, cluster_name: str) -> bool:
    """Return whether the cluster may be defined in something that `verify` did not read.

    A chart counts only if its files, values or release mention the cluster's name.
    """
    files = tree.document_cache.file_reader
    has_excluded_files = isinstance(files, FilteredFiles) and bool(files.excluded_paths)
    if has_excluded_files or any(not source.is_chart for source in tree.external_sources):
        return True

    for broken_file in tree.document_cache.findings_by_path:
        text = tree.document_cache.read_text(broken_file)
        if not text or cluster_name in text:
            return True

    unsupported_appliers = (
        manifest for _, manifest in tree.applied_objects if (manifest.group, manifest.kind) in UNSUPPORTED_APPLIER_KINDS
    )
    for manifest in unsupported_appliers:
        if manifest.kind == "GitRepo":  # Fleet applies a repository, which may define anything
            return True
        inputs_text = repr((manifest.name, read_object_inputs(tree, manifest)))
        if cluster_name in inputs_text:
            return True

    return any(_may_create_cluster(tree, applier, cluster_name) for applier in tree.appliers)


def _may_create_cluster(tree: Tree, applier: Applier, cluster_name: str) -> bool:
    """Return whether the part of an Application or Kustomization that was not rendered may define this cluster."""
    has_error = any(problem.severity is Severity.ERROR for problem in applier.findings)
    if has_error or any(build.has_remote_source for build in applier.builds):
        return True
    if not may_have_unread_manifests(applier):
        return False
    if applier.manifest and applier.manifest.name in cluster_name:
        return True
    inputs_text = repr(read_applier_inputs(tree, applier))
    return cluster_name in inputs_text
