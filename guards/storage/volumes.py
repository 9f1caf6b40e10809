"""PersistentVolumes, Nodes and pods, as the storage rules read them.

`read_node` and `read_volume` parse one manifest. Pass them to `Client.list`, which applies them to each item.
"""

from collections.abc import Callable, Iterable, Set
from dataclasses import dataclass
from datetime import datetime, timedelta

from guards.kube.access import ANY_LABELS, CLUSTER_WIDE, Kind
from guards.kube.api.client import Client
from guards.kube.fields import (
    get_annotation,
    get_dict,
    get_field,
    get_list,
    get_metadata_map,
    get_str,
    get_time,
    is_deleting,
    require_str,
)
from guards.kube.ports import Object
from guards.storage.affinity import AffinityTerm, Node, parse_affinity_term

NODE = Kind("Node", "", "nodes", ("v1",))
POD = Kind("Pod", "", "pods", ("v1",))
VOLUME = Kind("PersistentVolume", "", "persistentvolumes", ("v1",))


MAX_NAMESPACE_REQUESTS = 100
"""For more namespaces than this, one list of all pods is quicker than a request for each."""
_NOT_A_SOURCE = ("capacity", "claimRef", "nodeAffinity")
"""Any other mapping in the spec of a PersistentVolume is its source."""
_REPLICA_COUNTS = ("numberOfReplicas", "repl", "replicaCount", "replicaNumber", "placementCount", "autoPlace")
"""The parameters of a StorageClass that count replicas.

Longhorn, Mayastor and HwameiStor copy them into the attributes of a volume. LINSTOR, cStor and Portworx do not.
"""
_MAYASTOR = "io.openebs.csi-mayastor"

_UNBOUND_PHASES = ("Available", "Released", "Failed")
_FIRST_PHASE_DELAY = timedelta(minutes=5)
"""A new volume becomes Available within this time of its creation."""
_PROVISIONED_BY = "pv.kubernetes.io/provisioned-by"
_STATIC_PROVISIONER = "local-volume-provisioner"  # it offers empty disks as volumes, before any claim exists


@dataclass(frozen=True, slots=True)
class VolumeSource:
    """What serves a volume."""

    driver: str = "unknown"  # the name of the CSI or FlexVolume driver, or of the in-tree source's field
    nfs_server: str = ""  # for NFS, the address of the server
    is_exported_by_a_pod: bool = False
    """Whether it has the annotation of the NFS provisioner that is its own server, at the IP address of a Service."""
    ceph_cluster_id: str = ""  # for Ceph, the attribute `clusterID`
    secret_namespace: str = ""  # the namespace of the Secret with which a Node mounts it
    replica_count: int | None = None
    """The number of replicas that its attributes show. They are immutable, so it may have another by now."""
    handle: str = ""  # the name by which its CSI driver knows it


@dataclass(frozen=True, slots=True, kw_only=True)
class Volume:
    """A PersistentVolume."""

    name: str
    uid: str
    resource_version: str
    is_deleting: bool
    claim_key: str  # the claim that has or had it, as `NAMESPACE/NAME`; empty if there is none
    claim_uid: str
    is_bound: bool
    is_local_or_host_path: bool
    """Whether it is a `local` or `hostPath` volume, and so is on a Node whatever its affinity says."""
    node_affinity_terms: tuple[AffinityTerm, ...]  # the terms of its required node affinity
    storage_class: str = ""
    source: VolumeSource = VolumeSource()
    is_retained: bool = False
    """Whether it is not bound, but may have data that somebody keeps on purpose.

    Either its reclaim policy is `Retain`, and it names a claim or has had one. A pre-bound one may be new and empty,
    but it looks just like a Released one that somebody is binding to a new claim. Or it is Available, and no
    provisioner has made it. Nothing shows whether such a volume is a spare, or was made over existing files.
    """
    created_at: datetime | None = None


def list_pods_in[T](reader: Client, namespaces: Set[str], read: Callable[[Object], T]) -> list[T]:
    """Return the pods of these namespaces, each parsed by `read`."""

    def read_if_wanted(pod: Object) -> T | None:
        return read(pod) if require_str(pod, "metadata", "namespace") in namespaces else None

    if len(namespaces) > MAX_NAMESPACE_REQUESTS:
        return [pod for pod in reader.list(POD, CLUSTER_WIDE, ANY_LABELS, read_if_wanted) if pod is not None]
    pods = []
    for namespace in sorted(namespaces):
        pods += reader.list(POD, namespace, ANY_LABELS, read)
    return pods


def is_ready(manifest: Object) -> bool:
    """Return whether a Node or pod has the condition Ready, and is not being deleted."""
    conditions = get_list(manifest, "status", "conditions")
    statuses = [(get_str(condition, "type"), get_str(condition, "status")) for condition in conditions]
    return ("Ready", "True") in statuses and not is_deleting(manifest)


