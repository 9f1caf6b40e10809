"""What CloudNativePG cannot prove about the databases on a dead Node.

The evidence is a Ready primary on another Node that is Ready. That Node's kubelet keeps the pod's readiness current, so
the rules for a freed host need no addition. If the primary was on the dead Node, the failover must have finished.
"""

from collections.abc import Iterator

from guards.kube.api.client import Client
from guards.shared.storage import StorageEntry
from guards.storage.cloudnativepg.freed import find_wipe_losses
from guards.storage.copies import DeadNode, NodeHold


def find_unproven_copies(dead: DeadNode, entry: StorageEntry, reader: Client) -> Iterator[NodeHold]:
    """Return the claims on the Node whose PostgreSQL Cluster has no Ready primary elsewhere."""
    return find_wipe_losses(dead.as_wipe(reader.now()), entry, reader)
