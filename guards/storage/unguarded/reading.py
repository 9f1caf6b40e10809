"""Read a workload cluster's volumes and storage systems, to find the data that a rollout could wipe unnoticed.

A volume is *accounted for* if rollout.yaml says what protects it: a `storage` entry, or a line under `volumes` that
names a check or calls the data external or disposable. Any other volume that may be on the machines is *unguarded*.
This module collects the facts in a `StorageInventory`, and `decision` classifies them.

A system can have data without any PersistentVolume, such as the buckets of a Ceph object store. It is recognized by its
custom resources.

In all functions, `policy` is what rollout.yaml states, and `covered` has the claims, as `NAMESPACE/NAME`, whose
node-local volumes a `storage` entry looks after. `mounts`, from `read_host_paths`, saves a second list of the pods.
"""

from collections.abc import Collection, Set
from dataclasses import dataclass, replace
from functools import partial

from guards.checks.linstor.storage_classes import STORAGE_CLASS
from guards.kube.access import ANY_LABELS, CLUSTER_WIDE, Kind
from guards.kube.api.client import Client
from guards.kube.errors import NotServed
from guards.kube.fields import get_bool, get_str
from guards.kube.ports import Object
from guards.shared.storage import DEFAULT_NAMESPACES, StorageKind
from guards.storage.affinity import Node
from guards.storage.local_volumes import (
    ClaimMounts,
    LocalVolume,
    nodes_by_volume,
    parse_claim_mounts,
    read_ephemeral_claims,
    read_local_volumes,
)
from guards.storage.rook.objects import CEPH_CLUSTER
from guards.storage.unguarded.decision import classify_volumes, find_system_questions
from guards.storage.unguarded.drivers import (
    COUNTED_BY_CLASS,
    CephLocations,
    DataLocation,
    StorageBackend,
    backend_of_system,
    count_replicas,
    identify_backend,
    is_ceph,
)
from guards.storage.unguarded.host_paths import HostPathInventory, parse_node_access
from guards.storage.unguarded.model import BoundVolume, UnguardedVolumes
from guards.storage.unguarded.mounts import parse_pod, parse_template
from guards.storage.unguarded.policy import VolumePolicy
from guards.storage.volumes import NODE, POD, VOLUME, read_node, read_volume

MARKER_KINDS = {
    StorageKind.ROOK: Kind("CephCluster", "ceph.rook.io", "cephclusters", ("v1",)),
    StorageKind.LONGHORN: Kind("Node", "longhorn.io", "nodes", ("v1beta2",)),
    StorageKind.CLOUDNATIVEPG: Kind("Cluster", "postgresql.cnpg.io", "clusters", ("v1",)),
    StorageKind.LINSTOR: Kind("LinstorSatellite", "piraeus.io", "linstorsatellites", ("v1",)),
}
"""The kind whose objects show that a system is in use. Its CRD alone is often a leftover."""
_SYSTEMS_ON_DISKS = (StorageKind.ROOK, StorageKind.LONGHORN, StorageKind.LINSTOR)
"""The systems that can have data outside their volumes. CloudNativePG has none."""
_TEMPLATE_KINDS = tuple(Kind(name, "apps", f"{name.lower()}s", ("v1",)) for name in ("Deployment", "StatefulSet"))
_SATELLITE_SELECTOR = "app.kubernetes.io/component=linstor-satellite"
_NO_NAMESPACE = ""  # what `namespace_with_data` returns for an external Ceph, and for a cluster-scoped object


@dataclass(frozen=True, slots=True)
class StorageInventory:
    """The places where a workload cluster may keep data."""

    volumes: list[BoundVolume]
    undeclared_systems: list[StorageBackend]
    """The storage systems that run on the machines, but have no `storage` entry."""

    def find_unguarded(self, policy: VolumePolicy, covered: Set[str] = frozenset()) -> UnguardedVolumes:
        """Return the volumes and systems of this inventory that the policy does not account for."""
        result = classify_volumes(self.volumes, policy, covered)
        questions_about_systems = find_system_questions(self.undeclared_systems, self.volumes, result.questions, policy)
        return replace(result, questions=(*result.questions, *questions_about_systems))


def read_unguarded(
    reader: Client, policy: VolumePolicy, covered: Set[str] = frozenset(), mounts: ClaimMounts | None = None
) -> UnguardedVolumes:
    """Read the cluster, and return the volumes and systems that nothing accounts for. Raises KubeError."""
    return read_inventory(reader, policy, covered, mounts).find_unguarded(policy, covered)


def read_inventory(
    reader: Client, policy: VolumePolicy, covered: Set[str] = frozenset(), mounts: ClaimMounts | None = None
) -> StorageInventory:
    """Read the bound and the retained volumes, and the storage systems. Raises KubeError.

    Ephemeral volumes are left out, because they are deleted with their pod anyway. Recognizing them takes a list of all
    claims. If everything is accounted for, that request is skipped, and the inventory is empty.
    """
    volumes = _read_bound_volumes(reader, mounts)
    systems = _find_undeclared_systems(reader, policy) if policy.guards_all_volumes else []
    nothing_unguarded = UnguardedVolumes()
    if not systems and classify_volumes(volumes, policy, covered) == nothing_unguarded:
        return StorageInventory(volumes=[], undeclared_systems=[])

    ephemeral_uids = read_ephemeral_claims(reader)
    persistent_volumes = [bound for bound in volumes if bound.volume.claim_uid not in ephemeral_uids]
    return StorageInventory(persistent_volumes, systems)


