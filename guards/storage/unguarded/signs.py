"""Find the storage systems of a workload cluster, whether or not they have volumes.

A system can have data without any PersistentVolume, such as the buckets of a Ceph object store. It is recognized by its
custom resources, or by its pods if the account may not list those resources.
"""

from guards.kube.access import ANY_LABELS, CLUSTER_WIDE, Kind
from guards.kube.api.client import Client
from guards.kube.errors import Forbidden, NotServed
from guards.kube.fields import get_bool, get_str
from guards.kube.ports import Object
from guards.shared.storage import DEFAULT_NAMESPACES, StorageKind
from guards.storage.rook.objects import OSD_SELECTOR
from guards.storage.unguarded.drivers import StorageBackend, backend_of_system
from guards.storage.unguarded.policy import VolumePolicy
from guards.storage.volumes import POD

MARKER_KINDS = {
    StorageKind.ROOK: Kind("CephCluster", "ceph.rook.io", "cephclusters", ("v1",)),
    StorageKind.LONGHORN: Kind("Node", "longhorn.io", "nodes", ("v1beta2",)),
    StorageKind.CLOUDNATIVEPG: Kind("Cluster", "postgresql.cnpg.io", "clusters", ("v1",)),
    StorageKind.LINSTOR: Kind("LinstorSatellite", "piraeus.io", "linstorsatellites", ("v1",)),
}
"""The kind whose objects show that a system is in use. Its CRD alone is often a leftover."""
_POD_SELECTORS = {
    StorageKind.ROOK: OSD_SELECTOR,
    StorageKind.LONGHORN: "app=longhorn-manager",
    StorageKind.LINSTOR: "app.kubernetes.io/component=linstor-satellite",
}
"""The labels of the pods that serve the machines' disks. CloudNativePG has no data outside its volumes."""
_NO_NAMESPACE = ""
"""What `namespace_with_data` returns for an external Ceph, and for a cluster-scoped object."""


def find_undeclared_systems(reader: Client, policy: VolumePolicy) -> list[StorageBackend]:
    """Return the systems that use the machines' disks, but have no `storage` entry. Raises KubeError."""
    systems = []
    for kind in _POD_SELECTORS:
        # A system is named after its kind, so an entry saves the request. Only Rook's name also has its namespace.
        if policy.has_storage_entry(kind):
            continue
        for namespace in sorted(_find_namespaces(reader, kind)):
            backend = backend_of_system(kind, namespace)
            if not policy.has_storage_entry(backend.system_name):
                systems.append(backend)
    return systems


def _find_namespaces(reader: Client, kind: StorageKind) -> set[str]:
    """Return the namespaces in which a storage system of this kind runs."""
    try:
        namespaces = set(reader.list(MARKER_KINDS[kind], CLUSTER_WIDE, ANY_LABELS, namespace_with_data))
    except NotServed:
        return set()
    except Forbidden:  # an account that an earlier release created lacks this permission
        return _find_pod_namespaces(reader, kind)

    if namespaces and kind is StorageKind.LINSTOR:  # satellites have no namespace
        return _find_pod_namespaces(reader, kind) or {DEFAULT_NAMESPACES[kind]}
    return namespaces - {_NO_NAMESPACE}  # an external Ceph does not use the machines' disks


def _find_pod_namespaces(reader: Client, kind: StorageKind) -> set[str]:
    """Return the namespaces of the pods with which this kind of system serves the machines' disks."""
    return set(reader.list(POD, CLUSTER_WIDE, _POD_SELECTORS[kind], namespace_with_data))


def namespace_with_data(resource: Object) -> str:
    """Return an object's namespace, or "" for a CephCluster that only stands for a Ceph elsewhere."""
    if get_bool(resource, "spec", "external", "enable"):
        return _NO_NAMESPACE
    return get_str(resource, "metadata", "namespace")
