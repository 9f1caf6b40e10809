"""Find the storage systems of a workload cluster, whether or not they have volumes."""

from guards.kube.access import Kind
from guards.kube.api.client import Client
from guards.kube.errors import Forbidden, NotServed
from guards.kube.fields import flag, text
from guards.kube.ports import Object
from guards.shared.storage import NAMESPACES, StorageKind
from guards.storage.rook.objects import OSDS
from guards.storage.unguarded.decision import Policy
from guards.storage.unguarded.drivers import Backend, backend_of_system
from guards.storage.volumes import POD

SIGNS = {
    StorageKind.ROOK: Kind("CephCluster", "ceph.rook.io", "cephclusters", ("v1",)),
    StorageKind.LONGHORN: Kind("Node", "longhorn.io", "nodes", ("v1beta2",)),
    StorageKind.CLOUDNATIVEPG: Kind("Cluster", "postgresql.cnpg.io", "clusters", ("v1",)),
    StorageKind.LINSTOR: Kind("LinstorSatellite", "piraeus.io", "linstorsatellites", ("v1",)),
}
"""The kind whose objects show that a system is in use. Its CRD alone is often a leftover."""
_PODS = {
    StorageKind.ROOK: OSDS,
    StorageKind.LONGHORN: "app=longhorn-manager",
    StorageKind.LINSTOR: "app.kubernetes.io/component=linstor-satellite",
}
"""The labels of the pods that serve the machines' disks. CloudNativePG has no data outside its volumes."""


def systems_on_the_machines(reader: Client, policy: Policy) -> list[Backend]:
    """Return the systems that have no entry. Raises KubeError."""
    systems = []
    for kind in _PODS:
        if policy.has_entry(kind):
            continue  # a cluster has only one such system, so this saves a request
        for namespace in sorted(_namespaces(reader, kind)):
            backend = backend_of_system(kind, namespace)
            if not policy.has_entry(backend.system):
                systems.append(backend)
    return systems


def _namespaces(reader: Client, kind: StorageKind) -> set[str]:
    try:
        namespaces = set(reader.list(SIGNS[kind], "", "", namespace_with_data))
    except NotServed:
        return set()
    except Forbidden:  # an earlier `connect` did not grant it
        return _of_pods(reader, kind)
    if namespaces and kind is StorageKind.LINSTOR:  # satellites have no namespace
        return _of_pods(reader, kind) or {NAMESPACES[kind]}
    return namespaces - {""}


def _of_pods(reader: Client, kind: StorageKind) -> set[str]:
    return set(reader.list(POD, "", _PODS[kind], namespace_with_data))


def namespace_with_data(item: Object) -> str:
    """Return an object's namespace, or "" for a CephCluster that only stands for a Ceph elsewhere."""
    return "" if flag(item, "spec", "external", "enable") else text(item, "metadata", "namespace")
