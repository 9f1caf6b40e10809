"""Read CloudNativePG's Clusters, and the pods, claims and Jobs of their instances, into the types of `model`."""

from collections.abc import Iterable
from datetime import datetime

from guards.kube.access import ANY_LABELS, CLAIM, Kind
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
from guards.storage.cloudnativepg.model import Cluster, Instance, InstanceObject, Pod, PostgresState
from guards.storage.cloudnativepg.profile import GROUP, HIBERNATION
from guards.storage.volumes import POD, Node, is_ready

CLUSTER = Kind("Cluster", GROUP, "clusters", ("v1",))
JOB = Kind("Job", "batch", "jobs", ("v1",))
INSTANCE_LABEL = "cnpg.io/instanceName"


def read_state(reader: Client, namespace: str, nodes: Iterable[Node]) -> PostgresState:
    """Read the PostgreSQL Clusters with their pods and claims. An empty `namespace` means all namespaces.

    The pods are read before the claims. In the other order, an instance that is created between the two requests would
    appear as a pod without claims, and could be mistaken for the remains of a destroyed instance.
    """
    pods = [pod for pod in reader.list(POD, namespace, INSTANCE_LABEL, _parse_pod) if pod]
    claims = list_instance_objects(reader, CLAIM, namespace)
    clusters = reader.list(CLUSTER, namespace, ANY_LABELS, _parse_cluster)
    return PostgresState(
        now=reader.now() + reader.server_ahead(),
        clusters=tuple(clusters),
        claims=tuple(claims),
        pods={pod.part.instance: pod for pod in pods},
        ready_nodes=frozenset(node.name for node in nodes if node.ready),
    )


def list_instance_objects(reader: Client, kind: Kind, namespace: str) -> list[InstanceObject]:
    """Return the objects of this kind that belong to a PostgreSQL instance."""
    return [part for part in reader.list(kind, namespace, INSTANCE_LABEL, _parse_instance_object) if part]


def _parse_instance_object(item: Object) -> InstanceObject | None:
    """Parse a claim, pod or Job. Return None if no Cluster controls it, as for a detached claim or a Job's pod."""
    owner = get_controller_ref(item) or {}
    if get_str(owner, "kind") != CLUSTER.name or not get_str(owner, "apiVersion").startswith(f"{GROUP}/"):
        return None

    namespace = require_str(item, "metadata", "namespace")
    return InstanceObject(
        instance=Instance(namespace, require_str(owner, "name"), get_label(item, INSTANCE_LABEL) or ""),
        name=require_str(item, "metadata", "name"),
        uid=require_str(item, "metadata", "uid"),
        version=get_str(item, "metadata", "resourceVersion"),
        deleting=is_deleting(item),
        cluster_uid=require_str(owner, "uid"),
    )


def _parse_pod(item: Object) -> Pod | None:
    part = _parse_instance_object(item)
    if part is None:
        return None

    container = _running_container(item)
    needs_budget = not part.deleting and get_str(item, "status", "phase") not in ("Pending", "Succeeded", "Failed")
    return Pod(
        part=part,
        node=get_str(item, "spec", "nodeName"),
        ready=is_ready(item),
        running=container is not None,
        starting_since=_starting_since(container),
        needs_budget=needs_budget,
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


def _parse_cluster(item: Object) -> Cluster:
    reported_states = get_dict(item, "status", "instancesReportedState")
    instances = get_replicas(item, "spec", "instances")

    # The PodDisruptionBudgets are not read. These are the conditions under which the operator creates them.
    has_budgets = get_field(item, "spec", "enablePDB") is not False
    in_maintenance = _is_in_maintenance(item)
    guards_primary = has_budgets and not (in_maintenance and instances == 1)
    guards_replicas = has_budgets and not in_maintenance and instances >= 3

    return Cluster(
        namespace=require_str(item, "metadata", "namespace"),
        name=require_str(item, "metadata", "name"),
        uid=require_str(item, "metadata", "uid"),
        instances=instances,
        hibernated=get_annotation(item, HIBERNATION) == "on",
        has_primary_budget=guards_primary,
        has_replica_budget=guards_replicas,
        primary=get_str(item, "status", "currentPrimary"),
        target_primary=get_str(item, "status", "targetPrimary"),
        switching=get_str(item, "status", "phase") in ("Switchover in progress", "Failing over"),
        running_instances=frozenset(name for name in reported_states if get_int(reported_states, name, "timeLineID")),
    )


def _is_in_maintenance(cluster: Object) -> bool:
    """Return whether a maintenance window is in progress that reuses the claims. No other window lifts a budget."""
    window = get_dict(cluster, "spec", "nodeMaintenanceWindow")
    return get_bool(window, "inProgress") and window.get("reusePVC") is not False
