"""Find the node-local PersistentVolumes: those whose data is on one Node's disks, and is lost when that is wiped.

Kubernetes has no field for this. A volume counts as node-local if its node affinity selects a single Node, unless its
driver always keeps data outside the machines (`EXTERNAL_DRIVERS`). A `local` or `hostPath` volume without such an
affinity is attributed to the Nodes whose pods mount it.
"""

from collections.abc import Collection
from dataclasses import dataclass
from itertools import chain

from guards.kube.access import ANY_LABELS, CLAIM, CLUSTER_WIDE
from guards.kube.api.client import Client
from guards.kube.fields import (
    get_list,
    get_owner,
    get_str,
    require_str,
)
from guards.kube.ports import Object
from guards.storage.affinity import Node, find_pinned_nodes, index_by_label
from guards.storage.volumes import NODE, VOLUME, Volume, list_pods_in, read_node, read_volume

EXTERNAL_DRIVERS = frozenset({
    # Clouds and hypervisors
    "ebs.csi.aws.com", "efs.csi.aws.com", "fsx.csi.aws.com", "awsElasticBlockStore",
    "disk.csi.azure.com", "file.csi.azure.com", "azureDisk", "azureFile", "pd.csi.storage.gke.io", "gcePersistentDisk",
    "cinder.csi.openstack.org", "cinder", "csi.vsphere.vmware.com", "vsphereVolume",
    "csi.hetzner.cloud", "dobs.csi.digitalocean.com",
    # Appliances
    "csi.trident.netapp.io", "csi.san.synology.com", "csi.hpe.com", "block.csi.ibm.com", "fc",
    "csi-powermax.dellemc.com", "csi-powerstore.dellemc.com", "csi-isilon.dellemc.com", "csi-unity.dellemc.com",
})  # fmt: skip
"""Protocols such as NFS, iSCSI, SMB and RBD are missing on purpose: the machines themselves can serve them."""

ClaimMounts = Collection[tuple[str, str]]  # each claim, as `NAMESPACE/NAME`, with a Node whose pod mounts it


@dataclass(frozen=True, slots=True)
class LocalVolume:
    """A node-local volume, and the name of the Node that has its data."""

    node_name: str
    volume: Volume


def read_local_volumes(reader: Client, nodes: Collection[Node] | None = None) -> list[LocalVolume]:
    """Return the bound node-local volumes of a cluster, by claim. Raises KubeError.

    The account needs `guards.shared.workload_access.VOLUME_ACCESS`. Generic ephemeral volumes, which end with
    their pod, are left out.
    """
    all_volumes = reader.list(VOLUME, CLUSTER_WIDE, ANY_LABELS, read_volume)
    candidates = [volume for volume in all_volumes if volume.is_bound and _may_be_local(volume)]
    if not candidates:
        return []

    nodes = reader.list(NODE, CLUSTER_WIDE, ANY_LABELS, read_node) if nodes is None else nodes
    ephemeral = read_ephemeral_claims(reader)
    volumes = [volume for volume in candidates if volume.claim_uid not in ephemeral]
    volume_nodes = nodes_by_volume(reader, volumes, nodes)

    local: list[LocalVolume] = []
    for volume in volumes:
        local += (LocalVolume(node, volume) for node in volume_nodes[volume.name])
    return sorted(local, key=lambda placement: (placement.volume.claim_key, placement.node_name))


def _may_be_local(volume: Volume) -> bool:
    return volume.is_local_or_host_path or bool(volume.node_affinity_terms)


def read_ephemeral_claims(reader: Client) -> set[str]:
    """Return the UIDs of the claims that end with their pod."""
    uids = reader.list(CLAIM, CLUSTER_WIDE, ANY_LABELS, _uid_if_ephemeral)
    return {uid for uid in uids if uid}


def nodes_by_volume(
    reader: Client, volumes: Collection[Volume], nodes: Collection[Node], mounts: ClaimMounts | None = None
) -> dict[str, set[str]]:
    """Return the Nodes that have each volume, by its name. A volume that is not node-local has none.

    Pass `mounts` if all pods have been listed already.
    """
    by_label = index_by_label(nodes)
    affinities = {volume.node_affinity_terms for volume in volumes}
    pinned = {terms: find_pinned_nodes(terms, nodes, by_label) for terms in affinities}
    volume_nodes: dict[str, set[str]] = {}
    for volume in volumes:
        if volume.source.driver in EXTERNAL_DRIVERS:
            # The affinity of an external volume names a zone, which may have only one Node.
            volume_nodes[volume.name] = set()
        else:
            volume_nodes[volume.name] = pinned[volume.node_affinity_terms]

    # A `local` or `hostPath` volume that no affinity pins is on whichever Node mounts it.
    bound_paths = [volume for volume in volumes if volume.is_local_or_host_path and volume.is_bound]
    unpinned_paths = [volume for volume in bound_paths if not volume_nodes[volume.name]]
    return volume_nodes | _read_mounting_nodes(reader, unpinned_paths, mounts)


def _read_mounting_nodes(
    reader: Client, volumes: Collection[Volume], mounts: ClaimMounts | None
) -> dict[str, set[str]]:
    """Return the Nodes whose pods mount each volume, by the volume's name."""
    if mounts is None:
        namespaces = {volume.claim_key.partition("/")[0] for volume in volumes}
        mounts = list(chain.from_iterable(list_pods_in(reader, namespaces, parse_claim_mounts)))
    nodes_by_claim: dict[str, set[str]] = {}
    for claim, node_name in mounts:
        nodes_by_claim.setdefault(claim, set()).add(node_name)
    return {volume.name: nodes_by_claim.get(volume.claim_key, set()) for volume in volumes}


def _uid_if_ephemeral(claim: Object) -> str:
    return require_str(claim, "metadata", "uid") if get_owner(claim).kind == "Pod" else ""


def parse_claim_mounts(pod: Object) -> ClaimMounts:
    """Return each claim of a scheduled pod, with the pod's Node."""
    namespace = require_str(pod, "metadata", "namespace")
    node = get_str(pod, "spec", "nodeName")
    claims = (get_str(volume, "persistentVolumeClaim", "claimName") for volume in get_list(pod, "spec", "volumes"))
    return [(f"{namespace}/{claim}", node) for claim in claims if claim and node]
