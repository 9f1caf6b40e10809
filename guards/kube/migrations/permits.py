"""Convert the status of a RolloutPermit."""

from guards.kube.fields import get_dict
from guards.kube.ports import Object

_GUESSES_AT_A_REVERT = ("oldTemplates", "controlPlaneReplaced")


def migrate_rollout_permit(rollout_permit: Object) -> Object:
    return _without_last_copies(_without_guesses(rollout_permit))


def _without_guesses(rollout_permit: Object) -> Object:
    """Drop the keys by which a revert was inferred. Such a baseline lists no machines, so every one counts as old."""
    baseline = get_dict(rollout_permit, "status", "workloads")
    if baseline.keys().isdisjoint(_GUESSES_AT_A_REVERT):
        return rollout_permit
    kept = {key: value for key, value in baseline.items() if key not in _GUESSES_AT_A_REVERT}
    return rollout_permit | {"status": rollout_permit["status"] | {"workloads": kept}}


def _without_last_copies(rollout_permit: Object) -> Object:
    """Drop `lastCopies`, which repeated names from the Lease."""
    status = get_dict(rollout_permit, "status")
    if "lastCopies" not in status:
        return rollout_permit
    return rollout_permit | {"status": {key: value for key, value in status.items() if key != "lastCopies"}}
