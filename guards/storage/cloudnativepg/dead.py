"""What CloudNativePG cannot prove about the databases on a faulty Node.

The evidence is a Ready primary on another Node that is Ready. That Node's kubelet keeps the pod's readiness current, so
the rules for a freed host need no addition. If the primary was on the dead Node, the failover must have finished.

A Node that is up may have a primary that works, which only its drain would switch over. All other instances of that
Cluster must then be Ready.
"""

from collections.abc import Iterator

from guards.kube.access import ANY_LABELS, CLUSTER_WIDE
from guards.kube.api.client import Client
from guards.shared.messages.remedies import inspection_remedy
from guards.shared.storage import StorageEntry
from guards.storage.cloudnativepg.copies import find_last_copies
from guards.storage.cloudnativepg.freed import find_wipe_losses
from guards.storage.cloudnativepg.objects import read_state
from guards.storage.cloudnativepg.rules import find_instances_on_node
from guards.storage.copies import FaultyNode, NodeHold
from guards.storage.unguarded.reading import read_volumes_on_disks
from guards.storage.volumes import NODE, read_node


def find_unproven_copies(faulty: FaultyNode, entry: StorageEntry, reader: Client) -> Iterator[NodeHold]:
    """Return the claims on the Node whose PostgreSQL Cluster is not known to go on without them."""
    if faulty.is_up:
        return _find_needed_instances(faulty.name, entry, reader)
    return find_wipe_losses(faulty.as_wipe(reader.now()), entry, reader)


def _find_needed_instances(node_name: str, entry: StorageEntry, reader: Client) -> Iterator[NodeHold]:
    nodes = reader.list(NODE, CLUSTER_WIDE, ANY_LABELS, read_node)
    state = read_state(reader, entry.namespace, nodes)
    volumes = [volume for volume in read_volumes_on_disks(reader, nodes) if volume.node_name == node_name]
    yield from find_last_copies(state, volumes)

    own = {recorded.instance for recorded in find_instances_on_node(node_name, state, volumes)}
    for cluster in state.clusters:
        instances = state.instances_of(cluster)
        serving = set(filter(state.is_serving, instances))
        if serving & own and len(serving | (instances & own)) < cluster.desired_instance_count:
            text = f"PostgreSQL Cluster {cluster} has a Ready instance on Node {node_name}, and lacks one elsewhere"
            wait = inspection_remedy(f"wait for {cluster}, or find the cause", cluster.kubectl_command("describe"))
            yield NodeHold(node_name, str(cluster), text, remedies=(wait,))
