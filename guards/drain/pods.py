"""Find the pods that a drain moves off a Node.

The drain is partial, because every check must still pass before the permit. A pod that holds a copy of data, or that
could run on no other Node, stays and stops with the machine.
"""

from collections.abc import Collection, Iterable
from datetime import datetime

from guards.core.drains import DrainReading, MovablePod
from guards.kube.access import ANY_LABELS, CLUSTER_WIDE
from guards.kube.api.client import Client
from guards.kube.fields import (
    creation_time,
    get_annotation,
    get_controller_ref,
    get_dict,
    get_label,
    get_list,
    get_owner,
    get_str,
    is_deleting,
)
from guards.kube.ports import Object
from guards.parameters import Parameters
from guards.shared.drain import DRAIN_LABEL
from guards.shared.storage import DEFAULT_NAMESPACES, StorageKind
from guards.storage.unguarded.host_paths import Evidence, HostPathData
from guards.storage.unguarded.mounts import parse_pod
from guards.storage.unguarded.policy import VolumePolicy
from guards.storage.volumes import NODE, POD, VOLUME, is_ready, list_pods_in

_NODE_OWNERS = ("DaemonSet", "Node")  # the Node owns its static pods
_BATCH_OWNERS = ("Job", "Workflow")  # an eviction interrupts their pods just as the wipe would
_POSTGRES_INSTANCES = "cnpg.io/podRole=instance"
_CORDON_TAINT = "node.kubernetes.io/unschedulable"


def read_node_pods(reader: Client, node_name: str, parameters: Parameters, since: datetime | None) -> DrainReading:
    """Return what has yet to move off the Node. `since` is when its drain began, if it has. Raises KubeError."""
    nodes = reader.list(NODE.where("metadata.name", node_name), CLUSTER_WIDE, ANY_LABELS, dict)
    # Only Cluster API's report excuses a Node that is not Ready, because the rules for a machine that is down go by it.
    if not any(get_str(node, "metadata", "name") == node_name for node in nodes):
        return DrainReading()

    pods = reader.list(POD.where("spec.nodeName", node_name), CLUSTER_WIDE, ANY_LABELS, dict)
    pods = [pod for pod in pods if _node_of(pod) == node_name and not _is_finished(pod) and _behavior(pod) != "skip"]
    movable = [pod for pod in pods if not _stays(pod, parameters) and not _has_returned(pod, since)]
    if any(map(_claims_of, movable)):
        local_claims = set(reader.list(VOLUME, CLUSTER_WIDE, ANY_LABELS, _local_claim))
        movable = [pod for pod in movable if local_claims.isdisjoint(_claims_of(pod))]
    primaries = _primaries_with_a_replica(reader, pods)
    return DrainReading(pods=tuple(map(_as_movable, movable)), primaries=tuple(map(_as_movable, primaries)))


def find_unready_pods(reader: Client, workloads: Collection[str]) -> list[MovablePod]:
    """Return the pods of these workloads that are not Ready. Raises KubeError."""
    namespaces = {workload.partition(" ")[2].partition("/")[0] for workload in workloads}
    pods = [pod for pod in list_pods_in(reader, namespaces, dict) if not is_ready(pod) and not _is_finished(pod)]
    return [pod for pod in map(_as_movable, pods) if pod.workload in workloads]


def is_application(pod: Object) -> bool:
    """Return whether the pod is a reason to drain its Node."""
    if _is_finished(pod) or _belongs_to_node(pod) or get_owner(pod).kind in _BATCH_OWNERS:
        return False
    # Add-ons such as CoreDNS tolerate the control plane's taint, so nearly every Node would have an application.
    return get_str(pod, "metadata", "namespace") != "kube-system" or has_claims(pod)


def has_claims(pod: Object) -> bool:
    return bool(_claims_of(pod))


def workload_of(pod: Object) -> str:
    """Return the `Kind NAMESPACE/NAME` by which the user knows the pod's owner."""
    owner = get_controller_ref(pod) or {"kind": "Pod", "name": get_str(pod, "metadata", "name")}
    kind, name = get_str(owner, "kind"), get_str(owner, "name")
    template_hash = get_label(pod, "pod-template-hash")
    if kind == "ReplicaSet" and template_hash:
        kind, name = "Deployment", name.removesuffix(f"-{template_hash}")
    return f"{kind} {get_str(pod, 'metadata', 'namespace')}/{name}"


