"""What the `storage` entries add to a cluster's checks, hooks and waivers.

An entry such as `{kind: rook, disks: wiped}` is shorthand. Its *profile* lists what that storage system needs: health
checks, *storage steps* that run like hooks around each machine, and waivers of preconditions. This module collects
them for a cluster.
"""

from collections.abc import Iterable
from dataclasses import replace

from guards.shared.check_specs import MISSING_VOLUME_PREFIX, Check, LinstorCheck
from guards.shared.hooks import Phase
from guards.shared.storage import StorageEntry
from guards.storage.profile import load_storage_profile
from workflows.site.clusters import Cluster
from workflows.site.keys import SiteKeys


def cluster_storage_entries(site: SiteKeys, cluster: Cluster) -> tuple[StorageEntry, ...]:
    """Return a cluster's storage systems: the top-level ones, replaced or extended by its own. Empty in watch mode."""
    if not site.enforces(cluster):
        return ()
    entries = [storage.spec() for storage in (*site.storage, *cluster.storage)]
    by_name = {entry.name: entry for entry in entries}
    return tuple(by_name.values())


def require_disjoint_storage(site: SiteKeys) -> None:
    """Raise ValueError if two entries of a cluster cover the same data: they could disagree about its disks."""
    for cluster in site.clusters:
        entries = cluster_storage_entries(site, cluster)
        cluster_wide_kinds = {entry.kind for entry in entries if not entry.namespace}
        for entry in entries:
            if entry.namespace and entry.kind in cluster_wide_kinds:
                raise ValueError(
                    f"cluster {cluster.name}: storage lists {entry.kind} for all namespaces and for {entry.namespace}; "
                    "give each entry a namespace, or keep one"
                )


def storage_entry_checks(entry: StorageEntry) -> tuple[Check, ...]:
    """Return an entry's checks, named ENTRY/CHECK. A user's check cannot have a slash, so the names never clash."""
    return tuple(replace(check, name=f"{entry.name}/{check.name}") for check in load_storage_profile(entry).checks)


def storage_checks(site: SiteKeys, cluster: Cluster) -> tuple[Check, ...]:
    """Return the health checks of all of a cluster's storage systems."""
    waivers = (*site.preconditions.waive, *cluster.preconditions.waive)
    checks: list[Check] = []
    for entry in cluster_storage_entries(site, cluster):
        checks += (_with_waivers(check, waivers) for check in storage_entry_checks(entry))
    return tuple(checks)


def _with_waivers(check: Check, waivers: Iterable[str]) -> Check:
    """Tell a LINSTOR check which missing volumes the user has waived. Other checks are returned unchanged."""
    if not isinstance(check.source, LinstorCheck):
        return check
    patterns = []
    for waiver in waivers:
        if waiver.startswith(MISSING_VOLUME_PREFIX):
            patterns.append(waiver.removeprefix(MISSING_VOLUME_PREFIX))
    source = replace(check.source, may_be_missing=",".join(patterns))
    return replace(check, source=source)


def storage_waivers(site: SiteKeys, cluster: Cluster) -> tuple[str, ...]:
    """Return the waivers of preconditions that a cluster's storage systems need."""
    waivers: list[str] = []
    for entry in cluster_storage_entries(site, cluster):
        waivers += load_storage_profile(entry).pdb_waivers
    return tuple(waivers)


def storage_step_names(site: SiteKeys, cluster: Cluster, phase: Phase) -> list[str]:
    """Return the names of a cluster's storage steps in one phase."""
    return [
        entry.name for entry in cluster_storage_entries(site, cluster) if phase in load_storage_profile(entry).steps
    ]
