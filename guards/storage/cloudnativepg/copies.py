"""Report to the preconditions where CloudNativePG keeps its data, and which Nodes must not be removed.

A PostgreSQL instance on node-local volumes loses its data with its machine. That is harmless only while an instance
on another Node has the same data. This module reads the state, and `holds` and `drains` decide.
"""

from guards.kube.access import ANY_LABELS, CLUSTER_WIDE
from guards.kube.api.client import Client
from guards.shared.storage import StorageEntry
from guards.storage.cloudnativepg.drains import find_blocked_drains, find_operator_managed_pdbs
from guards.storage.cloudnativepg.holds import find_last_copies, find_shortages
from guards.storage.cloudnativepg.objects import read_state
from guards.storage.copies import StorageReport
from guards.storage.unguarded.reading import read_volumes_on_disks
from guards.storage.volumes import NODE, read_node


def copies(entry: StorageEntry, reader: Client) -> StorageReport:
    """Read the PostgreSQL Clusters and the node-local volumes, and return what the preconditions need to know."""
    nodes = reader.list(NODE, CLUSTER_WIDE, ANY_LABELS, read_node)
    volumes = read_volumes_on_disks(reader, nodes)
    state = read_state(reader, entry.namespace, nodes)

    covered_claims = frozenset(str(claim) for claim in state.claims if state.cluster_of(claim))
    node_holds = (*find_last_copies(state, volumes), *find_blocked_drains(state, volumes))
    data_nodes = frozenset(local.node_name for local in volumes if local.volume.claim_key in covered_claims)
    return StorageReport(
        covered_claim_names=covered_claims,
        node_holds=node_holds,
        operator_managed_pdb_names=find_operator_managed_pdbs(state),
        replica_shortages=tuple(find_shortages(state)),
        data_node_names=data_nodes,
    )
