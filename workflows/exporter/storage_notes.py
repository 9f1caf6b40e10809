"""The warnings of `export` about `storage` entries that contradict other keys of the config file.

For example, an entry may say `disks: kept` although the cluster runs on Sidero Metal, which erases a freed host.
"""

from collections.abc import Iterator

from guards.core.wording import join_truncated
from guards.parameters import Remediate
from guards.shared.sentences import format_with_remedies
from guards.storage.contradictions import SIDERO_ERASURE, Contradiction, RemovalCircumstances, find_contradictions
from workflows.site import Site
from workflows.site.clusters import Cluster
from workflows.site.storage_expansion import cluster_storage_entries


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


def _erasure_circumstances(site: Site, cluster: Cluster) -> RemovalCircumstances:
    """Return what the config file reveals about the ways in which the cluster's disks can be erased."""
    parameters = site.parameters_of(cluster.namespace, cluster.name)
    remediates = site.remediation.enabled and int(parameters.get("maxRemediations", "1")) > 0
    uses_sidero = any(provider.machines == "MetalMachine" for provider in cluster.infrastructure)
    return RemovalCircumstances(
        disk_erasure=SIDERO_ERASURE if uses_sidero else None,
        remediation_may_delete=remediates and parameters.get("remediate") != Remediate.REBOOT,
    )
