"""Conversion of simulator records to API objects, by kind."""

from guards.simulator import wire_deployments, wire_kubeadm, wire_machines, wire_pools
from guards.simulator.records import ClusterRecord, MachineRecord, MachineSetRecord, ObjectRecord, PoolRecord
from guards.simulator.wire import Object, build_object


def render(record: ObjectRecord, capi: str, namespace: str) -> Object:
    """Return the record as an API object of Cluster API version `capi` (v1beta2 or v1beta1)."""
    match record:
        case MachineRecord():
            return wire_machines.render_machine(record, capi, namespace)
        case MachineSetRecord():
            return wire_deployments.render_machine_set(record, capi, namespace)
        case ClusterRecord():
            return wire_pools.render_cluster(record, capi, namespace)
        case PoolRecord(kind="TalosControlPlane"):
            return wire_pools.render_control_plane(record, capi, namespace)
        case PoolRecord(kind="KubeadmControlPlane"):
            return wire_kubeadm.render_control_plane(record, capi, namespace)
        case PoolRecord():
            return wire_deployments.render_deployment(record, capi, namespace)
        case ObjectRecord(kind="TalosConfig"):
            return wire_machines.render_talos_config(record, capi, namespace)
        case ObjectRecord(kind="KubeadmConfig"):
            return wire_kubeadm.render_config(record, capi, namespace)
        case ObjectRecord(kind="MetalMachine"):
            return wire_machines.render_infrastructure_machine(record, capi, namespace)
    return build_object(record, capi, namespace, {"template": {"spec": {}}}, {})
