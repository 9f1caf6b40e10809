"""The rules about settings with which a run would hold a pool's machines, however healthy the cluster is.

They read the run parameters that the tree applies, as a run does, and share a run's rules that need no cluster.
"""

from collections.abc import Iterator
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from typing import NamedTuple
from zoneinfo import ZoneInfoNotFoundError

from guards.core.gate.conditions.windows import RESUME_TIME
from guards.core.gate.machines.accounting import WRITE_GRACE
from guards.flags import BadInput, read_parameters
from guards.kube.access import CLUSTER, MACHINE_DEPLOYMENT
from guards.parameters import Parameters, Scope
from guards.shared.canary import pool_key
from guards.shared.durations import format_duration
from guards.shared.groups import group_pairs
from guards.shared.preconditions import is_waived
from guards.shared.storage import Disks
from guards.shared.windows import upcoming_occurrences
from guards.storage import contradictions
from workflows.gitops.appliers.model import Applier
from workflows.gitops.clusters import topology
from workflows.gitops.clusters.exempt import find_run_parameters, is_exempt
from workflows.gitops.clusters.pairs import ClusterKey, cluster_key_of
from workflows.gitops.clusters.references import TEMPLATE_SPEC_PATH, list_references, resolve_references
from workflows.gitops.findings import VerifyFinding, make_error, make_warning
from workflows.gitops.objects import Object, may_be_same_namespace
from workflows.gitops.tree import Tree

_READ_PARAMETERS = ("enforce", "windows", "checks", "storage", "waive")
_REFERENCE_DATE = datetime(2030, 1, 1, tzinfo=UTC)
"""Windows repeat weekly, so a fixed date keeps the result independent of the current one."""


class _GatedPool(NamedTuple):
    """A pool that waits for permits, or a Cluster whose topology defines such pools."""

    applier: Applier
    manifest: Object
    cluster: ClusterKey
    parameters: Parameters

    @property
    def is_worker_pool(self) -> bool:
        return self.manifest.is_kind(MACHINE_DEPLOYMENT)


def _find_gated_pools(tree: Tree, parameter: str) -> Iterator[_GatedPool]:
    """Yield the pools of the enforced clusters that set this run parameter."""
    for applier, manifest in tree.readable_objects:
        has_topology = manifest.is_kind(CLUSTER) and manifest.root.at(*topology.TOPOLOGY_PATH)
        if not (manifest.is_pool or has_topology) or manifest.is_scaled_to_zero:
            continue
        cluster = cluster_key_of(tree, (applier, manifest))
        values = find_run_parameters(tree, applier, cluster.namespace, cluster.cluster_name)
        if not values.get(parameter) or (manifest.is_pool and is_exempt(tree, applier, manifest, manifest)):
            continue
        with suppress(BadInput):  # the export is then not what the config file says
            parameters = read_parameters(
                {"clusterName": cluster.cluster_name} | {k: values[k] for k in _READ_PARAMETERS if k in values}
            )
            if parameters.enforce:
                yield _GatedPool(applier, manifest, cluster, parameters)


def check_windows(tree: Tree) -> Iterator[VerifyFinding]:
    """Report each pool whose fixed delays, such as a check's `stableFor`, fill the longest maintenance window."""
    for pool in _find_gated_pools(tree, "windows"):
        scope = Scope.WORKERS if pool.is_worker_pool else Scope.CONTROL_PLANE
        longest = longest_window(pool.parameters)
        overhead = window_overhead(pool.parameters, pool_key(scope, pool.manifest.name))
        if longest is not None and longest <= overhead:
            text = (
                f"needs {format_duration(overhead)} before a replacement can start, but the longest of the windows "
                f"{pool.parameters.windows} lasts {format_duration(longest)}, so no run can proceed; "
                "lengthen `windows` or shorten `stableFor` in rollout.yaml"
            )
            yield make_error("no-window", pool.manifest, pool.manifest.place(), text)


def longest_window(parameters: Parameters) -> timedelta | None:
    """Return the length of the longest maintenance window, or None if this machine does not know a time zone."""
    try:
        occurrences = upcoming_occurrences(parameters.windows, _REFERENCE_DATE)
    except ZoneInfoNotFoundError:
        return None
    return max(end.astimezone(UTC) - begin for begin, end in occurrences)


