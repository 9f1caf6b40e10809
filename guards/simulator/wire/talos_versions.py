"""The Talos kinds as a provider serves them that stores them at v1beta1 or v1beta2, whose fields are the same."""

from datetime import datetime

from guards.simulator.records import Condition, MachineRecord, ObjectRecord, PoolRecord, Template
from guards.simulator.wire.objects import Object, copy_json, object_reference, render_conditions

_UNCHANGED_STATUS_FIELDS = ("replicas", "readyReplicas", "version", "bootstrapped", "observedGeneration")


def convert(record: ObjectRecord, older: Object, version: str, namespace: str) -> Object:
    """Return the object at `version`. `older` is what a provider that stores v1alpha3 would serve."""
    group = older["apiVersion"].partition("/")[0]
    converted: Object = copy_json(older) | {"apiVersion": f"{group}/{version}"}
    if version == "v1alpha3":
        if isinstance(record, PoolRecord) and (status := converted.get("status")):
            status["v1beta2Status"] = {"conditions": _control_plane_status(record, status)["conditions"]}
            del status["conditions"]
        return converted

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
        reason = condition.get("reason", condition["type"])  # a metav1.Condition must have one
        since = datetime.fromisoformat(condition["lastTransitionTime"])
        by_type[condition["type"]] = Condition(condition["status"], reason, condition.get("message", ""), since)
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
