"""What the `storage` entries add to a cluster's checks, hooks and waivers."""

from collections.abc import Iterable, Iterator
from dataclasses import replace

from guards.shared.check_specs import MISSING_VOLUME, Check, LinstorCheck
from guards.shared.hooks import Phase
from guards.shared.storage import Entry, StorageKind
from guards.storage.profile import TIME_TO_END, patience, profile_of
from workflows.site.clusters import Cluster
from workflows.site.hooks import Hook, HookContainer
from workflows.site.keys import SiteKeys


class StorageHook(Hook):
    """The step of a storage system in one phase. All clusters share its template; each call carries its own entry."""

    kind: StorageKind
    changes: bool
    """Whether it changes the system in any cluster."""
    later_changes: bool
    """Whether, in any cluster, only another phase does."""


def entries_of(site: SiteKeys, cluster: Cluster) -> tuple[Entry, ...]:
    """Return a cluster's storage systems: the top-level ones, replaced or extended by its own. Empty in watch mode."""
    entries = (each.spec() for each in (*site.storage, *cluster.storage))
    return tuple({entry.name: entry for entry in entries}.values()) if site.enforces(cluster) else ()


def require_no_overlap(site: SiteKeys) -> None:
    """Raise ValueError if two entries of a cluster cover the same data: they could disagree about its disks."""
    for cluster in site.clusters:
        entries = entries_of(site, cluster)
        everywhere = {entry.kind for entry in entries if not entry.namespace}
        if twin := next((entry for entry in entries if entry.namespace and entry.kind in everywhere), None):
            raise ValueError(
                f"cluster {cluster.name}: storage lists {twin.kind} for all namespaces and for {twin.namespace}; "
                "give each entry a namespace, or keep one"
            )


def checks_in(entry: Entry) -> tuple[Check, ...]:
    """Return an entry's checks. Their names contain a slash, which those of the config file cannot."""
    return tuple(replace(check, name=f"{entry.name}/{check.name}") for check in profile_of(entry).checks)


def storage_checks(site: SiteKeys, cluster: Cluster) -> tuple[Check, ...]:
    waivers = (*site.preconditions.waive, *cluster.preconditions.waive)
    checks: list[Check] = []
    for entry in entries_of(site, cluster):
        checks += (_with_waivers(check, waivers) for check in checks_in(entry))
    return tuple(checks)


def _with_waivers(check: Check, waivers: Iterable[str]) -> Check:
    if not isinstance(check.source, LinstorCheck):
        return check
    patterns = [waiver.removeprefix(MISSING_VOLUME) for waiver in waivers if waiver.startswith(MISSING_VOLUME)]
    return replace(check, source=replace(check.source, may_be_missing=",".join(patterns)))


def storage_waivers(site: SiteKeys, cluster: Cluster) -> tuple[str, ...]:
    return tuple(waiver for entry in entries_of(site, cluster) for waiver in profile_of(entry).waivers)


def storage_steps(site: SiteKeys, cluster: Cluster, phase: Phase) -> list[str]:
    """Return the names of a cluster's storage steps in one phase."""
    return [entry.name for entry in entries_of(site, cluster) if phase in profile_of(entry).steps]


def storage_hooks(site: SiteKeys, phase: Phase) -> Iterator[StorageHook]:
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