def ready_condition(conditions: Iterable[Object]) -> Object:
    """Return the condition of type Ready. Empty if there is none."""
    for condition in conditions:
        if get_str(condition, "type") == "Ready":
            return condition
    return {}


def read_node(manifest: Object) -> Node:
    addresses = tuple(get_str(row, "address") for row in get_list(manifest, "status", "addresses"))
    return Node(
        name=require_str(manifest, "metadata", "name"),
        labels=get_metadata_map(manifest, "labels"),
        ready=is_ready(manifest),
        addresses=addresses,
    )


def read_volume(manifest: Object) -> Volume:
    claim = _parse_claim_reference(manifest)
    is_path = any(get_field(manifest, "spec", source) is not None for source in ("local", "hostPath"))
    terms = get_list(manifest, "spec", "nodeAffinity", "required", "nodeSelectorTerms")
    phase = get_str(manifest, "status", "phase")
    is_kept = get_str(manifest, "spec", "persistentVolumeReclaimPolicy") == "Retain" and phase in _UNBOUND_PHASES
    has_data = is_kept and (bool(claim) or _has_had_a_claim(manifest))
    may_have_files = phase == "Available" and _may_cover_existing_files(manifest)
    return Volume(
        name=require_str(manifest, "metadata", "name"),
        uid=require_str(manifest, "metadata", "uid"),
        resource_version=get_str(manifest, "metadata", "resourceVersion"),
        is_deleting=is_deleting(manifest),
        claim_key=claim,
        claim_uid=get_str(manifest, "spec", "claimRef", "uid"),
        is_bound=bool(claim) and phase not in _UNBOUND_PHASES,
        is_local_or_host_path=is_path,
        node_affinity_terms=tuple(map(parse_affinity_term, terms)),
        storage_class=get_str(manifest, "spec", "storageClassName"),
        source=_parse_source(manifest),
        is_retained=(has_data or may_have_files) and not is_deleting(manifest),
        created_at=get_time(manifest, "metadata", "creationTimestamp"),
    )


def _may_cover_existing_files(volume: Object) -> bool:
    """Return whether a person has made the volume, and for a file system, not for a raw device."""
    return get_annotation(volume, _PROVISIONED_BY) is None and get_str(volume, "spec", "volumeMode") != "Block"


def _has_had_a_claim(volume: Object) -> bool:
    """Return whether a volume without a `claimRef` shows that it once had one, unlike a spare that was never used."""
    provisioner = get_annotation(volume, _PROVISIONED_BY)
    was_made_for_a_claim = provisioner is not None and not provisioner.startswith(_STATIC_PROVISIONER)
    was_bound = get_annotation(volume, "pv.kubernetes.io/bound-by-controller") is not None

    created_at = get_time(volume, "metadata", "creationTimestamp")
    changed_at = get_time(volume, "status", "lastPhaseTransitionTime")
    had_another_phase = bool(created_at and changed_at and changed_at - created_at > _FIRST_PHASE_DELAY)
    return was_made_for_a_claim or was_bound or had_another_phase


def _parse_claim_reference(volume: Object) -> str:
    """Return the volume's claim as `NAMESPACE/NAME`. Empty if it has none."""
    name = get_str(volume, "spec", "claimRef", "name")
    if not name:
        return ""
    namespace = get_str(volume, "spec", "claimRef", "namespace")
    return f"{namespace}/{name}"


def _parse_source(volume: Object) -> VolumeSource:
    for field, source in get_dict(volume, "spec").items():
        if isinstance(source, dict) and field not in _NOT_A_SOURCE:
            return VolumeSource(
                driver=get_str(source, "driver") or field,
                nfs_server=get_str(source, "server") or get_str(source, "volumeAttributes", "server"),
                is_exported_by_a_pod=get_annotation(volume, "EXPORT_block") is not None,
                ceph_cluster_id=get_str(source, "volumeAttributes", "clusterID"),
                secret_namespace=get_str(source, "nodeStageSecretRef", "namespace"),
                replica_count=_count_in_attributes(source),
                handle=get_str(source, "volumeHandle"),
            )
    return VolumeSource()


def _count_in_attributes(source: Object) -> int | None:
    attributes = get_dict(source, "volumeAttributes")
    if attributes.get("dataLocality") == "strict-local":  # Longhorn allows that only with one replica
        return 1
    default = 1 if get_str(source, "driver") == _MAYASTOR else None
    return find_replica_count(attributes) or default


def find_replica_count(parameters: Object) -> int | None:
    """Return the number of replicas in the parameters of a StorageClass, or in the attributes of a volume."""
    values = [str(value) for key, value in parameters.items() if key.rpartition("/")[2] in _REPLICA_COUNTS]
    return min((int(value) for value in values if value.isdecimal()), default=None)
