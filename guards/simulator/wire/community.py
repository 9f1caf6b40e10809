"""TalosControlPlane and TalosConfig at v1beta1, which only the sidero-community providers serve."""

from guards.simulator.records import Condition, MachineRecord, ObjectRecord, PoolRecord, Template
from guards.simulator.wire.objects import Object, copy_json, object_reference, render_conditions

VERSION = "v1beta1"
_UNCHANGED_STATUS_FIELDS = ("replicas", "readyReplicas", "version", "bootstrapped", "observedGeneration")


def convert_to_v1beta1(record: ObjectRecord, older: Object, namespace: str) -> Object:
    """Convert a TalosControlPlane or TalosConfig from v1alpha3 to v1beta1. `older` is the v1alpha3 object."""
    group = older["apiVersion"].partition("/")[0]
    converted: Object = copy_json(older) | {"apiVersion": f"{group}/{VERSION}"}

    if isinstance(record, PoolRecord):
        _convert_control_plane(converted, record, namespace)
    elif isinstance(record.owner, MachineRecord):
        _convert_talos_config(converted, record.owner)
    return converted


def _convert_control_plane(control_plane: Object, record: PoolRecord, namespace: str) -> None:
    """Convert in place: `infrastructureTemplate` becomes `machineTemplate.spec.infrastructureRef`."""
    spec = control_plane["spec"]
    template = spec.pop("infrastructureTemplate")
    infrastructure = object_reference(template["kind"], template["name"], "v1beta2", namespace)
    spec["machineTemplate"] = {"spec": {"infrastructureRef": infrastructure}}
    spec["controlPlaneConfig"]["controlplane"] |= _image_factory(record.template)
    if "status" in control_plane:
        control_plane["status"] = _control_plane_status(record, control_plane["status"])


def _convert_talos_config(config: Object, machine: MachineRecord) -> None:
    """Convert in place: `status.ready` becomes `status.initialization.dataSecretCreated`."""
    config["spec"] |= _image_factory(machine.template)
    config["status"]["initialization"] = {"dataSecretCreated": config["status"].pop("ready")}


def _image_factory(template: Template) -> Object:
    if not template.extension:
        return {}
    return {"imageFactory": {"extensions": [template.extension]}}


def _control_plane_status(record: PoolRecord, old_status: Object) -> Object:
    """Convert a TalosControlPlane's v1alpha3 status to v1beta1, which uses metav1.Condition and adds Resized."""
    by_type = {}
    for condition in old_status["conditions"]:
        type_ = condition["type"].removesuffix("Condition")
        reason = condition.get("reason", condition["type"])  # a metav1.Condition must have one
        by_type[type_] = Condition(condition["status"], reason, condition.get("message", ""), record.created_at)
    by_type["Resized"] = _resized_condition(record)

    status = {key: old_status[key] for key in _UNCHANGED_STATUS_FIELDS}
    status["initialization"] = {"controlPlaneInitialized": True}
    status["conditions"] = render_conditions(by_type, record.observed_generation)
    return status


def _resized_condition(record: PoolRecord) -> Condition:
    """Return the Resized condition, which is False while the provider's last reconcile left a scaling message."""
    message = str(record.status.get("resized", ""))
    if not message:
        return Condition("True", "Resized", "", record.created_at)
    reason = "ScalingUp" if message.startswith("Scaling up") else "ScalingDown"
    return Condition("False", reason, message, record.created_at)
