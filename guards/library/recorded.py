"""Check the objects that a user has recorded with kubectl, and find the Cluster among them."""

from collections.abc import Mapping

from guards.kube.access import CLUSTER, MACHINE, MACHINE_DEPLOYMENT, MACHINE_SET, TALOS_CONFIG, TALOS_CONTROL_PLANE
from guards.kube.capi.control_planes import registry
from guards.kube.fields import describe_object, get_dict, get_label, get_list, get_str
from guards.kube.ports import Object
from guards.library.results import GuardError
from guards.library.sources import Recording
from guards.shared.naming import CLUSTER_LABEL
from guards.shared.text import short_repr

RECORD_COMMAND = "kubectl get cluster-api -n NAMESPACE -o json"
"""The command that records a cluster. Cluster API and its providers put their kinds in the category `cluster-api`."""


def flatten_objects(value: object) -> list[Object]:
    """Return the Kubernetes objects in kubectl's parsed output: one object, a `List`, or a Python list of either."""
    if isinstance(value, Mapping) and "items" in value:
        return flatten_objects(value["items"])
    if isinstance(value, dict) and "kind" in value and "apiVersion" in value:
        return [value]
    if isinstance(value, dict) and "metadata" in value:
        raise GuardError(
            f"{describe_object(value)} lacks its kind or apiVersion. Next: add it, or record with `{RECORD_COMMAND}`"
        )
    if isinstance(value, list | tuple):
        objects = []
        for element in value:
            objects += flatten_objects(element)
        return objects
    raise GuardError(
        f"seen {short_repr(value)}, expected Kubernetes objects. Next: pass json.loads() of `{RECORD_COMMAND}`"
    )


def find_cluster(recording: Recording, requested_name: str | None) -> tuple[str, str]:
    """Return the namespace and the name of the one recorded Cluster that matches NAME or NAMESPACE/NAME."""
    full_names = {}
    for cluster in recording.objects_of_kind(CLUSTER):
        namespace = get_str(cluster, "metadata", "namespace")
        name = get_str(cluster, "metadata", "name")
        full_names[namespace, name] = f"{namespace}/{name}"
    if not full_names:
        raise GuardError(f"no Cluster of {CLUSTER.group} was recorded. Next: record with `{RECORD_COMMAND}`")

    matching = []
    for (namespace, name), full_name in full_names.items():
        if requested_name is None or requested_name in (name, full_name):
            matching.append((namespace, name))
    if len(matching) != 1:
        choices = ", ".join(full_names.values())
        raise GuardError(f"cluster is {short_repr(requested_name)}, expected one of those recorded: {choices}")
    return matching[0]


def require_complete_recording(recording: Recording, namespace: str, name: str) -> None:
    """Raise GuardError if the recording lacks a whole kind that the Cluster uses.

    For example, without the TalosConfigs, outdated control-plane machines would seem to be up to date.
    """
    status = get_dict(recording.get(CLUSTER, namespace, name), "status")
    # A v1beta1 Cluster reports its workers under `status.v1beta2`.
    workers = get_dict(status, "workers") or get_dict(status, "v1beta2", "workers")
    if workers.get("replicas") and not recording.objects_of_kind(MACHINE_DEPLOYMENT):
        raise GuardError(f"Cluster {name} has workers, but no MachineDeployment was recorded. Next: `{RECORD_COMMAND}`")

    for kind in (MACHINE, MACHINE_SET):
        for resource in recording.objects_of_kind(kind):
            is_in_namespace = get_str(resource, "metadata", "namespace") == namespace
            if is_in_namespace and get_label(resource, CLUSTER_LABEL) == name:
                _require_owner_kinds(recording, resource)


def _require_owner_kinds(recording: Recording, resource: Object) -> None:
    """Raise GuardError if the owners of a Machine or MachineSet imply a kind that was not recorded."""
    known_kinds = {MACHINE_SET.name: MACHINE_SET, MACHINE_DEPLOYMENT.name: MACHINE_DEPLOYMENT, **registry.KINDS}
    for owner in get_list(resource, "metadata", "ownerReferences"):
        kind_name = get_str(owner, "kind")
        kind = known_kinds.get(kind_name)
        if kind and not recording.objects_of_kind(kind):
            raise GuardError(
                f"{describe_object(resource)} belongs to a {kind}, but none was recorded. Next: `{RECORD_COMMAND}`"
            )
        if kind_name == TALOS_CONTROL_PLANE.name and not recording.objects_of_kind(TALOS_CONFIG):
            raise GuardError(
                f"{describe_object(resource)} has a {TALOS_CONFIG}, but none was recorded. Next: `{RECORD_COMMAND}`"
            )
