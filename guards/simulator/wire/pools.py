"""Render a simulated Cluster and its pools: the TalosControlPlane, the MachineDeployments and their MachineSets."""

import math
from datetime import datetime

from guards.simulator.records import ClusterRecord, Condition, MachineSetRecord, PoolRecord
from guards.simulator.wire.machines import talos_spec, template_spec
from guards.simulator.wire.objects import (
    Object,
    api_version,
    build_object,
    object_reference,
    render_conditions,
    v1beta1_condition,
)


def render_cluster(record: ClusterRecord, capi: str, namespace: str) -> Object:
    conditions_by_type = {
        "ControlPlaneInitialized": Condition("True", "Initialized", "", record.created_at),
        "InfrastructureReady": Condition("True", "Ready", "", record.created_at),
        "RemoteConnectionProbe": record.remote_connection_probe,
    }
    v1beta2_conditions = render_conditions(conditions_by_type, record.generation)
    spec: Object = {
        "infrastructureRef": object_reference("MetalCluster", record.name, capi, namespace),
        "controlPlaneRef": object_reference(record.control_plane_kind, record.control_plane, capi, namespace),
    }
    if record.paused:
        spec["paused"] = True

    status: Object = {"observedGeneration": record.observed_generation, "phase": "Provisioned"}
    if capi == "v1beta2":
        status["initialization"] = {"infrastructureProvisioned": True, "controlPlaneInitialized": True}
        status |= {"conditions": v1beta2_conditions, "controlPlane": dict(record.control_plane_status)}
    else:
        status |= {"infrastructureReady": True, "controlPlaneReady": True}
        status["conditions"] = [v1beta1_condition("ControlPlaneInitialized", "True", record.created_at)]
        status["v1beta2"] = {"conditions": v1beta2_conditions, "controlPlane": dict(record.control_plane_status)}
    return build_object(record, capi, namespace, spec, status)


def render_control_plane(record: PoolRecord, capi: str, namespace: str) -> Object:
    strategy: Object = {"type": record.strategy}
    if record.max_surge is not None:
        strategy["rollingUpdate"] = {"maxSurge": record.max_surge}
    spec = {
        "replicas": record.replicas,
        "version": record.template.version,
        "infrastructureTemplate": {
            "apiVersion": api_version("MetalMachineTemplate", capi),
            "kind": "MetalMachineTemplate",
            "name": record.template.infrastructure,
            "namespace": namespace,
        },
        "controlPlaneConfig": {"controlplane": talos_spec(record, record.template.config)},
        "rolloutStrategy": strategy,
    }
    return build_object(record, capi, namespace, spec, _control_plane_status(record))


def _control_plane_status(record: PoolRecord) -> Object:
    """Return the TalosControlPlane's v1alpha3 status, which is empty before the first reconcile."""
    controller_status = record.status
    since = record.created_at
    if not controller_status:
        return {}

    is_etcd_healthy, etcd_since = controller_status["etcd"], controller_status["etcd_changed_at"]
    assert isinstance(etcd_since, datetime)
    conditions = [
        v1beta1_condition("Available", "True", since),
        v1beta1_condition("EtcdClusterHealthyCondition", str(is_etcd_healthy), etcd_since, "EtcdClusterUnhealthy"),
        v1beta1_condition("MachinesCreated", "True", since),
    ]
    if "rolling" in controller_status:  # the condition is absent until the first rollout
        up_to_date = "False" if controller_status["rolling"] else "True"
        changed_at = controller_status["rolling_changed_at"]
        assert isinstance(changed_at, datetime)
        conditions.append(v1beta1_condition("MachinesSpecUpToDate", up_to_date, changed_at, "RollingUpdateInProgress"))
    return {
        "replicas": controller_status["replicas"],
        "readyReplicas": controller_status["ready"],
        "unavailableReplicas": controller_status["unavailable"],
        "version": controller_status["version"],
        "initialized": True,
        "ready": controller_status["ready"] != 0,
        "bootstrapped": True,
        "observedGeneration": record.observed_generation,
        "conditions": conditions,
    }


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