def _stays(pod: Object, parameters: Parameters) -> bool:
    if not get_owner(pod).kind or _belongs_to_node(pod):
        return True  # nothing would recreate it elsewhere
    if get_label(pod, "workflows.argoproj.io/workflow") == parameters.workflow_name:
        return True  # it may be the pod that drains
    if get_label(pod, "ceph_daemon_type") or get_label(pod, "cnpg.io/instanceName"):
        return True  # it holds a copy of data
    if _has_host_path_data(pod, parameters):
        return True  # it would start without its data, and nothing would show any longer where that is

    # A CloudNativePG entry names the namespace of applications, and not that of a storage system.
    configured = [entry.namespace for entry in parameters.storage if entry.kind is not StorageKind.CLOUDNATIVEPG]
    return get_str(pod, "metadata", "namespace") in (*DEFAULT_NAMESPACES.values(), *configured)


def _has_host_path_data(pod: Object, parameters: Parameters) -> bool:
    user = parse_pod(pod)
    if user is None:
        return False
    found = (HostPathData(user.workload, user.description, path, user.node_name, Evidence.POD) for path in user.paths)
    return not all(data.is_accounted_for(VolumePolicy.from_parameters(parameters)) for data in found)


def _has_returned(pod: Object, since: datetime | None) -> bool:
    """Return whether the pod has come to the cordoned Node during the drain. It would do so after every eviction."""
    if since is None or is_deleting(pod):
        return False
    tolerations = get_list(pod, "spec", "tolerations")
    ignores_cordon = any(
        get_str(each, "key") in ("", _CORDON_TAINT) and get_str(each, "effect") in ("", "NoSchedule")
        for each in tolerations
    )
    return ignores_cordon and creation_time(pod) > since


def _primaries_with_a_replica(reader: Client, pods: Iterable[Object]) -> list[Object]:
    """Return the CloudNativePG primaries that their operator switches over once their Node is cordoned."""
    primaries = [pod for pod in pods if get_label(pod, "cnpg.io/instanceRole") == "primary"]
    if not primaries:
        return []
    instances = [pod for pod in reader.list(POD, CLUSTER_WIDE, _POSTGRES_INSTANCES, dict) if not _is_finished(pod)]
    return [
        primary
        for primary in primaries
        if any(_database_of(pod) == _database_of(primary) and _node_of(pod) != _node_of(primary) for pod in instances)
    ]


def _as_movable(pod: Object) -> MovablePod:
    return MovablePod(
        namespace=get_str(pod, "metadata", "namespace"),
        name=get_str(pod, "metadata", "name"),
        uid=get_str(pod, "metadata", "uid"),
        workload=workload_of(pod),
        is_application=is_application(pod) or _must_complete(pod),
        is_terminating=is_deleting(pod),
        must_complete=_must_complete(pod),
    )


def _belongs_to_node(pod: Object) -> bool:
    return get_owner(pod).kind in _NODE_OWNERS or get_annotation(pod, "kubernetes.io/config.mirror") is not None


def _behavior(pod: Object) -> str:
    return (get_label(pod, DRAIN_LABEL) or "").lower()


def _must_complete(pod: Object) -> bool:
    return _behavior(pod) in ("wait-completed", "waitcompleted")


def _is_finished(pod: Object) -> bool:
    return get_str(pod, "status", "phase") in ("Succeeded", "Failed")


def _node_of(pod: Object) -> str:
    return get_str(pod, "spec", "nodeName")


def _database_of(pod: Object) -> tuple[str, str | None]:
    return get_str(pod, "metadata", "namespace"), get_label(pod, "cnpg.io/cluster")


def _claims_of(pod: Object) -> list[str]:
    names = [get_str(volume, "persistentVolumeClaim", "claimName") for volume in get_list(pod, "spec", "volumes")]
    return [f"{get_str(pod, 'metadata', 'namespace')}/{name}" for name in names if name]


def _local_claim(volume: Object) -> str:
    """Return the claim of a volume that ties its pod to some Nodes, or ""."""
    if not get_dict(volume, "spec", "nodeAffinity") and not get_dict(volume, "spec", "hostPath"):
        return ""
    claim = get_dict(volume, "spec", "claimRef")
    return f"{get_str(claim, 'namespace')}/{get_str(claim, 'name')}"
