"""Read the fields of a control plane that tell whether its latest change should have triggered a run."""

from guards.core.requests.lost_events import ControlPlaneGeneration
from guards.kube.access import CLUSTER
from guards.kube.capi.control_planes import registry
from guards.kube.errors import Malformed
from guards.kube.fields import get_int, get_label, get_list, get_str, is_deleting, require_str, spec_changed_at
from guards.kube.ports import Object
from guards.shared.naming import CLUSTER_LABEL


def read_generation(control_plane: Object) -> ControlPlaneGeneration | Malformed:
    """Parse a control plane's generation.

    A parse error is returned instead of raised, so that the caller can go on to the other control planes.
    """
    try:
        kind = require_str(control_plane, "kind")
        uses_label = all(adapter.labelled for adapter in registry.adapters_for_kind(kind))
        generation = get_int(control_plane, "metadata", "generation")
        if not generation:
            raise Malformed(f"{kind} {get_str(control_plane, 'metadata', 'name')}: metadata.generation is {generation}")
        return ControlPlaneGeneration(
            namespace=require_str(control_plane, "metadata", "namespace"),
            name=require_str(control_plane, "metadata", "name"),
            uid=require_str(control_plane, "metadata", "uid"),
            generation=generation,
            cluster_name=_cluster_name(control_plane, from_label=uses_label),
            is_deleting=is_deleting(control_plane),
            spec_changed_at=spec_changed_at(control_plane),
            kind=kind,
            uses_cluster_name_label=uses_label,
        )
    except Malformed as error:
        return error


def _cluster_name(control_plane: Object, *, from_label: bool) -> str:
    """Return the name of the control plane's Cluster, or "". Some kinds have it in a label, others as their owner."""
    if from_label:
        return get_label(control_plane, CLUSTER_LABEL) or ""
    for owner in get_list(control_plane, "metadata", "ownerReferences"):
        if get_str(owner, "kind") == CLUSTER.name:
            return get_str(owner, "name")
    return ""
