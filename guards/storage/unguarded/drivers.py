"""What a PersistentVolume shows about where its data is. A driver that is not listed here is unknown.

The result is a `StorageBackend`, which says whether the data is on the cluster's machines, where a rollout can wipe it.
For most drivers the name is enough. Ceph and NFS can be served from inside or outside the cluster, so they
need more facts.

Two parts of `rollout.yaml` can *cover* a volume. An *entry* under `storage` names a Rook, Longhorn or LINSTOR system.
A *line* of `volumes` makes a statement about the volumes that it selects, such as `data: external`.
"""

import re
from collections.abc import Mapping, Set
from dataclasses import dataclass
from enum import Enum, auto

from guards.checks.linstor.storage_classes import CSI_DRIVER as LINSTOR_DRIVER
from guards.checks.linstor.storage_classes import parse_storage_class
from guards.kube.fields import get_dict, get_str, get_time
from guards.kube.ports import Object
from guards.shared.storage import DEFAULT_NAMESPACES, StorageKind
from guards.storage.local_volumes import EXTERNAL_DRIVERS
from guards.storage.volumes import Volume, VolumeSource, find_replica_count

NFS = "nfs"
"""The driver name for both the in-tree NFS source and the CSI driver, so that one line of `volumes` covers both."""
NFS_IN_CLUSTER = "nfs-in-cluster"
"""The driver name for NFS that the cluster itself serves, so that a line about a file server does not cover it."""

_STORAGE_KIND_BY_DRIVER = {"driver.longhorn.io": StorageKind.LONGHORN, LINSTOR_DRIVER: StorageKind.LINSTOR}
_REPLICATING_DRIVERS = frozenset({
    "io.openebs.csi-mayastor", "cstor.csi.openebs.io", "jiva.csi.openebs.io", "pxd.portworx.com", "portworxVolume",
    "csi.storageos.com", "storageos", "lvm.hwameistor.io", "replicated.csi.storage.deckhouse.io", "robin",
})  # fmt: skip
_NODE_LOCAL_DRIVERS = frozenset({
    "topolvm.io", "topolvm.cybozu.com", "local.csi.openebs.io", "zfs.csi.openebs.io", "directpv-min-io",
})  # fmt: skip
_PATH_DRIVERS = frozenset({"local", "hostPath"})
_HYBRID_DRIVERS = frozenset({"pxd.portworx.com", "portworxVolume"})
"""These replicate over the machines' disks, or attach the volumes of an appliance."""
COUNTED_BY_CLASS = frozenset({
    LINSTOR_DRIVER, "cstor.csi.openebs.io", "pxd.portworx.com", "replicated.csi.storage.deckhouse.io",
})  # fmt: skip
"""These take the number of replicas from the StorageClass, and do not copy it into the volume."""
_CEPH_DRIVER = re.compile(r"(?:(?P<prefix>.+)\.)?(?:rbd|cephfs|nfs|nvmeof)\.csi\.ceph\.com")
_GENERATED_ID = re.compile(r"[-0-9a-f]{32,36}")  # a hash of 32 hex digits, or a UUID
_SERVICE_HOSTNAME = re.compile(r"[^.]+\.[^.]+\.svc(\.|$)")  # NAME.NAMESPACE.svc


class DataLocation(Enum):
    """Where a volume's data is: on the cluster's machines, outside them, or possibly either."""

    MACHINES = auto()
    EXTERNAL = auto()
    UNKNOWN = auto()


class Replicas(Enum):
    """How many replicas a volume was created with."""

    ONE = auto()
    SEVERAL = auto()
    UNKNOWN = auto()
    """Neither it nor its StorageClass shows the number, as for Ceph, which has it on the pool."""


@dataclass(frozen=True, slots=True)
class StorageBackend:
    """The storage behind a volume: its driver, and where that driver keeps the data."""

    driver: str  # the name by which a line of `volumes` selects it
    data_location: DataLocation
    storage_kind: StorageKind | None = None  # the kind of the `storage` entry that would cover it
    namespace: str = ""  # the namespace of that entry; only Rook's volumes show it; the others have the default

    @property
    def system_name(self) -> str:
        """The name of the system that an entry would cover. Empty if there is none."""
        return system_name(self.storage_kind, self.namespace) if self.storage_kind else ""

    @property
    def is_known_to_replicate(self) -> bool:
        """Whether it is known to spread data over several machines."""
        return self.storage_kind is not None or self.driver in _REPLICATING_DRIVERS

    def can_be_external(self, *, is_pinned: bool = False) -> bool:
        """Return whether the data could be outside the machines, so that `data: external` is worth offering.

        `is_pinned` says that the volume's affinity selects a single Node. For most drivers that proves little, because
        the affinity may name a zone or a hypervisor that has only that Node.
        """
        if self.storage_kind is StorageKind.LINSTOR:
            # LINSTOR's replicas can be on hosts outside the cluster, but a pinned volume has its replica on that Node.
            return not is_pinned
        if self.driver in _PATH_DRIVERS:
            return False
        supports_external_data = self.storage_kind is StorageKind.ROOK or self.driver in _HYBRID_DRIVERS
        return self.data_location is not DataLocation.MACHINES or supports_external_data


@dataclass(frozen=True, slots=True)
class CephLocations:
    """Which of Rook's CephClusters keep their data outside the machines."""

    external_namespaces: Set[str] = frozenset()  # the namespaces whose CephCluster only connects to an external Ceph