def window_overhead(parameters: Parameters, key: str) -> timedelta:
    """Return the time that a window must allow besides the replacement itself, for the pool of this `pool_key`.

    `WRITE_GRACE` covers a removal that still takes effect shortly after its permit is revoked. A health check with
    `stableFor` adds that period, and `RESUME_TIME` for the suspended Workflow to resume and start checking.
    """
    stable_seconds = max((check.stable_seconds for check in parameters.checks if check.pool in ("", key)), default=0)
    if not stable_seconds:
        return WRITE_GRACE
    return WRITE_GRACE + timedelta(seconds=stable_seconds) + RESUME_TIME


class _Erasure(NamedTuple):
    erasure: contradictions.DiskErasure
    is_certain: bool = True  # False if the hosts decide, and the tree does not show that all of them erase


def check_kept_disks(tree: Tree) -> Iterator[VerifyFinding]:
    """Report each pool whose provider erases the disks that a `storage` entry calls kept.

    A run holds only the machines that have data, and git does not show which those are. So this is an error only if
    all workers are erased, or all machines of a cluster without workers.
    """
    for pools in group_pairs((pool.cluster, pool) for pool in _find_gated_pools(tree, "storage")).values():
        erasures = [(pool, erasure) for pool in pools for erasure in _find_erasures(tree, pool)]
        of_workers = [erasure for pool, erasure in erasures if pool.is_worker_pool]
        likely_with_data = of_workers or [erasure for _, erasure in erasures]
        is_held = all(each and each.is_certain and each.erasure.disks is Disks.WIPED for each in likely_with_data)
        make_finding = make_error if is_held else make_warning
        manifests_by_cause = group_pairs(
            (cause, pool.manifest)
            for pool, erasure in erasures
            if erasure
            for cause in _describe_holds(pool.parameters, erasure.erasure)
        )
        for cause, manifests in manifests_by_cause.items():
            names = ", ".join(dict.fromkeys(manifest.name for manifest in manifests))
            text = f"a run holds the machines with data in {names}, because {cause}"
            yield from (make_finding("storage-setup", manifest, manifest.place(), text) for manifest in manifests)


def _describe_holds(parameters: Parameters, erasure: contradictions.DiskErasure) -> Iterator[str]:
    circumstances = contradictions.RemovalCircumstances(disk_erasure=erasure)
    for entry in parameters.storage:
        for each in contradictions.find_contradictions(entry, circumstances):
            if each.holds_machine and not is_waived(parameters.waive, "storage-setup", each.waiver_name):
                advice = "; or ".join(remedy.text for remedy in each.remedies)
                yield f"{each.text}; {advice}"


def _find_erasures(tree: Tree, pool: _GatedPool) -> Iterator[_Erasure | None]:
    """Yield what the provider does to the disks, for each machine template. None stands for an unknown provider."""
    referrer = pool.manifest
    if referrer.is_kind(CLUSTER):
        referrer = topology.find_cluster_class(tree, pool.applier, referrer) or referrer
    templates = [template for _, template in resolve_references(tree, pool.applier, referrer)]
    for reference in list_references(referrer):
        if reference.kind == "MetalMachineTemplate":
            yield _Erasure(contradictions.SIDERO_ERASURE)
        elif reference.kind == "Metal3MachineTemplate":
            yield _metal3_erasure(tree, pool, next(filter(reference.points_to, templates), None))
        elif reference.kind.endswith("MachineTemplate"):
            yield None


def _metal3_erasure(tree: Tree, pool: _GatedPool, template: Object | None) -> _Erasure:
    """Metal3 copies a template's cleaning mode to the host. Without one, the host's own mode applies."""
    if template and (mode := template.root.text(*TEMPLATE_SPEC_PATH, contradictions.CLEANING_FIELD)):
        return _Erasure(contradictions.metal3_erasure({mode}))
    hosts = [
        host
        for _, host in tree.applied_objects
        if host.kind == "BareMetalHost" and may_be_same_namespace(host.namespace, pool.manifest.namespace)
    ]
    modes = {host.root.text("spec", contradictions.CLEANING_FIELD) or "metadata" for host in hosts}
    is_certain = template is not None and bool(modes) and "disabled" not in modes
    return _Erasure(contradictions.metal3_erasure(modes), is_certain)
