"""Rendering of simulated Clusters and TalosControlPlanes as API objects.

The parameter `capi` is the version at which Cluster API's own kinds are served: `v1beta2` or `v1beta1`.
"""

from guards.simulator.records import ClusterRecord, Condition, PoolRecord
from guards.simulator.wire import (
    Object,
    api_version,
    build_object,
    object_reference,
    render_conditions,
    v1beta1_condition,
)
from guards.simulator.wire_machines import talos_spec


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

    is_etcd_healthy = controller_status["etcd"]
    conditions = [
        v1beta1_condition("Available", "True", since),
        v1beta1_condition("EtcdClusterHealthyCondition", str(is_etcd_healthy), since, "EtcdClusterUnhealthy"),
        v1beta1_condition("MachinesCreated", "True", since),
    ]
    if "rolling" in controller_status:  # the condition is absent until the first rollout
        up_to_date = "False" if controller_status["rolling"] else "True"
        conditions.append(v1beta1_condition("MachinesSpecUpToDate", up_to_date, since, "RollingUpdateInProgress"))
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
