"""Turn the steps of the `storage` entries into hooks for the WorkflowTemplate.

An entry such as `{kind: rook, disks: wiped}` has a *profile*, which lists the steps that its storage system needs
around each machine. They run like the user's own hooks.
"""

from collections.abc import Iterator

from guards.shared.hooks import Phase
from guards.shared.storage import StorageEntry, StorageKind
from guards.storage.profile import HOOK_MARGIN_SECONDS, load_storage_profile, retry_timeout_seconds
from workflows.site.hook_sources import HookContainer
from workflows.site.hooks import Hook
from workflows.site.keys import SiteKeys
from workflows.site.storage_expansion import cluster_storage_entries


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
