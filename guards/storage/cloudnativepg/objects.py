"""Read CloudNativePG's Clusters, and the pods, claims and Jobs of their instances, into the types of `model`."""

from collections.abc import Iterable
from datetime import datetime

from guards.kube.access import ANY_LABELS, CLAIM, CLUSTER_WIDE, Kind
from guards.kube.api.client import Client
from guards.kube.fields import (
    get_annotation,
    get_bool,
    get_controller_ref,
    get_dict,
    get_field,
    get_int,
    get_label,
    get_list,
    get_replicas,
    get_str,
    get_time,
    is_deleting,
    require_str,
)
from guards.kube.ports import Object
from guards.storage.affinity import Node
from guards.storage.cloudnativepg.model import Cluster, Instance, InstanceObject, Pod, PostgresState
from guards.storage.cloudnativepg.profile import GROUP, HIBERNATION
from guards.storage.steps import StepContext
from guards.storage.volumes import NODE, POD, is_ready, read_node

CLUSTER = Kind("Cluster", GROUP, "clusters", ("v1",))
JOB = Kind("Job", "batch", "jobs", ("v1",))
INSTANCE_LABEL = "cnpg.io/instanceName"
_FREELY_EVICTED_PHASES = ("Pending", "Succeeded", "Failed")
"""Kubernetes evicts a pod in one of these phases without consulting a PodDisruptionBudget."""
_MIN_INSTANCES_FOR_REPLICA_BUDGET = 3
"""That budget lets one replica be down, so it takes a primary and two replicas to protect anything."""


def read_current_state(context: StepContext) -> PostgresState:
    """Read the Nodes, and then the state in the namespace of the step's `storage` entry."""
    nodes = context.reader.list(NODE, CLUSTER_WIDE, ANY_LABELS, read_node)
    return read_state(context.reader, context.entry.namespace, nodes)


def read_state(reader: Client, namespace: str, nodes: Iterable[Node]) -> PostgresState:
    """Read the PostgreSQL Clusters with their pods and claims. An empty `namespace` means all namespaces.

    The pods are read before the claims. In the other order, an instance that is created between the two requests would
    appear as a pod without claims, and could be mistaken for the remains of a destroyed instance.
    """
    pods = [pod for pod in reader.list(POD, namespace, INSTANCE_LABEL, _parse_pod) if pod]
    claims = list_instance_objects(reader, CLAIM, namespace)
    clusters = reader.list(CLUSTER, namespace, ANY_LABELS, _parse_cluster)
    return PostgresState(
        server_time=reader.now() + reader.server_ahead(),
        clusters=tuple(clusters),
        claims=tuple(claims),
        pods={pod.metadata.instance: pod for pod in pods},
        ready_node_names=frozenset(node.name for node in nodes if node.ready),
    )


def list_instance_objects(reader: Client, kind: Kind, namespace: str) -> list[InstanceObject]:
    """Return the objects of this kind that belong to a PostgreSQL instance."""
    return [part for part in reader.list(kind, namespace, INSTANCE_LABEL, _parse_instance_object) if part]


def _parse_instance_object(manifest: Object) -> InstanceObject | None:
    """Parse a claim, pod or Job. Return None if no Cluster controls it, as for a detached claim or a Job's pod."""
    owner = get_controller_ref(manifest) or {}
    if get_str(owner, "kind") != CLUSTER.name or not get_str(owner, "apiVersion").startswith(f"{GROUP}/"):
        return None

    namespace = require_str(manifest, "metadata", "namespace")
    return InstanceObject(
        instance=Instance(namespace, require_str(owner, "name"), get_label(manifest, INSTANCE_LABEL) or ""),
        name=require_str(manifest, "metadata", "name"),
        uid=require_str(manifest, "metadata", "uid"),
        resource_version=get_str(manifest, "metadata", "resourceVersion"),
        is_deleting=is_deleting(manifest),
        cluster_uid=require_str(owner, "uid"),
    )


def _parse_pod(manifest: Object) -> Pod | None:
    part = _parse_instance_object(manifest)
    if part is None:
        return None

    container = _running_container(manifest)
    is_subject_to_pdb = not part.is_deleting and get_str(manifest, "status", "phase") not in _FREELY_EVICTED_PHASES
    return Pod(
        metadata=part,
        node_name=get_str(manifest, "spec", "nodeName"),
        ready=is_ready(manifest),
        has_running_container=container is not None,
        starting_since=_starting_since(container),
        is_subject_to_pdb=is_subject_to_pdb,
    )


def _running_container(pod: Object) -> Object | None:
    """Return the status of the instance's container, if that runs."""
    statuses = get_list(pod, "status", "containerStatuses")
    # The sidecar of a service mesh also runs beside a dead instance.
    postgres = [status for status in statuses if get_str(status, "name") == "postgres"]
    for status in postgres or statuses:
        if get_field(status, "state", "running") is not None:
            return status
    return None


def _starting_since(container: Object | None) -> datetime | None:
    """Return when the container began to run, if it has not passed its startup probe yet."""
    if container is not None and container.get("started") is False:
        return get_time(container, "state", "running", "startedAt")
    return None


def _parse_cluster(manifest: Object) -> Cluster:
    reported_states = get_dict(manifest, "status", "instancesReportedState")
    running_names = frozenset(name for name in reported_states if get_int(reported_states, name, "timeLineID"))
    instances = get_replicas(manifest, "spec", "instances")

    # The PodDisruptionBudgets are not read. These are the conditions under which the operator creates them.
    pdbs_enabled = get_field(manifest, "spec", "enablePDB") is not False  # true by default
    in_maintenance = _is_in_maintenance(manifest)
    has_primary_pdb = pdbs_enabled and not (in_maintenance and instances == 1)
    has_replica_pdb = pdbs_enabled and not in_maintenance and instances >= _MIN_INSTANCES_FOR_REPLICA_BUDGET

    return Cluster(
        namespace=require_str(manifest, "metadata", "namespace"),
        name=require_str(manifest, "metadata", "name"),
        uid=require_str(manifest, "metadata", "uid"),
        desired_instance_count=instances,
        is_hibernated=get_annotation(manifest, HIBERNATION) == "on",
        has_primary_pdb=has_primary_pdb,
        has_replica_pdb=has_replica_pdb,
        primary_name=get_str(manifest, "status", "currentPrimary"),
        target_primary_name=get_str(manifest, "status", "targetPrimary"),
        is_switchover_or_failover=get_str(manifest, "status", "phase") in ("Switchover in progress", "Failing over"),
        running_instance_names=running_names,
    )


def _is_in_maintenance(cluster: Object) -> bool:
    """Return whether a maintenance window is in progress that reuses the claims. No other window lifts a budget."""
    window = get_dict(cluster, "spec", "nodeMaintenanceWindow")
    return get_bool(window, "inProgress") and window.get("reusePVC") is not False  # true by default
