"""The warnings of `export` about `storage` entries that are ignored, or contradict other keys of the config file.

For example, an entry may say `disks: kept` although the cluster runs on Sidero Metal, which erases a freed host.
"""

from collections.abc import Iterator

from guards.core.wording import join_truncated
from guards.parameters import Remediate
from guards.shared.sentences import format_with_remedies
from guards.shared.storage import StorageKind
from guards.storage.contradictions import SIDERO_ERASURE, Contradiction, RemovalCircumstances, find_contradictions
from guards.storage.unguarded.drivers import CephLocations, identify_backend, system_name
from guards.storage.volumes import VolumeSource
from workflows.site import Site
from workflows.site.clusters import Cluster
from workflows.site.storage_expansion import cluster_storage_entries
from workflows.site.volume_levels import volume_declarations


def storage_conflict_warnings(site: Site) -> Iterator[str]:
    """Yield one warning for each contradiction, with the clusters that have it.

    A contradiction does not fail the export, because only a run can see which machines have data.
    """
    affected_clusters: dict[Contradiction, set[str]] = {}
    for cluster in site.enforced:
        for entry in cluster_storage_entries(site, cluster):
            for contradiction in find_contradictions(entry, _erasure_circumstances(site, cluster)):
                affected_clusters.setdefault(contradiction, set()).add(f"{cluster.namespace}/{cluster.name}")

    for contradiction, clusters in affected_clusters.items():
        text = f"warning: in {join_truncated(sorted(clusters))}, {contradiction.text}"
        if contradiction.holds_machine:
            text += f". Runs hold its machines with data, unless storage-setup/{contradiction.waiver_name} is waived"
        yield format_with_remedies(text, contradiction.remedies)


def ignored_storage_warnings(site: Site) -> Iterator[str]:
    """Yield one warning for each line about storage that does not apply as written, with the clusters concerned."""
    affected_clusters: dict[str, list[str]] = {}
    for cluster in site.clusters:
        for text in _describe_ignored_lines(site, cluster):
            affected_clusters.setdefault(text, []).append(f"{cluster.namespace}/{cluster.name}")
    for text, clusters in affected_clusters.items():
        yield f"warning: in {join_truncated(clusters)}, {text}"


def _describe_ignored_lines(site: Site, cluster: Cluster) -> Iterator[str]:
    if not site.enforces(cluster):
        if site.storage:
            yield "the top-level storage has no effect in watch mode, so nothing waits for the data. Next: set enforce"
        return
    if site.storage and not cluster.storage and "storage" in cluster.model_fields_set:
        yield "the empty storage has no effect, because the top-level entries apply. Next: move them to their clusters"

    own_entries = {storage.spec().name: storage for storage in cluster.storage}
    for storage in site.storage:
        own = own_entries.get(storage.spec().name)
        if own is None:
            continue
        if "grace" not in own.model_fields_set and own.spec().grace_seconds != storage.spec().grace_seconds:
            yield (
                f"grace: {storage.grace} of the top-level storage entry for {storage.kind} has no effect, because "
                "the cluster's entry replaces all of it. Next: set grace there too"
            )
        elif not any(storage.spec() in cluster_storage_entries(site, other) for other in site.clusters):
            yield f"the top-level storage entry for {storage.kind} has no effect, because the cluster's replaces it"

    systems = {system_name(entry.kind, entry.namespace) for entry in cluster_storage_entries(site, cluster)}
    for line in volume_declarations(site, cluster):
        backend = identify_backend(VolumeSource(driver=line.driver or ""), frozenset(), CephLocations())
        # A Ceph driver can also serve a CephCluster in another namespace, to which the line would apply.
        if backend.system_name in systems and backend.storage_kind is not StorageKind.ROOK:
            yield (
                f"the line of volumes for {line.driver} has no effect, because the storage entry decides. "
                "Next: remove the line, and waive last-copy/NAMESPACE/CLAIM for a volume that may be lost"
            )


def _erasure_circumstances(site: Site, cluster: Cluster) -> RemovalCircumstances:
    """Return what the config file reveals about the ways in which the cluster's disks can be erased."""
    parameters = site.parameters_of(cluster.namespace, cluster.name)
    remediates = site.remediation.enabled and int(parameters.get("maxRemediations", "1")) > 0
    return RemovalCircumstances(
        disk_erasure=SIDERO_ERASURE if cluster.uses_sidero else None,
        remediation_may_delete=remediates and parameters.get("remediate") != Remediate.REBOOT,
    )