def read_host_paths(reader: Client) -> HostPathInventory:
    """Read the pods and templates that can keep data in a `hostPath`. Raises KubeError."""
    pods = reader.list(POD, CLUSTER_WIDE, ANY_LABELS, lambda pod: (parse_pod(pod), parse_claim_mounts(pod)))
    users = [user for user, _ in pods if user]
    for kind in _TEMPLATE_KINDS:
        users += reader.list(kind, CLUSTER_WIDE, ANY_LABELS, partial(parse_template, kind.name))
    has_paths = any(user.paths for user in users)
    nodes = reader.list(NODE, CLUSTER_WIDE, ANY_LABELS, parse_node_access) if has_paths else []
    return HostPathInventory(users, nodes, claim_mounts=[mount for _, mounts in pods for mount in mounts])


def read_volumes_on_disks(reader: Client, nodes: Collection[Node] | None = None) -> list[LocalVolume]:
    """Return the volumes whose data is on the disks of a single Node. Raises KubeError.

    A volume of an external Ceph can be restricted to a zone. If that zone has one Node, the volume looks node-local
    although its data is elsewhere, so it is left out. Pass `nodes` if they have been listed already.
    """
    local_volumes = read_local_volumes(reader, nodes)
    if not any(is_ceph(local.volume.source) for local in local_volumes):
        return local_volumes
    ceph_locations = _read_ceph_locations(reader)
    volumes_on_disks = []
    for local in local_volumes:
        # Node addresses matter only for NFS, which is never identified as external.
        backend = identify_backend(local.volume.source, node_addresses=set(), cephs=ceph_locations)
        if backend.data_location is not DataLocation.EXTERNAL:
            volumes_on_disks.append(local)
    return volumes_on_disks


def _read_bound_volumes(reader: Client, mounts: ClaimMounts | None) -> list[BoundVolume]:
    """Return each bound or retained PersistentVolume with its storage backend and, if it is node-local, its Nodes."""
    volumes = reader.list(VOLUME, CLUSTER_WIDE, ANY_LABELS, read_volume)
    volumes = [volume for volume in volumes if volume.is_bound or volume.is_retained]
    if not volumes:
        return []

    nodes = reader.list(NODE, CLUSTER_WIDE, ANY_LABELS, read_node)
    node_addresses: set[str] = set()
    for node in nodes:
        node_addresses.update((node.name, *node.addresses))

    ceph_locations = CephLocations()
    if any(is_ceph(volume.source) for volume in volumes):
        ceph_locations = _read_ceph_locations(reader)
    volume_nodes = nodes_by_volume(reader, volumes, nodes, mounts)
    node_names = {node.name for node in nodes}
    needs_classes = any(volume.source.driver in COUNTED_BY_CLASS for volume in volumes)
    storage_classes = _read_storage_classes(reader) if needs_classes else {}
    bound_claims = {volume.claim_key for volume in volumes if volume.is_bound}

    bound_volumes = []
    for volume in volumes:
        backend = identify_backend(volume.source, node_addresses, ceph_locations)
        data_nodes = frozenset(volume_nodes[volume.name])
        is_on_existing_node = not data_nodes.isdisjoint(node_names)
        replicas = count_replicas(volume, storage_classes)
        is_superseded = volume.is_retained and volume.claim_key in bound_claims
        bound_volumes.append(BoundVolume(volume, backend, data_nodes, is_on_existing_node, replicas, is_superseded))
    return bound_volumes


def _read_storage_classes(reader: Client) -> dict[str, Object]:
    storage_classes = reader.list(STORAGE_CLASS, CLUSTER_WIDE, ANY_LABELS, dict)
    return {get_str(item, "metadata", "name"): item for item in storage_classes}


def _read_ceph_locations(reader: Client) -> CephLocations:
    """Find out which of Rook's CephClusters only connect to a Ceph outside the machines.

    The volumes do not show this, because they have the same driver either way. Without evidence, the result is a
    plain `CephLocations()`, which assumes that all data is on the machines.
    """
    try:
        clusters = reader.list(CEPH_CLUSTER, CLUSTER_WIDE, ANY_LABELS, dict)
    except NotServed:  # Rook's CRD is not installed
        return CephLocations()

    external: set[str] = set()
    internal: set[str] = set()
    for cluster in clusters:
        namespace = get_str(cluster, "metadata", "namespace")
        if get_bool(cluster, "spec", "external", "enable"):
            external.add(namespace)
        else:
            internal.add(namespace)
    # A namespace with both kinds of CephCluster may have data on the machines.
    return CephLocations(external_namespaces=external - internal)


def _find_undeclared_systems(reader: Client, policy: VolumePolicy) -> list[StorageBackend]:
    """Return the systems that use the machines' disks, but have no `storage` entry. Raises KubeError."""
    systems = []
    for kind in _SYSTEMS_ON_DISKS:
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

    if namespaces and kind is StorageKind.LINSTOR:  # satellites have no namespace
        pod_namespaces = set(reader.list(POD, CLUSTER_WIDE, _SATELLITE_SELECTOR, namespace_with_data))
        return pod_namespaces or {DEFAULT_NAMESPACES[kind]}
    return namespaces - {_NO_NAMESPACE}  # an external Ceph does not use the machines' disks


def namespace_with_data(resource: Object) -> str:
    """Return an object's namespace, or "" for a CephCluster that only stands for a Ceph elsewhere."""
    if get_bool(resource, "spec", "external", "enable"):
        return _NO_NAMESPACE
    return get_str(resource, "metadata", "namespace")
