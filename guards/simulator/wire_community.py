"""TalosControlPlane and TalosConfig at v1beta1, which only the sidero-community providers serve."""

from copy import deepcopy

from guards.simulator.records import Condition, MachineRecord, Pool, Record, Template
from guards.simulator.wire import Object, conditions, reference

VERSION = "v1beta1"


def at_v1beta1(record: Record, older: Object, namespace: str) -> Object:
    """Convert a TalosControlPlane or TalosConfig from v1alpha3 to v1beta1. `older` is the v1alpha3 object."""
    item: Object = deepcopy(older) | {"apiVersion": f"{older['apiVersion'].split('/')[0]}/{VERSION}"}
    if isinstance(record, Pool):
        spec = item["spec"]
        template = spec.pop("infrastructureTemplate")
        named = reference(template["kind"], template["name"], "v1beta2", namespace)
        spec["machineTemplate"] = {"spec": {"infrastructureRef": named}}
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
    found = {
        each["type"].removesuffix("Condition"): Condition(
            each["status"], each.get("reason", each["type"]), each.get("message", ""), record.created
        )
        for each in older["conditions"]
    }
    message = str(record.status.get("resized", ""))
    reason = "ScalingUp" if message.startswith("Scaling up") else "ScalingDown"
    found["Resized"] = Condition(*(("False", reason) if message else ("True", "Resized")), message, record.created)
    kept = {key: older[key] for key in ("replicas", "readyReplicas", "version", "bootstrapped", "observedGeneration")}
    return kept | {
        "initialization": {"controlPlaneInitialized": True},
        "conditions": conditions(found, record.observed),
    }
