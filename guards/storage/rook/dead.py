"""What Rook's objects cannot prove about the data on a dead Node.

The rules are those for a freed host, on a status that Rook has read after Ceph could notice the failure. With wiped
disks, the step before the machine then asks Ceph itself about every placement group.
"""

from collections.abc import Iterator

from guards.kube.access import ANY_LABELS
from guards.kube.api.client import Client
from guards.shared.messages.remedies import inspection_remedy
from guards.shared.storage import StorageEntry
from guards.storage.copies import DeadNode, NodeHold
from guards.storage.rook.freed import find_wipe_losses
from guards.storage.rook.objects import CEPH_CLUSTER, parse_health


def find_unproven_copies(dead: DeadNode, entry: StorageEntry, reader: Client) -> Iterator[NodeHold]:
    """Yield each reason why Ceph may need a monitor or an OSD on the Node."""
    namespace = entry.namespace
    for health in reader.list(CEPH_CLUSTER, namespace, ANY_LABELS, parse_health):
        age = reader.now() + reader.server_ahead() - health.checked_at if health.checked_at else None
        if age is None or not dead.is_noticed(age):
            text = f"Ceph in {namespace} has no status that is newer than the failure"
            pods = f"kubectl -n {namespace} get pods -o wide -l app=rook-ceph-operator"
            inspect = inspection_remedy("see whether Rook's operator runs", pods)
            yield NodeHold(dead.name, f"{namespace}/{health.ceph_cluster_name}", text, remedies=(inspect,))
            return
    yield from find_wipe_losses(dead.as_wipe(reader.now()), entry, reader)
