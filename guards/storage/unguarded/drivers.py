"""What a PersistentVolume shows about where its data is. A driver that is not listed here is unknown."""

import re
from collections.abc import Set
from dataclasses import dataclass
from enum import Enum, auto

from guards.shared.storage import NAMESPACES, StorageKind
from guards.storage.volumes import Source

NFS = "nfs"
"""Stands for the in-tree source and the CSI driver, so that both are one question."""
NFS_IN_CLUSTER = "nfs-in-cluster"
"""Has its own name, so that a line about a file server elsewhere does not cover it."""

_WITH_AN_ENTRY = {"driver.longhorn.io": StorageKind.LONGHORN, "linstor.csi.linbit.com": StorageKind.LINSTOR}
_REPLICATING = frozenset({
    "io.openebs.csi-mayastor", "cstor.csi.openebs.io", "jiva.csi.openebs.io", "pxd.portworx.com", "portworxVolume",
    "csi.storageos.com", "storageos", "lvm.hwameistor.io", "replicated.csi.storage.deckhouse.io", "robin",
})  # fmt: skip
_ON_THE_MACHINES = _REPLICATING | frozenset({
    "topolvm.io", "topolvm.cybozu.com", "local.csi.openebs.io", "zfs.csi.openebs.io", "directpv-min-io",
})  # fmt: skip
_EXTERNAL = frozenset({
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
_CEPH = re.compile(r"(?:(.+)\.)?(?:rbd|cephfs|nfs|nvmeof)\.csi\.ceph\.com")
_GENERATED_ID = re.compile(r"[-0-9a-f]{32,36}")
_SERVICE = re.compile(r"[^.]+\.[^.]+\.svc(\.|$)")


class Place(Enum):
    MACHINES = auto()
    EXTERNAL = auto()
    UNKNOWN = auto()


@dataclass(frozen=True, slots=True)
class Backend:
    driver: str
    """The name by which a line of `volumes` selects it."""
    place: Place
    kind: StorageKind | None = None
    """The kind of the `storage` entry that would cover it."""
    namespace: str = ""
    """The namespace of that entry. Only Rook's volumes show it; the others have the default."""

    @property
    def replicates(self) -> bool:
        """Whether it is known to spread data over several machines."""
        return self.kind is not None or self.driver in _REPLICATING


@dataclass(frozen=True, slots=True)
class Cephs:
    """Where the Cephs behind Rook's drivers are."""

    external: Set[str] = frozenset()
    """The namespaces whose CephCluster only stands for a Ceph elsewhere."""
    others: Place = Place.MACHINES


def is_ceph(source: Source) -> bool:
    return _CEPH.fullmatch(source.driver) is not None


def backend_of(source: Source, node_addresses: Set[str], cephs: Cephs) -> Backend:
    driver = source.driver
    if kind := _WITH_AN_ENTRY.get(driver):
        return Backend(driver, Place.MACHINES, kind, NAMESPACES[kind])
    if match := _CEPH.fullmatch(driver):
        return _ceph(source, match[1] or "", cephs)
    if driver in (NFS, "nfs.csi.k8s.io"):
        return _nfs(source, node_addresses)
    if driver in _ON_THE_MACHINES:
        return Backend(driver, Place.MACHINES)
    return Backend(driver, Place.EXTERNAL if driver in _EXTERNAL else Place.UNKNOWN)


def _ceph(source: Source, prefix: str, cephs: Cephs) -> Backend:
    """The prefix is the namespace of Rook's operator, which can serve several CephClusters, so it is the last guess."""
    # Rook's cluster ID is the CephCluster's namespace, except for a RADOS namespace or a subvolume group.
    named = "" if _GENERATED_ID.fullmatch(source.cluster_id) else source.cluster_id
    if not prefix:  # Ceph's own driver, whose cluster ID is usually a UUID. One that is a name may be Rook's.
        return Backend(source.driver, Place.UNKNOWN, StorageKind.ROOK if named else None, named)
    namespace = named or source.secret_namespace or prefix
    place = Place.EXTERNAL if namespace in cephs.external else cephs.others
    return Backend(source.driver, place, StorageKind.ROOK, namespace)


def _nfs(source: Source, node_addresses: Set[str]) -> Backend:
    if source.server.strip("[]") in node_addresses:
        return Backend(NFS_IN_CLUSTER, Place.MACHINES)
    if source.is_exported_by_a_pod or _SERVICE.search(source.server):
        return Backend(NFS_IN_CLUSTER, Place.UNKNOWN)  # the pod's own storage may be anywhere
    return Backend(NFS, Place.UNKNOWN)
