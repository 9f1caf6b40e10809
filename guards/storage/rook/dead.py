"""What Rook's objects cannot prove about the data on a faulty Node.

The rules are those for a freed host, on a status that Rook has read after Ceph could notice the failure. With wiped
disks, or with an OSD that still works, the step before the machine then asks Ceph itself about every placement group.
"""

from collections.abc import Iterator

from guards.kube.access import ANY_LABELS
from guards.kube.api.client import Client
from guards.shared.messages.remedies import inspection_remedy
from guards.shared.storage import StorageEntry
from guards.storage.copies import FaultyNode, NodeHold
from guards.storage.rook.copies import read_daemons
from guards.storage.rook.freed import find_wipe_losses
from guards.storage.rook.objects import (
    CEPH_CLUSTER,
    DEPLOYMENT,
    OSD_SELECTOR,
    CephHealth,
    ceph_command,
    parse_health,
    parse_osd_deployment,
)

_SHORTAGE_CODES = frozenset({"OSD_DOWN", "PG_DEGRADED"})


def find_unproven_copies(faulty: FaultyNode, entry: StorageEntry, reader: Client) -> Iterator[NodeHold]:
    """Yield each reason why Ceph may need a monitor or an OSD on the Node."""
    namespace = entry.namespace
    reports = reader.list(CEPH_CLUSTER, namespace, ANY_LABELS, parse_health)
    for health in reports:
        age = reader.now() + reader.server_ahead() - health.checked_at if health.checked_at else None
        if age is None or not faulty.is_noticed(age):
            text = f"Ceph in {namespace} has no status that is newer than the failure"
            pods = f"kubectl -n {namespace} get pods -o wide -l app=rook-ceph-operator"
            inspect = inspection_remedy("see whether Rook's operator runs", pods)
            yield NodeHold(faulty.name, f"{namespace}/{health.ceph_cluster_name}", text, remedies=(inspect,))
            return
    yield from find_wipe_losses(faulty.as_wipe(reader.now()), entry, reader)

    if faulty.is_up and _has_osd_needed_elsewhere(faulty.name, namespace, reports, reader):
        text = f"Ceph in {namespace} lacks copies on another Node, and an OSD on Node {faulty.name} still works"
        inspect = inspection_remedy("see what Ceph lacks", ceph_command(namespace, "health detail"))
        yield NodeHold(faulty.name, f"{namespace}/rook-ceph-osd", text, remedies=(inspect,))


def _has_osd_needed_elsewhere(node_name: str, namespace: str, reports: list[CephHealth], reader: Client) -> bool:
    """Return whether an OSD runs on the Node, while Ceph lacks a copy that the Node's other OSDs do not explain."""
    pods = read_daemons(reader, namespace, OSD_SELECTOR)
    own = [pod for pod in pods if pod.node_name == node_name]
    if not any(pod.is_ready for pod in own):
        return False

    accounted_for = {f"rook-ceph-osd-{pod.name}" for pod in pods if pod.is_ready or pod in own}
    deployments = reader.list(DEPLOYMENT, namespace, OSD_SELECTOR, parse_osd_deployment)
    if any(osd.name not in accounted_for for osd in deployments):
        return True
    lacks_copies = any(_SHORTAGE_CODES.intersection(health.messages_by_code) for health in reports)
    return lacks_copies and all(pod.is_ready for pod in own)
