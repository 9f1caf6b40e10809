"""The databases that the wipe of a freed host could destroy."""

from collections.abc import Iterator
from dataclasses import replace

from guards.kube.api.client import Client
from guards.shared.storage import Entry
from guards.storage.cloudnativepg.holds import last_copies
from guards.storage.cloudnativepg.objects import read_state
from guards.storage.copies import LastCopy, Wipe
from guards.storage.unguarded.reading import volumes_on_disks
from guards.storage.volumes import NODE, read_node


def lost_by(wipe: Wipe, entry: Entry, reader: Client) -> Iterator[LastCopy]:
    nodes = reader.list(NODE, "", "", read_node)
    state = read_state(reader, entry.namespace, nodes)
    state = replace(state, ready_nodes=state.ready_nodes - wipe.leaving)
    # Once its Node is deleted, a volume is known only by the label in its affinity, which need not be the Node's name.
    other_nodes = {node.name for node in nodes} - {wipe.node}
    volumes = [volume for volume in volumes_on_disks(reader, nodes) if volume.node not in other_nodes]
    return last_copies(state, volumes)
