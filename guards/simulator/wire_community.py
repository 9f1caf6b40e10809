"""TalosControlPlane and TalosConfig at v1beta1, which only the sidero-community providers serve."""

from copy import deepcopy

from guards.simulator.records import Condition, MachineRecord, Pool, Record, Template
from guards.simulator.wire import Object, conditions, reference

VERSION = "v1beta1"
_UNCHANGED_STATUS_FIELDS = ("replicas", "readyReplicas", "version", "bootstrapped", "observedGeneration")


def at_v1beta1(record: Record, older: Object, namespace: str) -> Object:
    """Convert a TalosControlPlane or TalosConfig from v1alpha3 to v1beta1. `older` is the v1alpha3 object."""
    group = older["apiVersion"].partition("/")[0]
    item: Object = deepcopy(older) | {"apiVersion": f"{group}/{VERSION}"}
    if isinstance(record, Pool):
        spec = item["spec"]
        template = spec.pop("infrastructureTemplate")
        infrastructure = reference(template["kind"], template["name"], "v1beta2", namespace)
        spec["machineTemplate"] = {"spec": {"infrastructureRef": infrastructure}}
        spec["controlPlaneConfig"]["controlplane"] |= _image_factory(record.template)
        if "status" in item:
            item["status"] = _control_plane_status(record, item["status"])
    elif isinstance(record.owner, MachineRecord):
        item["spec"] |= _image_factory(record.owner.template)
        item["status"]["initialization"] = {"dataSecretCreated": item["status"].pop("ready")}
    return item


def _image_factory(template: Template) -> Object:
    return {"imageFactory": {"extensions": [template.extension]}} if template.extension else {}


def _control_plane_status(record: Pool, older: Object) -> Object:
    by_type = {}
    for condition in older["conditions"]:
        type_ = condition["type"].removesuffix("Condition")
        reason = condition.get("reason", condition["type"])  # a metav1.Condition must have one
        by_type[type_] = Condition(condition["status"], reason, condition.get("message", ""), record.created)
    by_type["Resized"] = _resized_condition(record)

    status = {key: older[key] for key in _UNCHANGED_STATUS_FIELDS}
    status["initialization"] = {"controlPlaneInitialized": True}
    status["conditions"] = conditions(by_type, record.observed)
    return status


def _resized_condition(record: Pool) -> Condition:
    message = str(record.status.get("resized", ""))
    if not message:
        return Condition("True", "Resized", "", record.created)
    reason = "ScalingUp" if message.startswith("Scaling up") else "ScalingDown"
    return Condition("False", reason, message, record.created)
