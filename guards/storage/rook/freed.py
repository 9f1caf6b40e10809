"""Find the reasons why Ceph may still need the disks of a freed host.

A host is *freed* when its Machine is gone, but its disks are still intact. Another Node may have failed since the
permit, so Ceph's monitors and OSDs (disk daemons) are examined again before the host is rebooted to be wiped.

Only Rook's Kubernetes objects are read, because the supervising step has no permission to run `ceph`. The host's pods
were deleted with its Node, so any daemon without a pod on another Node may have its data on the host.
"""

from collections.abc import Iterator, Sequence
from datetime import datetime, timedelta
from typing import NamedTuple

from guards.core.wording.phrases import join_truncated
from guards.kube.access import ANY_LABELS
from guards.kube.api.client import Client
from guards.kube.ports import Object
from guards.shared.messages.remedies import inspection_remedy
from guards.shared.storage import StorageEntry
from guards.storage.copies import HostWipe, NodeHold
from guards.storage.rook import copies
from guards.storage.rook.copies import POOL_OWNER_KINDS, count_monitors, read_daemons
from guards.storage.rook.objects import (
    CEPH_CLUSTER,
    DEPLOYMENT,
    HOSTNAME_LABEL,
    MONITOR_SELECTOR,
    OSD_SELECTOR,
    CephDaemon,
    CephHealth,
    OsdDeployment,
    ceph_command,
    parse_health,
    parse_osd_deployment,
)
from guards.storage.rook.profile import MAX_STATUS_AGE_SECONDS

_ALARMING_CODES = ("OBJECT_UNFOUND", "PG_DAMAGED", "PG_AVAILABILITY", "MGR_DOWN", "error")
"""The health codes that one missing host does not explain. Rook reports `error` if it cannot reach Ceph."""


class _WipeRisk(NamedTuple):
    """A reason not to wipe the host, and the name under which a user can waive it."""

    waiver_name: str
    cause: str


def find_wipe_losses(wipe: HostWipe, entry: StorageEntry, reader: Client) -> Iterator[NodeHold]:
    """Yield each reason why Ceph may still need a monitor or an OSD on the host."""
    namespace = entry.namespace
    inspect = inspection_remedy("see what Ceph lacks", ceph_command(namespace, "health detail"))
    risks = list(_check_monitors(wipe, namespace, reader))
    risks += _check_osds(wipe, namespace, reader)
    for risk in risks:
        yield NodeHold(wipe.node_name, f"{namespace}/{risk.waiver_name}", risk.cause, remedies=(inspect,))


def _check_monitors(wipe: HostWipe, namespace: str, reader: Client) -> Iterator[_WipeRisk]:
    """Yield a risk if the monitors have no majority without the hosts to be wiped."""
    monitors = read_daemons(reader, namespace, MONITOR_SELECTOR)
    monitor_count = max(len(monitors), count_monitors(reader, namespace))
    remaining = [monitor for monitor in monitors if monitor.node_name not in wipe.leaving_node_names]
    has_quorum = 2 * sum(monitor.is_ready for monitor in remaining) > monitor_count
    may_lose_a_monitor = len(remaining) < monitor_count
    if may_lose_a_monitor and not has_quorum:
        yield _WipeRisk("rook-ceph-mon", f"the monitors of Ceph in {namespace} have no quorum on the other Nodes")


def _check_osds(wipe: HostWipe, namespace: str, reader: Client) -> Iterator[_WipeRisk]:
    """Yield each sign that Ceph may still need the OSDs on the hosts to be wiped."""
    osds = reader.list(DEPLOYMENT, namespace, OSD_SELECTOR, parse_osd_deployment)
    pods_by_osd = {f"rook-ceph-osd-{pod.name}": pod for pod in read_daemons(reader, namespace, OSD_SELECTOR)}
    leaving_osds = [osd for osd in osds if _may_be_leaving(osd, pods_by_osd.get(osd.name), wipe)]
    if not leaving_osds:
        return

    missing_osds = [osd for osd in osds if osd in leaving_osds or not _is_running(osd, pods_by_osd.get(osd.name))]
    osd_names = join_truncated(osd.name for osd in missing_osds)
    # Each Ceph pool must survive without those OSDs. A pool owner is a Rook object whose spec defines pools.
    for kind in POOL_OWNER_KINDS:
        for pool_owner in reader.list(kind, namespace, ANY_LABELS, dict):
            if not all(_survives_without(pool, missing_osds) for pool in copies.pool_specs(pool_owner)):
                name = pool_owner["metadata"]["name"]
                yield _WipeRisk(name, f"{kind.name} {namespace}/{name} may have no complete copy without {osd_names}")

    clusters = reader.list(CEPH_CLUSTER, namespace, ANY_LABELS, parse_health)
    if not clusters:
        yield _WipeRisk("rook-ceph-osd", f"no CephCluster in {namespace} reports the health of its OSDs")
    for cluster in clusters:
        if cause := _describe_health_risk(cluster, reader.now()):
            yield _WipeRisk(cluster.ceph_cluster_name, f"Ceph in {namespace} {cause}")


def _is_running(osd: OsdDeployment, pod: CephDaemon | None) -> bool:
    return pod.is_ready if pod else osd.is_running


def _may_be_leaving(osd: OsdDeployment, pod: CephDaemon | None, wipe: HostWipe) -> bool:
    """Return whether the OSD's disk may be in one of the hosts that are to be wiped."""
    if not osd.node_selector:  # it is portable, so its volume is on no host
        return False
    if pod is not None:
        return pod.node_name in wipe.leaving_node_names
    # Without a pod, the OSD's host is uncertain, so one that is not running is assumed to be on a wiped host.
    return not osd.is_running or osd.node_selector.get(HOSTNAME_LABEL) in wipe.leaving_node_names


def _survives_without(pool_spec: Object, missing_osds: Sequence[OsdDeployment]) -> bool:
    """Return whether a Ceph pool keeps all its data without these OSDs."""
    spare_copies = copies.count_spare_copies(pool_spec)
    if spare_copies is None:  # this part of the spec defines no pool
        return True
    if pool_spec.get("failureDomain") == "osd":
        lost_domains = {osd.name for osd in missing_osds}
    else:
        # An OSD whose host is unknown counts as a host of its own.
        lost_domains = {osd.crush_host or osd.name for osd in missing_osds}
    return len(lost_domains) <= spare_copies


def _describe_health_risk(health: CephHealth, now: datetime) -> str:
    """Return why the CephCluster's health forbids the wipe, or "" if it does not.

    Unlike Rook's other objects, the health covers pools that were made by hand, and a failed disk under a running OSD.
    """
    if health.checked_at is None or now - health.checked_at >= timedelta(seconds=MAX_STATUS_AGE_SECONDS):
        return "has no current status, so Rook's operator may be down"
    codes = [code for code in health.messages_by_code if code in _ALARMING_CODES]
    return f"reports {', '.join(codes)}" if codes else ""
