"""What the `storage` entries add to a cluster's checks, hooks and waivers."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Any

from guards.shared.check_specs import Check
from guards.shared.hooks import Phase
from guards.shared.storage import Entry, StorageKind
from guards.storage.profile import TIME_TO_END, patience, profile_of
from workflows.site.hooks import Hook, HookContainer
from workflows.site.storage import entries_of


class StorageHook(Hook):
    """The step of a storage system in one phase. All clusters share its template; each call carries its own entry."""

    kind: StorageKind
    changes: bool
    """Whether it changes the system in any cluster."""
    later_changes: bool
    """Whether, in any cluster, only another phase does."""


def checks_in(entry: Entry) -> tuple[Check, ...]:
    """Return an entry's checks. Their names contain a slash, which those of the config file cannot."""
    return tuple(replace(check, name=f"{entry.name}/{check.name}") for check in profile_of(entry).checks)


def storage_checks(site: Any, cluster: Any) -> tuple[Check, ...]:
    return tuple(check for entry in entries_of(site, cluster) for check in checks_in(entry))


def storage_waivers(site: Any, cluster: Any) -> tuple[str, ...]:
    return tuple(waiver for entry in entries_of(site, cluster) for waiver in profile_of(entry).waivers)


def storage_steps(site: Any, cluster: Any, phase: Phase) -> list[str]:
    """Return the names of a cluster's storage steps in one phase."""
    return [entry.name for entry in entries_of(site, cluster) if phase in profile_of(entry).steps]


def storage_hooks(site: Any, phase: Phase) -> Iterator[StorageHook]:
    """Yield the storage steps of all clusters in one phase."""
    by_name: dict[str, set[Entry]] = {}
    for entry in dict.fromkeys(entry for cluster in site.clusters for entry in entries_of(site, cluster)):
        if phase in profile_of(entry).steps:
            by_name.setdefault(entry.name, set()).add(entry)
    for name, entries in by_name.items():
        profiles = list(map(profile_of, entries))
        yield StorageHook(
            name=name,
            container=HookContainer(image=site.image.reference),
            timeout=f"{max(patience(entry, phase) for entry in entries) + TIME_TO_END}s",
            kind=next(iter(entries)).kind,
            changes=any(each.steps[phase].changes for each in profiles),
            later_changes=any(each.changes_anything and not each.steps[phase].changes for each in profiles),
        )
