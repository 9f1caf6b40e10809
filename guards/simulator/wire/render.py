"""Convert a record to the API object of its kind, and simulate gaps in its status, such as unwritten conditions."""

from guards.simulator.records import (
    ClusterRecord,
    HealthCheckRecord,
    MachineRecord,
    MachineSetRecord,
    ObjectRecord,
    PoolRecord,
)
from guards.simulator.wire import kubeadm, machines, pools
from guards.simulator.wire.objects import Object, build_object

ALL_CONDITIONS = "conditions"
"""The name that leaves out all v1beta2 conditions. To leave out a single condition, use its type as the name."""


def render(record: ObjectRecord, capi: str, namespace: str) -> Object:  # noqa: C901 - one case for each kind
    match record:
        case MachineRecord():
            return machines.render_machine(record, capi, namespace)
        case MachineSetRecord():
            return pools.render_machine_set(record, capi, namespace)
        case ClusterRecord():
            return pools.render_cluster(record, capi, namespace)
        case HealthCheckRecord():
            return machines.render_health_check(record, capi, namespace)
        case PoolRecord(kind="TalosControlPlane"):
            return pools.render_control_plane(record, capi, namespace)
        case PoolRecord(kind="KubeadmControlPlane"):
            return kubeadm.render_control_plane(record, capi, namespace)
        case PoolRecord():
            return pools.render_deployment(record, capi, namespace)
        case ObjectRecord(kind="TalosConfig"):
            return machines.render_talos_config(record, capi, namespace)
        case ObjectRecord(kind="KubeadmConfig"):
            return kubeadm.render_config(record, capi, namespace)
        case ObjectRecord(kind="MetalMachine"):
            return machines.render_infrastructure_machine(record, capi, namespace)
    return build_object(record, capi, namespace, {"template": {"spec": {}}}, {})


def omit_status_parts(api_object: Object, missing: frozenset[str], capi: str) -> Object:
    """Return the object without the `missing` parts of its status: fields, condition types, or `ALL_CONDITIONS`."""
    status = dict(api_object.get("status", {}))
    if capi == "v1beta2":
        status = _without_conditions(status, missing)
    else:
        status["v1beta2"] = _without_conditions(status.get("v1beta2", {}), missing)
    for field in missing - {ALL_CONDITIONS}:
        status.pop(field, None)
    return api_object | {"status": status}


def _without_conditions(status: Object, missing: frozenset[str]) -> Object:
    """Return a copy of the status without the missing conditions. An empty list of conditions is omitted."""
    remaining = [condition for condition in status.get("conditions", []) if condition["type"] not in missing]
    status = status | {"conditions": remaining}
    if ALL_CONDITIONS in missing or not remaining:
        del status["conditions"]
    return status
