"""Detect a misspelt cluster name or namespace in the config file, which leaves the real cluster without a gate.

An entry is an item of `clusters` in `rollout.yaml`. An entry without a Cluster is normal, and so is a Cluster without
an entry. Only both together suggest a typo.
"""

from collections.abc import Iterator
from typing import NamedTuple

from guards.core.wording import join_truncated
from guards.kube.access import CLUSTER
from workflows.verify.appliers.model import Applier
from workflows.verify.configs import find_cluster_entries
from workflows.verify.files import FilteredFiles
from workflows.verify.findings import Severity, VerifyFinding, edit_command, make_error, make_warning
from workflows.verify.generated import export_command, is_generated
from workflows.verify.inputs import may_have_unread_manifests, read_applier_inputs, read_object_inputs
from workflows.verify.objects import may_be_same_namespace
from workflows.verify.rules.appliers import UNSUPPORTED_APPLIER_KINDS
from workflows.verify.rules.pairs import find_cluster_name
from workflows.verify.tree import CLUSTERCTL_VARIABLE, Tree
from workflows.yamls.located import YamlNode


class ClusterName(NamedTuple):
    """The namespace and name of a cluster. An empty namespace matches any."""

    namespace: str
    name: str

    def __str__(self) -> str:
        return "/".join(filter(None, self))

    def matches(self, other: "ClusterName") -> bool:
        return self.name == other.name and may_be_same_namespace(self.namespace, other.namespace)


def check_cluster_names(tree: Tree) -> Iterator[VerifyFinding]:
    """Yield a finding for each entry whose cluster the tree lacks, if the tree applies a cluster that has no entry."""
    entries = {ClusterName(entry.namespace, entry.name): entry.node for entry in find_cluster_entries(tree.documents)}
    if not entries:
        return

    occurrences = list(_find_clusters(tree))
    clusters = {cluster for cluster, _ in occurrences}
    applied = {cluster for cluster, is_applied in occurrences if is_applied}
    uncovered = [cluster for cluster in sorted(applied) if not any(map(cluster.matches, entries))]
    if not uncovered:
        return

    for configured, entry in entries.items():
        if not any(map(configured.matches, clusters)):
            yield _report_missing_cluster(tree, configured, entry, uncovered)


def _report_missing_cluster(
    tree: Tree, configured: ClusterName, entry: YamlNode, uncovered: list[ClusterName]
) -> VerifyFinding:
    is_name_right = any(cluster.name == configured.name for cluster in uncovered)
    key = "namespace" if is_name_right else "name"
    place = entry.find_nearest(key)[0].place
    uncovered_names = join_truncated([str(cluster) for cluster in uncovered])
    text = (
        f"is not in this tree, and no entry names {uncovered_names}, which therefore has no gate; "
        f"correct the {key}, or add an entry"
    )

    has_variable = any(CLUSTERCTL_VARIABLE in name or "{{" in name for name in map(str, uncovered))
    is_unsure = has_variable or _may_be_in_unread_source(tree, configured.name)
    if is_unsure:
        text += ", unless it comes from a source that is not read"

    command = f"{edit_command(place)} && {export_command(place.path)}"
    report = make_warning if is_unsure else make_error
    return report("cluster-name", f"Cluster {configured}", place, text, next=command)


def _find_clusters(tree: Tree) -> Iterator[tuple[ClusterName, bool]]:
    """Yield each cluster that has a Cluster or a pool here, and whether it is applied.

    An exported pool does not count, because it has its cluster's name from the config file.
    """
    for applier, item in tree.applied_objects:
        shows_cluster = item.is_kind(CLUSTER) or (
            item.is_pool and not is_generated(tree.document_cache, item.file_path)
        )
        if shows_cluster and (name := find_cluster_name(tree, (applier, item))):
            yield ClusterName(item.namespace or applier.default_namespace, name), applier.is_deployed


def _may_be_in_unread_source(tree: Tree, cluster_name: str) -> bool:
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
