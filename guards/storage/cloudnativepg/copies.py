"""Which claims a `cloudnativepg` entry covers, and which of them are last copies."""

from guards.kube.api.client import Client
from guards.shared.storage import Entry
from guards.storage.cloudnativepg.holds import blocked_drains, last_copies, lifted_budgets, shortages
from guards.storage.cloudnativepg.objects import read_state
from guards.storage.copies import Copies
from guards.storage.unguarded.reading import volumes_on_disks
from guards.storage.volumes import NODE, read_node


def copies(entry: Entry, reader: Client) -> Copies:
    """Read the PostgreSQL Clusters and the node-local volumes, and return what the preconditions need to know."""
    nodes = reader.list(NODE, "", "", read_node)
    volumes = volumes_on_disks(reader, nodes)
    state = read_state(reader, entry.namespace, nodes)
    covered = frozenset(str(claim) for claim in state.claims if state.cluster_of(claim))
    last = (*last_copies(state, volumes), *blocked_drains(state, volumes))
    data_nodes = frozenset(local.node for local in volumes if local.volume.claim in covered)
    return Copies(covered, last, lifted_budgets(state), tuple(shortages(state)), data_nodes=data_nodes)
