"""Rendering of simulated MachineDeployments and MachineSets as API objects.

The parameter `capi` is the version at which Cluster API's own kinds are served: `v1beta2` or `v1beta1`.
"""

import math

from guards.simulator.records import Condition, MachineSetRecord, PoolRecord
from guards.simulator.wire import (
    Object,
    build_object,
    render_conditions,
)
from guards.simulator.wire_machines import template_spec


def render_deployment(record: PoolRecord, capi: str, namespace: str) -> Object:
    """Render a MachineDeployment. The two API versions keep the strategy and the drain timeout in different fields."""
    limits = {"maxSurge": record.max_surge, "maxUnavailable": record.max_unavailable}
    strategy: Object = {"type": record.strategy}
    if record.strategy == "RollingUpdate":
        strategy["rollingUpdate"] = {key: value for key, value in limits.items() if value is not None}

    spec = _shared_spec(record, capi, namespace)
    machine_spec = spec["template"]["spec"]
    if capi == "v1beta2":
        spec["rollout"] = {"strategy": strategy}
    else:
        spec["strategy"] = strategy
        if record.deletion_order:
            # Only a MachineSet has this field at the top of its spec, where `_shared_spec` has put it.
            strategy["rollingUpdate"]["deletePolicy"] = spec.pop("deletePolicy")

    if record.drain_timeout != math.inf:
        timeout_seconds = int(record.drain_timeout)
        if capi == "v1beta2":
            machine_spec["deletion"] = {"nodeDrainTimeoutSeconds": timeout_seconds}
        else:
            machine_spec["nodeDrainTimeout"] = f"{timeout_seconds}s"
    if record.paused:
        spec["paused"] = True
    return build_object(record, capi, namespace, spec, _replica_status(record, capi))


def render_machine_set(record: MachineSetRecord, capi: str, namespace: str) -> Object:
    spec = _shared_spec(record, capi, namespace)
    return build_object(record, capi, namespace, spec, _replica_status(record, capi))


def _shared_spec(record: PoolRecord | MachineSetRecord, capi: str, namespace: str) -> Object:
    """Return the part of the spec that a MachineDeployment shares with its MachineSets."""
    cluster_name = record.labels["cluster.x-k8s.io/cluster-name"]
    pool = record if isinstance(record, PoolRecord) else record.deployment
    labels = {"cluster.x-k8s.io/cluster-name": cluster_name, "cluster.x-k8s.io/deployment-name": pool.name}
    spec: Object = {
        "clusterName": cluster_name,
        "replicas": record.replicas,
        "selector": {"matchLabels": labels},
        "template": {
            "metadata": {"labels": labels},
            "spec": template_spec(record.template, pool.bootstrap_kind, cluster_name, capi, namespace),
        },
    }
    if capi == "v1beta2":
        if pool.deletion_order:
            spec["deletion"] = {"order": pool.deletion_order}
        if pool.min_ready:
            spec["template"]["spec"]["minReadySeconds"] = pool.min_ready
    else:
        if pool.deletion_order:
            spec["deletePolicy"] = pool.deletion_order
        if pool.min_ready:
            spec["minReadySeconds"] = pool.min_ready
    return spec


def _replica_status(record: PoolRecord | MachineSetRecord, capi: str) -> Object:
    """Return the status of a MachineDeployment or MachineSet. Each API version nests the other one's fields."""
    controller_status = record.status
    if not controller_status:
        return {}

    replicas = controller_status["replicas"]
    available = controller_status["available"]
    v1beta2: Object = {
        "readyReplicas": controller_status["ready"],
        "availableReplicas": available,
        "upToDateReplicas": controller_status["upToDate"],
    }
    v1beta1: Object = {"readyReplicas": available, "availableReplicas": available}
    if "updated" in controller_status:
        v1beta1["updatedReplicas"] = controller_status["updated"]

    conditions_by_type = {}
    if cause := controller_status.get("blocked"):
        message = f"Scaling up from {replicas} to {record.replicas} replicas is blocked because:\n* {cause}"
        conditions_by_type["ScalingUp"] = Condition("True", "ScalingUp", message, record.created_at)
    v1beta2["conditions"] = render_conditions(conditions_by_type, record.observed_generation)

    status: Object = {"replicas": replicas, "observedGeneration": record.observed_generation}
    if capi == "v1beta2":
        status.update(v1beta2)
        status["deprecated"] = {"v1beta1": v1beta1}
    else:
        status.update(v1beta1)
        status["v1beta2"] = v1beta2
    return status
