"""Read CloudNativePG's Clusters, and the pods, claims and Jobs of their instances, into the types of `model`."""

from collections.abc import Iterable
from datetime import datetime

from guards.kube.access import ANY_LABELS, CLAIM, Kind
from guards.kube.api.client import Client
from guards.kube.fields import (
    annotation,
    at,
    controller,
    flag,
    instant,
    is_deleting,
    items,
    label,
    mapping,
    replicas,
    required,
    text,
    whole,
)
from guards.kube.ports import Object
from guards.storage.cloudnativepg.model import Cluster, Instance, Part, Pod, State
from guards.storage.cloudnativepg.profile import GROUP, HIBERNATION
from guards.storage.volumes import POD, Node, is_ready

CLUSTER = Kind("Cluster", GROUP, "clusters", ("v1",))
JOB = Kind("Job", "batch", "jobs", ("v1",))
INSTANCE_LABEL = "cnpg.io/instanceName"


def read_state(reader: Client, namespace: str, nodes: Iterable[Node]) -> State:
    """Read the PostgreSQL Clusters with their pods and claims. An empty `namespace` means all namespaces.

    The pods are read before the claims. In the other order, an instance that is created between the two requests would
    appear as a pod without claims, and could be mistaken for the remains of a destroyed instance.
    """
    pods = [pod for pod in reader.list(POD, namespace, INSTANCE_LABEL, _parse_pod) if pod]
    claims = parts(reader, CLAIM, namespace)
    clusters = reader.list(CLUSTER, namespace, ANY_LABELS, _parse_cluster)
    return State(
        now=reader.now() + reader.server_ahead(),
        clusters=tuple(clusters),
        claims=tuple(claims),
        pods={pod.part.instance: pod for pod in pods},
        ready_nodes=frozenset(node.name for node in nodes if node.ready),
    )


def parts(reader: Client, kind: Kind, namespace: str) -> list[Part]:
    """Return the objects of this kind that belong to a PostgreSQL instance."""
    return [part for part in reader.list(kind, namespace, INSTANCE_LABEL, _parse_instance_object) if part]


def _parse_instance_object(item: Object) -> Part | None:
    """Parse a claim, pod or Job. Return None if no Cluster controls it, as for a detached claim or a Job's pod."""
    owner = controller(item) or {}
    if text(owner, "kind") != CLUSTER.name or not text(owner, "apiVersion").startswith(f"{GROUP}/"):
        return None

    namespace = required(item, "metadata", "namespace")
    return Part(
        instance=Instance(namespace, required(owner, "name"), label(item, INSTANCE_LABEL) or ""),
        name=required(item, "metadata", "name"),
        uid=required(item, "metadata", "uid"),
        version=text(item, "metadata", "resourceVersion"),
        deleting=is_deleting(item),
        owner=required(owner, "uid"),
    )


def _parse_pod(item: Object) -> Pod | None:
    part = _parse_instance_object(item)
    if part is None:
        return None

    container = _running_container(item)
    needs_budget = not part.deleting and text(item, "status", "phase") not in ("Pending", "Succeeded", "Failed")
    return Pod(
        part=part,
        node=text(item, "spec", "nodeName"),
        ready=is_ready(item),
        running=container is not None,
        starting_since=_starting_since(container),
        needs_budget=needs_budget,
    )


def _running_container(pod: Object) -> Object | None:
    """Return the status of the instance's container, if that runs."""
    statuses = items(pod, "status", "containerStatuses")
    # The sidecar of a service mesh also runs beside a dead instance.
    postgres = [status for status in statuses if text(status, "name") == "postgres"]
    for status in postgres or statuses:
        if at(status, "state", "running") is not None:
            return status
    return None


def _starting_since(container: Object | None) -> datetime | None:
    """Return when the container began to run, if it has not passed its startup probe yet."""
    if container is not None and container.get("started") is False:
        return instant(container, "state", "running", "startedAt")
    return None


def _parse_cluster(item: Object) -> Cluster:
    reported_states = mapping(item, "status", "instancesReportedState")
    instances = replicas(item, "spec", "instances")

    # The PodDisruptionBudgets are not read. These are the conditions under which the operator creates them.
    has_budgets = at(item, "spec", "enablePDB") is not False
    in_maintenance = _is_in_maintenance(item)
    guards_primary = has_budgets and not (in_maintenance and instances == 1)
    guards_replicas = has_budgets and not in_maintenance and instances >= 3

    return Cluster(
        namespace=required(item, "metadata", "namespace"),
        name=required(item, "metadata", "name"),
        uid=required(item, "metadata", "uid"),
        instances=instances,
        hibernated=annotation(item, HIBERNATION) == "on",
        guards_primary=guards_primary,
        guards_replicas=guards_replicas,
        primary=text(item, "status", "currentPrimary"),
        target=text(item, "status", "targetPrimary"),
        switching=text(item, "status", "phase") in ("Switchover in progress", "Failing over"),
        answering=frozenset(name for name in reported_states if whole(reported_states, name, "timeLineID")),
    )


def _is_in_maintenance(cluster: Object) -> bool:
    """Return whether a maintenance window is in progress that reuses the claims. No other window lifts a budget."""
    window = mapping(cluster, "spec", "nodeMaintenanceWindow")
    return flag(window, "inProgress") and window.get("reusePVC") is not False