def identify_backend(source: VolumeSource, node_addresses: Set[str], cephs: CephLocations) -> StorageBackend:
    """Return the backend of a volume's source. `node_addresses` reveal an NFS server that is one of the Nodes."""
    driver = source.driver
    if kind := _STORAGE_KIND_BY_DRIVER.get(driver):
        return StorageBackend(
            driver=driver, data_location=DataLocation.MACHINES, storage_kind=kind, namespace=DEFAULT_NAMESPACES[kind]
        )
    if match := _CEPH_DRIVER.fullmatch(driver):
        return _ceph_backend(source, match["prefix"] or "", cephs)
    if driver in (NFS, "nfs.csi.k8s.io"):
        return _nfs_backend(source, node_addresses)
    if driver in _REPLICATING_DRIVERS or driver in _NODE_LOCAL_DRIVERS:
        return StorageBackend(driver, DataLocation.MACHINES)
    if driver in EXTERNAL_DRIVERS:
        return StorageBackend(driver, DataLocation.EXTERNAL)
    return StorageBackend(driver, DataLocation.UNKNOWN)


def count_replicas(volume: Volume, storage_classes: Mapping[str, Object]) -> Replicas:
    """Return what a volume and its class show of its replicas."""
    driver = volume.source.driver
    if volume.source.replica_count == 1 or driver in _NODE_LOCAL_DRIVERS | _PATH_DRIVERS:
        return Replicas.ONE
    if driver not in COUNTED_BY_CLASS:
        return Replicas.SEVERAL if volume.source.replica_count else Replicas.UNKNOWN

    storage_class = storage_classes.get(volume.storage_class, {})
    if get_str(storage_class, "provisioner") != driver:
        return Replicas.UNKNOWN
    count = find_replica_count(get_dict(storage_class, "parameters"))
    if driver == LINSTOR_DRIVER:
        _, placement = parse_storage_class(storage_class)
        count = 1 if placement.starts_with_one_replica or not placement.uses_drbd else placement.replica_count
    if count == 1:
        return Replicas.ONE

    # Parameters are immutable, so a class is created again to raise the number. That adds no replica to older volumes.
    created_at = get_time(storage_class, "metadata", "creationTimestamp")
    is_newer = created_at and volume.created_at and created_at > volume.created_at
    return Replicas.SEVERAL if count and not is_newer else Replicas.UNKNOWN


def backend_of_system(kind: StorageKind, namespace: str) -> StorageBackend:
    """Return the backend that the volumes of a system on the machines have by default."""
    driver_by_kind = {storage_kind: driver for driver, storage_kind in _STORAGE_KIND_BY_DRIVER.items()}
    driver_by_kind[StorageKind.ROOK] = f"{namespace}.rbd.csi.ceph.com"
    return StorageBackend(
        driver=driver_by_kind[kind], data_location=DataLocation.MACHINES, storage_kind=kind, namespace=namespace
    )


def is_ceph(source: VolumeSource) -> bool:
    return _CEPH_DRIVER.fullmatch(source.driver) is not None


def system_name(kind: StorageKind, namespace: str) -> str:
    """Return the name of a storage system. Rook's includes the namespace, because a cluster can have several."""
    return f"{kind}/{namespace}" if kind is StorageKind.ROOK else str(kind)


def _ceph_backend(source: VolumeSource, driver_prefix: str, cephs: CephLocations) -> StorageBackend:
    """Return the backend of a Ceph volume, with the likeliest namespace of its CephCluster.

    For `rook-ceph.rbd.csi.ceph.com`, `driver_prefix` is `rook-ceph`: the namespace of Rook's operator. That can serve
    CephClusters in other namespaces, so the prefix is used only if the volume gives no better hint.
    """
    # Rook's cluster ID is the CephCluster's namespace, except for a RADOS namespace or a subvolume group.
    cluster_namespace = "" if _GENERATED_ID.fullmatch(source.ceph_cluster_id) else source.ceph_cluster_id
    if not driver_prefix:  # Ceph's own driver, whose cluster ID is usually a UUID. One that is a name may be Rook's.
        return StorageBackend(
            driver=source.driver,
            data_location=DataLocation.UNKNOWN,
            storage_kind=StorageKind.ROOK if cluster_namespace else None,
            namespace=cluster_namespace,
        )

    namespace = cluster_namespace or source.secret_namespace or driver_prefix
    data_location = DataLocation.EXTERNAL if namespace in cephs.external_namespaces else DataLocation.MACHINES
    return StorageBackend(
        driver=source.driver, data_location=data_location, storage_kind=StorageKind.ROOK, namespace=namespace
    )


def _nfs_backend(source: VolumeSource, node_addresses: Set[str]) -> StorageBackend:
    if source.nfs_server.strip("[]") in node_addresses:  # an IPv6 address is in brackets
        return StorageBackend(NFS_IN_CLUSTER, DataLocation.MACHINES)
    if source.is_exported_by_a_pod or _SERVICE_HOSTNAME.search(source.nfs_server):
        return StorageBackend(NFS_IN_CLUSTER, DataLocation.UNKNOWN)  # the pod's own storage may be anywhere
    return StorageBackend(NFS, DataLocation.UNKNOWN)
