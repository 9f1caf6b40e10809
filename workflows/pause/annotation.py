"""Read and write Cluster API's paused annotation on one object.

`release` undoes only the pauses that `brake` set. To recognize them, `brake` writes the user's name into the value of
the annotation, which Cluster API ignores. The name is lost if the annotation is removed or overwritten.
"""

from guards.kube.access import MACHINE_SET
from guards.kube.fields import get_annotation, get_dict, get_list, get_str
from guards.kube.ports import Object
from guards.shared.naming import KEY_PREFIX, PAUSED_ANNOTATION

FIELD_MANAGER = "capi-rollout"
"""The CLI's field manager name, which the API server derives from the User-Agent.

Flux does not revert fields that this manager owns.
"""
BRAKE_VALUE_PREFIX = "capi-rollout brake by "
"""Prefix of the value that the `brake` command writes to Cluster API's paused annotation.

The user name and the time follow it.
"""
BRAKED_ANNOTATION = f"{KEY_PREFIX}braked"
"""The annotation in which earlier releases recorded who ran `brake`.

Those releases set Cluster API's paused annotation to just "true".
"""


def read_brake_author(resource: Object) -> str:
    """Return the author and time of the object's `brake` pause.

    Empty if it is not paused, or was paused by something else.
    """
    value = get_annotation(resource, PAUSED_ANNOTATION) or ""
    other_managers = _annotation_managers(resource) - {FIELD_MANAGER}
    if other_managers:
        return ""  # another tool has set the annotation too
    if value.startswith(BRAKE_VALUE_PREFIX):
        return value.removeprefix(BRAKE_VALUE_PREFIX)
    # Earlier releases never paused a MachineSet, but Cluster API copies their annotation to it.
    if value == "true" and get_str(resource, "kind") != MACHINE_SET.name:
        return get_annotation(resource, BRAKED_ANNOTATION) or ""
    return ""


def _annotation_managers(resource: Object) -> set[str]:
    """Return the field managers that own the object's paused annotation."""
    return {
        get_str(entry, "manager")
        for entry in get_list(resource, "metadata", "managedFields")
        if f"f:{PAUSED_ANNOTATION}" in get_dict(entry, "fieldsV1", "f:metadata", "f:annotations")
    }


def add_pause(resource: Object, value: str) -> Object | None:
    """Return the paused object, or None if it has a pause already, which must not be overwritten."""
    if get_annotation(resource, PAUSED_ANNOTATION) is not None:
        return None
    return with_pause(resource, value)


def with_pause(resource: Object, value: str | None) -> Object:
    """Return the object with this value of the paused annotation. None removes it."""
    changed = get_dict(resource, "metadata", "annotations") | {PAUSED_ANNOTATION: value, BRAKED_ANNOTATION: None}
    annotations = {key: content for key, content in changed.items() if content is not None}
    return resource | {"metadata": resource["metadata"] | {"annotations": annotations}}
