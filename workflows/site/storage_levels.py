"""Which entries of `storage` and `volumes` apply to a cluster, and what they add to its checks, hooks and waivers.

An entry such as `{kind: rook, disks: wiped}` is shorthand. Its *profile* lists what that storage system needs: health
checks, *storage steps* that run like the user's hooks around each machine, and waivers of preconditions.

A line of `volumes`, or *declaration*, says what protects the volumes of one driver or StorageClass when a machine is
wiped. For example, `{driver: nfs, data: external}` says that the data is not on the machines. A line can instead name a
health check that fails until the data has all its copies.
"""

from collections.abc import Iterable, Iterator
from dataclasses import replace

from guards.shared.argo.hooks import Phase
from guards.shared.check_specs import MISSING_VOLUME_PREFIX, Check, LinstorCheck
from guards.shared.messages.text import did_you_mean
from guards.shared.storage import StorageEntry, StorageKind, VolumeDeclaration
from guards.storage.profile import HOOK_MARGIN_SECONDS, load_storage_profile, retry_timeout_seconds
from workflows.site.keys import SiteKeys
from workflows.site.sections.clusters import Cluster
from workflows.site.sections.hooks import Hook, HookContainer


def cluster_storage_entries(site: SiteKeys, cluster: Cluster) -> tuple[StorageEntry, ...]:
    """Return a cluster's storage systems: the top-level ones, replaced or extended by its own. Empty in watch mode."""
    if not site.enforces(cluster):
        return ()
    by_name = {}
    for storage in (*site.storage, *cluster.storage):
        entry = storage.spec()
        by_name[entry.name] = entry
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
    """Return an entry's checks, named ENTRY/CHECK."""
    return tuple(replace(check, name=entry.check_prefix + check.name) for check in load_storage_profile(entry).checks)


def storage_checks(site: SiteKeys, cluster: Cluster) -> tuple[Check, ...]:
    waivers = site.waivers_of(cluster)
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
    source = replace(check.source, may_be_missing=tuple(patterns))
    return replace(check, source=source)


def storage_waivers(site: SiteKeys, cluster: Cluster) -> tuple[str, ...]:
    waivers: list[str] = []
    for entry in cluster_storage_entries(site, cluster):
        waivers += load_storage_profile(entry).pdb_waivers
    return tuple(waivers)


def storage_step_names(site: SiteKeys, cluster: Cluster, phase: Phase) -> list[str]:
    names = []
    for entry in cluster_storage_entries(site, cluster):
        if phase in load_storage_profile(entry).steps:
            names.append(entry.name)
    return names


class StorageHook(Hook):
    """The step of a storage system in one phase. All clusters share its template; each call carries its own entry."""

    kind: StorageKind
    changes: bool
    """Whether this step modifies the storage system, in at least one cluster."""
    changes_in_other_phase: bool
    """Whether, in at least one cluster, this step only reads while the step of another phase modifies the system."""


def storage_hooks(site: SiteKeys, phase: Phase) -> Iterator[StorageHook]:
    """Yield the storage steps of all clusters in one phase. Entries of the same name share one step."""
    all_entries: list[StorageEntry] = []
    for cluster in site.clusters:
        all_entries += cluster_storage_entries(site, cluster)

    by_name: dict[str, list[StorageEntry]] = {}
    for entry in dict.fromkeys(all_entries):
        if phase in load_storage_profile(entry).steps:
            by_name.setdefault(entry.name, []).append(entry)

    for entries in by_name.values():
        yield _build_shared_hook(entries, phase, site.image.reference)


def _build_shared_hook(entries: list[StorageEntry], phase: Phase, image: str) -> StorageHook:
    """Return the step for entries of one name, with the longest timeout and the most rights that any of them needs."""
    profiles = [load_storage_profile(entry) for entry in entries]
    read_only_in_phase = [profile for profile in profiles if not profile.steps[phase].needs_write_access]
    retry_seconds = max(retry_timeout_seconds(entry, phase) for entry in entries)
    return StorageHook(
        name=entries[0].name,
        container=HookContainer(image=image),
        timeout=f"{retry_seconds + HOOK_MARGIN_SECONDS}s",
        kind=entries[0].kind,
        changes=any(profile.steps[phase].needs_write_access for profile in profiles),
        changes_in_other_phase=any(profile.needs_write_access for profile in read_only_in_phase),
    )


def volume_declarations(site: SiteKeys, cluster: Cluster) -> tuple[VolumeDeclaration, ...]:
    """Return a cluster's declarations: the top-level ones, replaced or extended by its own."""
    by_selector = {(entry.driver, entry.storage_class): entry.spec() for entry in (*site.volumes, *cluster.volumes)}
    return tuple(by_selector.values())


def require_valid_volumes(site: SiteKeys) -> None:
    """Raise ValueError for a declaration that could not protect its volumes.

    Runs read the declarations only if a precondition on volumes is enabled. A declaration's check must apply to the
    whole cluster, because a pool's check would not hold the machines of other pools.
    """
    for cluster in site.enforced:
        check_names = [check.name for check in (*site.checks, *cluster.checks)]
        for declaration in volume_declarations(site, cluster):
            if not site.preconditions.local_volumes:
                raise ValueError("volumes: runs read no volumes with preconditions.localVolumes: false; remove one key")
            if declaration.check and declaration.check not in check_names:
                typo_hint = did_you_mean(declaration.check, check_names)
                advice = typo_hint or "; add it there, or move it there from its pool"
                raise ValueError(
                    f"cluster {cluster.name}: volumes names the check {declaration.check}, which is neither in the "
                    f"top-level checks nor in the cluster's{advice}"
                )
