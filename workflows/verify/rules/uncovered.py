"""Detect a misspelt cluster name or namespace in the config file, which leaves the real cluster without a gate.

An entry is an item of `clusters` in `rollout.yaml`. An entry without a Cluster is normal, and so is a Cluster without
an entry. Only both together suggest a typo. A deployed cluster without an entry is *uncovered*.
"""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from guards.core.wording import join_truncated
from guards.kube.access import CLUSTER
from workflows.verify.configs import find_cluster_entries
from workflows.verify.findings import VerifyFinding, edit_command, make_error, make_warning
from workflows.verify.generated import export_command, is_generated
from workflows.verify.objects import may_be_same_namespace
from workflows.verify.rules.pairs import find_cluster_name
from workflows.verify.rules.unread_sources import may_be_in_unread_source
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

    def is_among(self, others: Iterable["ClusterName"]) -> bool:
        return any(self.matches(other) for other in others)


def check_cluster_names(tree: Tree) -> Iterator[VerifyFinding]:
    """Yield a finding for each entry whose cluster the tree lacks, if the tree applies a cluster that has no entry."""
    entries = {ClusterName(entry.namespace, entry.name): entry.node for entry in find_cluster_entries(tree.documents)}
    if not entries:
        return

    occurrences = list(_find_clusters(tree))
    known_clusters = {cluster for cluster, _ in occurrences}
    deployed_clusters = {cluster for cluster, is_deployed in occurrences if is_deployed}
    uncovered = [cluster for cluster in sorted(deployed_clusters) if not cluster.is_among(entries)]
    if not uncovered:
        return

    for configured, entry in entries.items():
        if not configured.is_among(known_clusters):
            yield _report_missing_cluster(tree, configured, entry, uncovered)


def _report_missing_cluster(
    tree: Tree, configured: ClusterName, entry: YamlNode, uncovered: list[ClusterName]
) -> VerifyFinding:
    is_name_right = any(cluster.name == configured.name for cluster in uncovered)
    key = "namespace" if is_name_right else "name"
    node, _ = entry.find_nearest(key)
    place = node.place
    uncovered_names = join_truncated([str(cluster) for cluster in uncovered])
    text = (
        f"is not in this tree, and no entry names {uncovered_names}, which therefore has no gate; "
        f"correct the {key}, or add an entry"
    )

    # The entry may be right if a variable expands to its name, or if a source that is not read defines its cluster.
    has_variable = any(CLUSTERCTL_VARIABLE in name or "{{" in name for name in map(str, uncovered))
    is_unsure = has_variable or may_be_in_unread_source(tree, configured.name)
    if is_unsure:
        text += ", unless it comes from a source that is not read"

    command = f"{edit_command(place)} && {export_command(place.path)}"
    make_finding = make_warning if is_unsure else make_error
    return make_finding("cluster-name", f"Cluster {configured}", place, text, next=command)


def _find_clusters(tree: Tree) -> Iterator[tuple[ClusterName, bool]]:
    """Yield each cluster that has a Cluster or a pool here, and whether it is deployed.

    An exported pool does not count, because it has its cluster's name from the config file.
    """
    for applier, item in tree.applied_objects:
        is_handwritten_pool = item.is_pool and not is_generated(tree.document_cache, item.file_path)
        names_cluster = item.is_kind(CLUSTER) or is_handwritten_pool
        if names_cluster and (name := find_cluster_name(tree, (applier, item))):
            yield ClusterName(item.namespace or applier.default_namespace, name), applier.is_deployed
