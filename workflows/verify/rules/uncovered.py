"""Detect a misspelt cluster name or namespace in the config file, which leaves the real cluster without a gate.

An entry is an item of `clusters` in `rollout.yaml`. An entry without a Cluster is normal, and so is a Cluster without
an entry. Only both together suggest a typo.
"""

from collections.abc import Iterator
from typing import NamedTuple

from guards.core.wording import few
from guards.kube.access import CLUSTER
from workflows.verify.appliers.model import Applier
from workflows.verify.configs import entries_in
from workflows.verify.files import Without
from workflows.verify.findings import Finding, Level, edit, finding, warning
from workflows.verify.generated import export_of, is_generated
from workflows.verify.inputs import content_of, inputs_of, is_incomplete
from workflows.verify.objects import same_namespace
from workflows.verify.rules.appliers import OTHERS
from workflows.verify.rules.pairs import cluster_name
from workflows.verify.tree import PLACEHOLDER, Tree


class Named(NamedTuple):
    """The namespace and name of a cluster. An empty namespace matches any."""

    namespace: str
    name: str

    def __str__(self) -> str:
        return "/".join(filter(None, self))

    def may_be(self, other: "Named") -> bool:
        return self.name == other.name and same_namespace(self.namespace, other.namespace)


def misnamed(tree: Tree) -> Iterator[Finding]:
    """Yield a finding for each entry whose cluster the tree lacks, if the tree applies a cluster that has no entry."""
    entries = {Named(entry.namespace, entry.name): entry.node for entry in entries_in(tree.documents)}
    if not entries:
        return

    # If a cluster occurs both applied and unapplied, True sorts last and so stays in the dict.
    clusters = dict(sorted(_find_clusters(tree)))
    uncovered = [cluster for cluster, applied in clusters.items() if applied and not any(map(cluster.may_be, entries))]
    if not uncovered:
        return

    for configured, entry in entries.items():
        if any(map(configured.may_be, clusters)):
            continue

        key = "namespace" if any(cluster.name == configured.name for cluster in uncovered) else "name"
        place = entry.nearest(key)[0].place
        text = (
            f"is not in this tree, and no entry names {few(list(map(str, uncovered)))}, which therefore has no gate; "
            f"correct the {key}, or add an entry"
        )

        has_variable = any(PLACEHOLDER in name or "{{" in name for name in map(str, uncovered))
        is_unsure = has_variable or _may_be_in_unread_source(tree, configured.name)
        if is_unsure:
            text += ", unless it comes from a source that is not read"

        command = f"{edit(place)} && {export_of(place.path)}"
        report = warning if is_unsure else finding
        yield report("cluster-name", f"Cluster {configured}", place, text, next=command)


def _find_clusters(tree: Tree) -> Iterator[tuple[Named, bool]]:
    """Yield each cluster that has a Cluster or a pool here, and whether it is applied.

    An exported pool does not count, because it has its cluster's name from the config file.
    """
    for applier, item in tree.applied:
        shows_cluster = item.is_a(CLUSTER) or (item.is_pool and not is_generated(tree.sources, item.path))
        if shows_cluster and (name := cluster_name(tree, (applier, item))):
            yield Named(item.namespace or applier.namespace, name), applier.reached


def _may_be_in_unread_source(tree: Tree, name: str) -> bool:
    """Return whether the cluster may be defined in something that `verify` did not read.

    A chart counts only if its files, values or release mention the cluster's name.
    """
    files = tree.sources.files
    has_excluded_files = isinstance(files, Without) and bool(files.left_out)
    if has_excluded_files or any(not source.is_chart for source in tree.elsewhere):
        return True

    for broken_file in tree.sources.problems:
        text = tree.sources.text(broken_file)
        if not text or name in text:
            return True

    unsupported_appliers = (item for _, item in tree.applied if (item.group, item.kind) in OTHERS)
    for item in unsupported_appliers:
        if item.kind == "GitRepo" or name in repr((item.name, inputs_of(tree, item))):
            return True

    return any(_may_create_cluster(tree, applier, name) for applier in tree.appliers)


def _may_create_cluster(tree: Tree, applier: Applier, name: str) -> bool:
    has_error = any(problem.level is Level.ERROR for problem in applier.problems)
    if has_error or any(build.remote for build in applier.builds):
        return True
    if not is_incomplete(applier):
        return False
    return bool(applier.by and applier.by.name in name) or name in repr(content_of(tree, applier))
