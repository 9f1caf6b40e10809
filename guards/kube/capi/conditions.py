"""Read conditions uniformly from both API versions. A missing one is Unknown, and the worst of duplicates wins."""

from dataclasses import dataclass
from datetime import datetime

from guards.kube.fields import get_int, get_list, get_str, get_time
from guards.kube.ports import Object
from guards.shared.values import Ready

_SEVERITY = {Ready.TRUE: 0, Ready.UNKNOWN: 1, Ready.FALSE: 2}


@dataclass(frozen=True, slots=True)
class Condition:
    """One status condition. `is_present` is False if the object does not have the condition."""

    status: Ready = Ready.UNKNOWN
    reason: str = ""
    message: str = ""
    last_transition_at: datetime | None = None
    is_present: bool = False
    observed_generation: int | None = None


MISSING_CONDITION = Condition()


CONDITIONS_PATH = {"v1beta2": ("status", "conditions"), "v1beta1": ("status", "v1beta2", "conditions")}
"""The path of a Cluster API object's v1beta2-style conditions, by API version."""
LEGACY_CONDITIONS_PATH = {
    "v1beta2": ("status", "deprecated", "v1beta1", "conditions"),
    "v1beta1": ("status", "conditions"),
}
"""The path of the older v1beta1-style conditions, by API version.

The Ready condition in that list reflects neither the Node's health nor a deletion.
"""


def get_condition(item: Object, path: tuple[str, ...], condition_type: str) -> Condition:
    """Return the condition of this type, or `MISSING_CONDITION`. Among duplicates, the worst status wins."""
    candidates = [_parse_condition(entry) for entry in get_list(item, *path) if entry.get("type") == condition_type]
    return max(candidates, key=lambda candidate: _SEVERITY[candidate.status], default=MISSING_CONDITION)


def conditions_by_type(item: Object, path: tuple[str, ...]) -> dict[str, Condition]:
    """Return all conditions in the list at `path`, by type."""
    condition_types = (get_str(entry, "type") for entry in get_list(item, *path))
    return {condition_type: get_condition(item, path, condition_type) for condition_type in condition_types}


def _parse_condition(entry: Object) -> Condition:
    status = get_str(entry, "status")
    return Condition(
        status=Ready(status) if status in set(Ready) else Ready.UNKNOWN,
        reason=get_str(entry, "reason"),
        message=get_str(entry, "message"),
        last_transition_at=get_time(entry, "lastTransitionTime"),
        is_present=True,
        observed_generation=get_int(entry, "observedGeneration"),
    )
