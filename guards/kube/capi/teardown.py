"""Read what a deleting Machine waits for, and after how long Cluster API gives up its drain.

Cluster API deletes a Machine in stages: pre-drain hooks, the drain, the detachment of volumes, pre-terminate hooks, and
then the infrastructure and bootstrap objects. The reason of the Deleting condition names the current stage. These hooks
are Cluster API's own: annotations that hold the deletion until their owner removes them.
"""

from datetime import timedelta

from guards.core.model import Teardown
from guards.kube.capi.conditions import Condition
from guards.kube.capi.health_checks import parse_go_duration
from guards.kube.capi.templates import MACHINE_SPEC_PATH, parse_reference
from guards.kube.fields import get_duration, get_metadata_map, get_str, get_time
from guards.kube.ports import Object
from guards.shared.values import Ready

_HOOK_PREFIXES = {
    "WaitingForPreDrainHook": "pre-drain.delete.hook.machine.cluster.x-k8s.io",
    "WaitingForPreTerminateHook": "pre-terminate.delete.hook.machine.cluster.x-k8s.io",
}
"""The prefix of the annotations that hold a deletion, by the reason of the Deleting condition."""
_STAGES = ("waitForPreDrainHook", "nodeDrain", "waitForNodeVolumeDetach", "waitForPreTerminateHook")
"""The stages whose start time is recorded in `status.deletion`."""


def read_teardown(machine: Object, deleting: Condition) -> Teardown:
    """Return the state of the deletion of a Machine whose Deleting condition is `deleting`."""
    reason = deleting.reason if deleting.status is Ready.TRUE else ""
    stage_starts = [get_time(machine, "status", "deletion", f"{stage}StartTime") for stage in _STAGES]
    return Teardown(
        reason=reason,
        stage_since=max(filter(None, stage_starts), default=None),
        hook_annotations=_blocking_hooks(machine, reason),
        bootstrap_ref=parse_reference(machine, "spec", "bootstrap", "configRef"),
    )


def _blocking_hooks(machine: Object, reason: str) -> tuple[str, ...]:
    """Return the keys of the annotations that hold the deletion at the stage that `reason` names."""
    annotations = get_metadata_map(machine, "annotations")
    if reason not in _HOOK_PREFIXES:
        return ()
    return tuple(sorted(key for key in annotations if key.startswith(_HOOK_PREFIXES[reason])))


def read_drain_timeout(item: Object, version: str, spec: tuple[str, ...] = MACHINE_SPEC_PATH) -> timedelta | None:
    """Return a Machine spec's node drain timeout, or None if it is absent or 0. Raises Malformed.

    `spec` is the path to the Machine spec within `item`. The default is the path in a MachineDeployment.
    """
    if version == "v1beta2":
        return get_duration(item, *spec, "deletion", "nodeDrainTimeoutSeconds") or None
    path = (*spec, "nodeDrainTimeout")
    duration = get_str(item, *path)
    if not duration:
        return None
    return parse_go_duration(item, duration, path) or None
