"""The parts that all rendered objects share: the API version, metadata, conditions and references."""

from datetime import datetime
from functools import lru_cache
from typing import Any

from guards.simulator.records import Condition, ObjectRecord, PoolRecord

Object = dict[str, Any]

CAPI_GROUP = "cluster.x-k8s.io"
CONTROL_PLANE_GROUP = "controlplane.cluster.x-k8s.io"
_CONTROL_PLANE_VERSION = "v1alpha3"
BOOTSTRAP_GROUP = "bootstrap.cluster.x-k8s.io"
_BOOTSTRAP_VERSION = "v1alpha3"
INFRASTRUCTURE_GROUP = "infrastructure.cluster.x-k8s.io"
_INFRASTRUCTURE_VERSION = "v1alpha3"

_FINALIZERS = {
    "Machine": "machine.cluster.x-k8s.io",
    "MachineSet": "cluster.x-k8s.io/machineset",
    "MetalMachine": f"metalmachine.{INFRASTRUCTURE_GROUP}",
}


@lru_cache(maxsize=4096)
def format_timestamp(value: datetime) -> str:
    """Format a UTC time as the API server does, in whole seconds."""
    return value.strftime("%Y-%m-%dT%H:%M:%SZ")


def copy_json(value: Any) -> Any:
    """Return a deep copy of JSON data, several times as fast as `deepcopy`."""
    if isinstance(value, dict):
        return {key: entry if type(entry) is str else copy_json(entry) for key, entry in value.items()}
    if isinstance(value, list):
        return [entry if type(entry) is str else copy_json(entry) for entry in value]
    return value


def api_version(kind: str, capi: str) -> str:
    if kind == "TalosControlPlane":
        return f"{CONTROL_PLANE_GROUP}/{_CONTROL_PLANE_VERSION}"
    if kind == "KubeadmControlPlane":
        return f"{CONTROL_PLANE_GROUP}/{capi}"
    if kind in ("KubeadmConfig", "KubeadmConfigTemplate"):
        return f"{BOOTSTRAP_GROUP}/{capi}"
    if kind in ("TalosConfig", "TalosConfigTemplate"):
        return f"{BOOTSTRAP_GROUP}/{_BOOTSTRAP_VERSION}"
    if kind in ("MetalMachine", "MetalMachineTemplate"):
        return f"{INFRASTRUCTURE_GROUP}/{_INFRASTRUCTURE_VERSION}"
    return f"{CAPI_GROUP}/{capi}"


def build_object(record: ObjectRecord, capi: str, namespace: str, spec: Object, status: Object) -> Object:
    api_object: Object = {
        "apiVersion": api_version(record.kind, capi),
        "kind": record.kind,
        "metadata": _metadata(record, capi, namespace),
        "spec": spec,
    }
    if status:
        api_object["status"] = status
    return api_object


def _metadata(record: ObjectRecord, capi: str, namespace: str) -> Object:
    metadata: Object = {
        "name": record.name,
        "namespace": namespace,
        "uid": record.uid,
        "resourceVersion": str(record.resource_version),
        "generation": record.generation,
        "creationTimestamp": format_timestamp(record.created_at),
    }
    if record.labels:
        metadata["labels"] = dict(record.labels)
    if record.annotations:
        metadata["annotations"] = dict(record.annotations)
    if record.owner is not None:
        metadata["ownerReferences"] = [_owner_reference(record.owner, capi)]
    if isinstance(record, PoolRecord) and record.spec_changed_at:
        changed_at = format_timestamp(record.spec_changed_at)
        metadata["managedFields"] = [{"manager": "git", "time": changed_at, "fieldsV1": {"f:spec": {}}}]
    if record.kind in _FINALIZERS:
        metadata["finalizers"] = [_FINALIZERS[record.kind]]
    elif isinstance(record, PoolRecord) and record.finalizers:
        metadata["finalizers"] = list(record.finalizers)
    if record.deleted is not None:
        metadata["deletionTimestamp"] = format_timestamp(record.deleted)
        metadata["deletionGracePeriodSeconds"] = 0
    return metadata


def _owner_reference(owner: ObjectRecord, capi: str) -> Object:
    return {
        "apiVersion": api_version(owner.kind, capi),
        "kind": owner.kind,
        "name": owner.name,
        "uid": owner.uid,
        "controller": True,
        "blockOwnerDeletion": True,
    }


def render_conditions(by_type: dict[str, Condition], generation: int) -> list[Object]:
    """Render the conditions as a list of metav1.Condition objects, sorted by type."""
    conditions = []
    for type_, condition in sorted(by_type.items()):
        rendered: Object = {
            "type": type_,
            "status": condition.status,
            "observedGeneration": generation,
            "reason": condition.reason,
            "message": condition.message,
            "lastTransitionTime": format_timestamp(condition.last_transition_at),
        }
        conditions.append(rendered)
    return conditions


def v1beta1_condition(type_: str, status: str, since: datetime, reason: str = "", message: str = "") -> Object:
    """Build a Cluster API v1beta1 condition, which has a severity and reason only if it is not True."""
    condition: Object = {"type": type_, "status": status, "lastTransitionTime": format_timestamp(since)}
    if status != "True":
        condition |= {"severity": "Info", "reason": reason}
    if message:
        condition["message"] = message
    return condition


def object_reference(kind: str, name: str, capi: str, namespace: str) -> Object:
    """Build an object reference: with apiGroup at v1beta2, or as a versioned ObjectReference at v1beta1."""
    version = api_version(kind, capi)
    if capi == "v1beta2":
        return {"apiGroup": version.split("/")[0], "kind": kind, "name": name}
    return {"apiVersion": version, "kind": kind, "name": name, "namespace": namespace}
