"""The databases that the wipe of a freed host could destroy.

A host is *freed* when its Machine is gone, but its disks are still intact. An instance elsewhere may have failed since
the permit, so the last copies are determined again before the host is rebooted to be wiped.
"""

from collections.abc import Iterator
from dataclasses import replace

from guards.kube.access import ANY_LABELS, CLUSTER_WIDE
from guards.kube.api.client import Client
from guards.shared.storage import StorageEntry
from guards.storage.cloudnativepg.copies import find_last_copies
from guards.storage.cloudnativepg.objects import read_state
from guards.storage.copies import HostWipe, NodeHold
from guards.storage.unguarded.reading import read_volumes_on_disks
from guards.storage.volumes import NODE, read_node


def find_wipe_losses(wipe: HostWipe, entry: StorageEntry, reader: Client) -> Iterator[NodeHold]:
    """Return the claims on the host whose PostgreSQL Cluster could not go on without them."""
    nodes = reader.list(NODE, CLUSTER_WIDE, ANY_LABELS, read_node)
    state = read_state(reader, entry.namespace, nodes)
    state = replace(state, ready_node_names=state.ready_node_names - wipe.leaving_node_names)

    # The host's Node is usually deleted, and the label in a volume's affinity need not be that Node's name. So every
    # volume that is on no other existing Node is assumed to be on the host.
    other_nodes = {node.name for node in nodes} - {wipe.node_name}
    volumes = [volume for volume in read_volumes_on_disks(reader, nodes) if volume.node_name not in other_nodes]
    return find_last_copies(state, volumes)
