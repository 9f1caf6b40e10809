"""Convert a pause that `brake` stored as `paused: "true"`, with its author in an annotation of its own."""

from guards.kube.access import MACHINE_SET
from guards.kube.fields import get_dict, get_str
from guards.kube.ports import Object
from guards.shared.naming import PAUSED_ANNOTATION

_AUTHOR_ANNOTATION = "capi-rollout/braked"


def migrate_brake(resource: Object) -> Object:
    """Return the object's annotations, with the author as part of the pause."""
    annotations = dict(get_dict(resource, "metadata", "annotations"))
    author = annotations.pop(_AUTHOR_ANNOTATION, "")
    # No MachineSet was paused in this way, but Cluster API copies the annotation from its MachineDeployment.
    if author and annotations.get(PAUSED_ANNOTATION) == "true" and get_str(resource, "kind") != MACHINE_SET.name:
        annotations[PAUSED_ANNOTATION] = f"capi-rollout brake by {author}"
    return annotations
