"""The notes of `export` about settings that are valid, but change nothing, may be misspelt, or contradict each other.

For example, a `storage` entry may say `disks: kept` although the cluster runs on Sidero Metal, which erases a freed
host. Or `volumes` may say `data: external`, which tells runs that the data survives the wipe of a machine, for a driver
that keeps it on the machines' own disks, such as Longhorn's. That is probably a mistake which could lose data.
"""

from collections.abc import Iterator

from guards.core.wording.phrases import join_truncated
from guards.flags import read_parameters
from guards.parameters import Parameters, Remediate
from guards.shared.durations import format_duration
from guards.shared.messages.sentences import format_with_remedies
from guards.shared.messages.text import did_you_mean
from guards.shared.storage import Data, StorageKind
from guards.storage.contradictions import SIDERO_ERASURE, Contradiction, RemovalCircumstances, find_contradictions
from guards.storage.unguarded.drivers import CephLocations, identify_backend, system_name
from guards.storage.volumes import VolumeSource
from workflows.site import Site
from workflows.site.sections.clusters import Cluster, iter_pool_entries
from workflows.site.storage_levels import cluster_storage_entries, volume_declarations

_POOL_RULES = ("minor-skip", "downgrade", "kubelet-skew", "version-skew")
"""The rules whose waiver, written as RULE/NAME, has the name of a pool as its NAME."""


def collect_setting_notes(site: Site) -> Iterator[str]:
    yield from _unknown_worker_notes(site)
    yield from _worker_order_notes(site)
    yield from _exemption_typo_notes(site)
    yield from _ineffective_setting_notes(site)
    yield from manual_start_notes(site)
    yield from _late_stuck_after_notes(site)
    yield from _storage_conflict_warnings(site)
    yield from _ignored_storage_warnings(site)
    yield from external_volume_warnings(site)


def _unknown_worker_notes(site: Site) -> Iterator[str]:
    """Yield a note for each name in `workerOrder` that is not a worker pool in the config file.

    This is not an error, because the user may define more MachineDeployments in their own manifests.
    """
    for cluster in site.enforced:
        pool_names = [pool.name for pool in cluster.workers]
        # Without `replicas`, the entries only add settings to some pools, so the list is likely to be incomplete.
        is_list_complete = any(pool.replicas for pool in cluster.workers)
        for name in cluster.worker_order:
            if name in pool_names:
                continue
            typo_hint = did_you_mean(name, pool_names)
            if is_list_complete or typo_hint:
                key = f"workerOrder of {cluster.namespace}/{cluster.name}"
                yield f"{key}: {name} is not listed in its workers{typo_hint}"


def _worker_order_notes(site: Site) -> Iterator[str]:
    """Yield a note if pools do not roll out as `workers` lists them. Only entries with `replicas` set the order."""
    for cluster in site.enforced:
        if cluster.worker_order:
            continue

        pools = [pool for pool in cluster.workers if pool.name not in cluster.exempt.machine_deployments]
        listed_order = [pool.name for pool in pools]
        rollout_order = [pool.name for pool in pools if pool.replicas]
        rollout_order += sorted(pool.name for pool in pools if not pool.replicas)
        if rollout_order != listed_order:
            yield (
                f"the workers of {cluster.namespace}/{cluster.name} roll out in the order {', '.join(rollout_order)}; "
                f"for the listed order, set workerOrder: [{', '.join(listed_order)}]"
            )


def _exemption_typo_notes(site: Site) -> Iterator[str]:
    """Yield a "did you mean" note for each name under `exempt` that looks like a typo of a configured worker pool.

    This is only a note, because the name may belong to a real pool that the user defines outside the config file.
    """
    for cluster in site.clusters:
        pool_names = [pool.name for pool in cluster.workers]
        exempt = cluster.exempt.machine_deployments
        candidates = [name for name in pool_names if name not in exempt]
        for name in exempt:
            if name in pool_names:
                continue
            typo_hint = did_you_mean(name, candidates)
            if typo_hint:
                key = f"exempt.machineDeployments of {cluster.namespace}/{cluster.name}"
                yield f"{key}: {name} is not listed in its workers{typo_hint}"


def _ineffective_setting_notes(site: Site) -> Iterator[str]:
    """Yield a note for each setting that watch mode ignores, and for waivers that may match nothing."""
    for cluster in site.clusters:
        if cluster.worker_order and not site.enforces(cluster):
            yield f"workerOrder of {cluster.namespace}/{cluster.name} has no effect in watch mode"
    if site.preconditions.probes and "preconditions" in site.model_fields_set and not site.enforced:
        yield "preconditions: a run in watch mode verifies only the versions"
    yield from _unmatched_waiver_notes(site)


