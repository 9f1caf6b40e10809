"""What the wipe of a freed host could cost Ceph. Only Rook's objects are read, because a run may not use the toolbox.

A host is *freed* when its Machine is gone, but its disks are still intact.

The host's pods have gone with its Node, so any daemon without a pod on another Node may have its data there.
"""

from collections.abc import Iterator, Sequence
from datetime import datetime, timedelta

from guards.core.wording import few
from guards.kube.api.client import Client
from guards.kube.fields import instant
from guards.kube.ports import Object
from guards.shared.remedies import inspection
from guards.shared.storage import Entry
from guards.storage.copies import LastCopy, Wipe
from guards.storage.rook import holds
from guards.storage.rook.copies import POOL_OWNERS, count_monitors, read_daemons
from guards.storage.rook.objects import (
    CEPH_CLUSTER,
    DEPLOYMENT,
    HOSTNAME,
    MONITORS,
    OSDS,
    Daemon,
    OsdDeployment,
    ceph_command,
    health,
    osd_deployment,
)
from guards.storage.rook.profile import STATUS_SECONDS

_ALARMING = ("OBJECT_UNFOUND", "PG_DAMAGED", "PG_AVAILABILITY", "MGR_DOWN", "error")
"""The health codes that one missing host does not explain. Rook reports `error` if it cannot reach Ceph."""


def lost_by(wipe: Wipe, entry: Entry, reader: Client) -> Iterator[LastCopy]:
    namespace = entry.namespace
    look = inspection("see what Ceph lacks", ceph_command(namespace, "health detail"))
    for name, text in (*_of_monitors(wipe, namespace, reader), *_of_osds(wipe, namespace, reader)):
        yield LastCopy(wipe.node, f"{namespace}/{name}", text, (look,))


def _of_monitors(wipe: Wipe, namespace: str, reader: Client) -> Iterator[tuple[str, str]]:
    """Yield a name for waivers and a cause, if the monitors have no majority without the hosts to be wiped."""
    monitors = read_daemons(reader, namespace, MONITORS)
    total = max(len(monitors), count_monitors(reader, namespace))
    staying = [monitor for monitor in monitors if monitor.node not in wipe.leaving]
    if len(staying) < total and 2 * sum(monitor.ready for monitor in staying) <= total:
        yield "rook-ceph-mon", f"the monitors of Ceph in {namespace} have no quorum on the other Nodes"


def _of_osds(wipe: Wipe, namespace: str, reader: Client) -> Iterator[tuple[str, str]]:
    """Yield a name for waivers and a cause, for each sign that Ceph may still need the OSDs on those hosts."""
    osds = reader.list(DEPLOYMENT, namespace, OSDS, osd_deployment)
    pods = {f"rook-ceph-osd-{pod.name}": pod for pod in read_daemons(reader, namespace, OSDS)}
    leaving = [osd for osd in osds if _may_be_leaving(osd, pods.get(osd.name), wipe)]
    if not leaving:
        return
    missing = [osd for osd in osds if osd in leaving or not (pods[osd.name].ready if osd.name in pods else osd.running)]
    names = few(osd.name for osd in missing)
    for kind in POOL_OWNERS:
        for owner in reader.list(kind, namespace, "", dict):
            if not all(_can_spare(pool, missing) for pool in holds.pools_of(owner)):
                name = owner["metadata"]["name"]
                yield name, f"{kind.name} {namespace}/{name} may have no complete copy without {names}"

    clusters = reader.list(CEPH_CLUSTER, namespace, "", dict)
    if not clusters:
        yield "rook-ceph-osd", f"no CephCluster in {namespace} reports the health of its OSDs"
    for cluster in clusters:
        if cause := _why_unsafe(cluster, reader.now()):
            yield health(cluster).cluster, f"Ceph in {namespace} {cause}"


def _may_be_leaving(osd: OsdDeployment, pod: Daemon | None, wipe: Wipe) -> bool:
    if not osd.selector:  # it is portable, so its volume is on no host
        return False
    if pod is not None:
        return pod.node in wipe.leaving
    return not osd.running or osd.selector.get(HOSTNAME) in wipe.leaving


def _can_spare(pool: Object, missing: Sequence[OsdDeployment]) -> bool:
    """Return whether a Ceph pool keeps all its data without the `missing` OSDs."""
    spare = holds.spare_copies(pool)
    domains = {osd.name if pool.get("failureDomain") == "osd" else osd.host or osd.name for osd in missing}
    return spare is None or len(domains) <= spare


def _why_unsafe(cluster: Object, now: datetime) -> str:
    """Return why the CephCluster's health forbids the wipe, or "" if it does not.

    Unlike Rook's other objects, the health covers pools that were made by hand, and a failed disk under a running OSD.
    """
    checked_at = instant(cluster, "status", "ceph", "lastChecked")
    if checked_at is None or now - checked_at >= timedelta(seconds=STATUS_SECONDS):
        return "has no current status, so Rook's operator may be down"
    codes = [code for code in health(cluster).codes if code in _ALARMING]
    return f"reports {', '.join(codes)}" if codes else ""
