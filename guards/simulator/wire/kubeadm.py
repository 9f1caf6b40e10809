"""Render KubeadmControlPlanes and KubeadmConfigs. At v1beta1, the newer status fields are under `status.v1beta2`."""

from guards.simulator.records import MachineRecord, ObjectRecord, PoolRecord
from guards.simulator.wire.objects import Object, build_object, object_reference, render_conditions


def render_control_plane(record: PoolRecord, capi: str, namespace: str) -> Object:
    strategy: Object = {"type": record.strategy}
    if record.max_surge is not None:
        strategy["rollingUpdate"] = {"maxSurge": record.max_surge}
    infrastructure = object_reference("MetalMachineTemplate", record.template.infrastructure, capi, namespace)
    machine_spec = {"infrastructureRef": infrastructure}

    spec: Object = {
        "replicas": record.replicas,
        "version": record.template.version,
        "kubeadmConfigSpec": _config_spec(record.template.config),
    }
    if capi == "v1beta2":
        spec |= {"rollout": {"strategy": strategy}, "machineTemplate": {"spec": machine_spec}}
    else:
        spec |= {"rolloutStrategy": strategy, "machineTemplate": machine_spec}
    return build_object(record, capi, namespace, spec, _status(record, capi))


def _status(record: PoolRecord, capi: str) -> Object:
    """Return the KubeadmControlPlane's status. Each condition keeps the generation for which it was written."""
    conditions = render_conditions(record.conditions, record.observed_generation)
    for condition in conditions:
        condition["observedGeneration"] = record.condition_generations[condition["type"]]

    counters = record.status
    v1beta2: Object = {
        "readyReplicas": counters["ready"],
        "availableReplicas": counters["available"],
        "upToDateReplicas": counters["upToDate"],
        "conditions": conditions,
    }
    status: Object = {
        "replicas": counters["replicas"],
        "version": counters["version"],
        "observedGeneration": record.observed_generation,
    }
    if capi == "v1beta2":
        return status | v1beta2 | {"initialization": {"controlPlaneInitialized": True}}

    v1beta1 = {
        "initialized": True,
        "ready": True,
        "readyReplicas": counters["ready"],
        "updatedReplicas": counters["upToDate"],
    }
    return status | v1beta1 | {"v1beta2": v1beta2}


def render_config(record: ObjectRecord, capi: str, namespace: str) -> Object:
    owner = record.owner
    assert isinstance(owner, MachineRecord)
    status = {}
    if owner.bootstrap_ready:
        status["dataSecretName"] = f"{owner.name}-bootstrap-data"
    return build_object(record, capi, namespace, _config_spec(owner.template.config), status)


def _config_spec(revision: str) -> Object:
    """Return a KubeadmConfig spec that differs exactly when `revision` does."""
    return {"preKubeadmCommands": [f"echo revision {revision}"]}