def manual_start_notes(site: Site) -> Iterator[str]:
    """Yield a note if nothing starts runs, unless `trigger: false` on every cluster says that nothing should."""
    if site.events.enabled or site.backstop_starts_runs or not any(cluster.trigger for cluster in site.clusters):
        return
    backstop = "the backstop only notifies" if site.backstop_mode else "so is backstop"
    yield (
        f"no run starts by itself: events.enabled is false, and {backstop}. "
        "Next: after each commit, run capi-rollout submit, or set backstop: continue"
    )


def _unmatched_waiver_notes(site: Site) -> Iterator[str]:
    """Yield notes about the waivers that name something other than a configured pool.

    A waiver such as `host-power/server-3` turns off one precondition for one object. The config file lists no
    hosts, images or claims, and may omit pools. Unless the name looks like a misspelt pool, it is only reported as
    unchecked.
    """
    waivers = list(site.preconditions.waive)
    pool_names = []
    for cluster in site.clusters:
        waivers += cluster.preconditions.waive
        pool_names += [entry.pool.name for entry in iter_pool_entries(cluster)]

    unchecked_waivers = []
    for waiver in dict.fromkeys(waivers):
        rule, _, name = waiver.partition("/")
        if not name or name.partition("/")[0] in pool_names:
            continue
        should_name_a_pool = rule in _POOL_RULES and "*" not in name
        hint = did_you_mean(name, pool_names) if should_name_a_pool else ""
        if hint:
            yield f"the waiver {waiver} names no pool of the config file{hint}"
        else:
            unchecked_waivers.append(waiver)
    if unchecked_waivers:
        names = join_truncated(unchecked_waivers)
        yield f"not checked: whether these waivers match anything, which a run logs [{names}]"


def _late_stuck_after_notes(site: Site) -> Iterator[str]:
    """Yield a note if a run times out before a machine counts as stuck, with the clusters concerned."""
    affected_clusters: dict[str, list[str]] = {}
    for cluster in site.clusters:
        values = site.parameters_of(cluster.namespace, cluster.name)
        if text := _describe_late_stuck_after(read_parameters({"clusterName": cluster.name, **values})):
            affected_clusters.setdefault(text, []).append(f"{cluster.namespace}/{cluster.name}")
    for text, clusters in affected_clusters.items():
        yield f"in {join_truncated(clusters)}, {text}"


def _describe_late_stuck_after(parameters: Parameters) -> str:
    timeouts = {"controlPlaneTimeout": parameters.control_plane_timeout, "workersTimeout": parameters.workers_timeout}
    too_short = [name for name, timeout in timeouts.items() if timeout <= parameters.stuck_after]
    if not too_short:
        return ""
    limits = " and ".join(f"{name} ({format_duration(timeouts[name])})" for name in too_short)
    effect = "a run times out before it reports a stuck machine"
    if parameters.max_remediations:
        effect = "a run refuses to start, because it could never remediate"
    return (
        f"stuckAfter ({format_duration(parameters.stuck_after)}) is not shorter than {limits}, so {effect}. "
        f"Next: raise {' and '.join(too_short)} under parameters, or lower stuckAfter"
    )


def _storage_conflict_warnings(site: Site) -> Iterator[str]:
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


def _ignored_storage_warnings(site: Site) -> Iterator[str]:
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
        override = own_entries.get(storage.spec().name)
        if override is None:
            continue
        if "grace" not in override.model_fields_set and override.spec().grace_seconds != storage.spec().grace_seconds:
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
    remediates = site.remediation.enabled and int(parameters["maxRemediations"]) > 0
    return RemovalCircumstances(
        disk_erasure=SIDERO_ERASURE if cluster.uses_sidero else None,
        remediation_may_delete=remediates and parameters.get("remediate") == Remediate.REBOOT_DELETE,
    )


def external_volume_warnings(site: Site) -> Iterator[str]:
    """Yield a warning for each driver that is declared external, but usually stores its data on the machines.

    That is not an error, because a machine's disks can themselves be on a storage network.
    """
    drivers = set()
    for cluster in site.enforced:
        for declaration in volume_declarations(site, cluster):
            if declaration.data is not Data.EXTERNAL or not declaration.driver:
                continue
            # The driver is judged by its name alone, because `export` cannot read the cluster.
            backend = identify_backend(VolumeSource(driver=declaration.driver), frozenset(), CephLocations())
            if not backend.can_be_external():
                drivers.add(declaration.driver)

    for driver in sorted(drivers):
        yield (
            f"warning: volumes calls the driver {driver} external, but it usually keeps its data on the machines. "
            "Runs do not wait for that data. Next: use a `storage` entry or a check instead (docs/storage.md)"
        )
