"""Read Cluster API's conditions from both API versions, and turn their messages into short lines.

A missing condition is Unknown, and the worst of duplicates wins.

A bootstrap provider's error can quote the machine configuration, which contains secrets, so it is redacted. Such an
error can also appear in the message of the Ready condition, which is a summary of the other conditions:

    * InfrastructureReady: no host is available
    * NodeHealthy: Waiting for a Node
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime

from guards.kube.capi.redaction import redact_config
from guards.kube.fields import get_int, get_list, get_str, get_time
from guards.kube.ports import Object
from guards.shared.messages.text import printable
from guards.shared.naming import policy_name
from guards.shared.values import Ready

_SEVERITY = {Ready.TRUE: 0, Ready.UNKNOWN: 1, Ready.FALSE: 2}

CONDITIONS_PATH = {"v1beta2": ("status", "conditions"), "v1beta1": ("status", "v1beta2", "conditions")}
"""The path of a Cluster API object's v1beta2-style conditions, by API version."""
LEGACY_CONDITIONS_PATH = {
    "v1beta2": ("status", "deprecated", "v1beta1", "conditions"),
    "v1beta1": ("status", "conditions"),
}
"""The path of the older v1beta1-style conditions, by API version.

The Ready condition in that list reflects neither the Node's health nor a deletion.
"""

MAX_REASON_CHARS = 200  # kept from a condition's message
MAX_CAUSE_CHARS = 320  # the longest MachineSet preflight message (version skew) has about 230
BOOTSTRAP_CONDITIONS = ("BootstrapConfigReady", "BootstrapReady")  # one condition, by its v1beta2 and v1beta1 names
_FLATTEN_INPUT_FACTOR = 8  # how many times the limit is read from a message, which shrinks as whitespace collapses
_PREAMBLE = ""  # the key in a parsed Ready message for the text before the first condition type
_BULLET = re.compile(r"^ *\* ", re.MULTILINE)
_SUMMARY_ENTRY = re.compile(r"^\* ([\w./-]+):", re.MULTILINE)

_SCALING_PREFIX = re.compile(
    r"^Scaling (up|down)( from \d+ to \d+ replicas| control plane to \d+ replicas \(actual \d+\))?"
    r"( (is|would be) blocked( because)?)?:?"
)
"""The start of a scaling message, such as `Scaling up from 2 to 3 replicas is blocked because:`. The cause follows."""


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


def rolling_out_since(control_plane: Object) -> datetime | None:
    """Return since when a control plane of any kind has reported outdated machines, or None if it reports none."""
    for path in CONDITIONS_PATH.values():
        for condition_type, status in (("RollingOut", Ready.TRUE), ("MachinesSpecUpToDate", Ready.FALSE)):
            condition = get_condition(control_plane, path, condition_type)
            if condition.status is status:
                return condition.last_transition_at
    return None


def describe_condition(condition_type: str, reported: Condition, limit: int = MAX_CAUSE_CHARS) -> str:
    """Return `reason: message` of a Machine's condition."""
    if condition_type in BOOTSTRAP_CONDITIONS:
        message = redact_config(reported.message)
    elif condition_type in ("Ready", "Available"):
        message = "\n* ".join(summary_lines(reported.message))
    else:
        message = reported.message
    return flatten_message(f"{reported.reason}: {message}".strip(": "), limit)


def flatten_message(message: str, limit: int = MAX_CAUSE_CHARS) -> str:
    """Flatten a condition's message, which may be a nested bullet list, into one line of at most `limit` characters."""
    bullets = _BULLET.split(message[: _FLATTEN_INPUT_FACTOR * limit])
    entries = [" ".join(bullet.split()) for bullet in bullets]
    line = "; ".join(entry for entry in entries if entry)
    line = line.replace(":; ", ": ")  # an entry that ends with a colon introduces the next one
    return printable(line, limit)


def parse_summary(message: str) -> dict[str, str]:
    """Split the message of a Ready condition by condition type."""
    parts = [_PREAMBLE, *_SUMMARY_ENTRY.split(message)]  # types alternate with their details
    entries = zip(parts[::2], parts[1::2], strict=True)
    return {condition_type: detail.strip().removeprefix("* ") for condition_type, detail in entries}


def summary_lines(message: str) -> Iterator[str]:
    """Yield the entries in the message of a Ready condition, ending with a redacted bootstrap error if there is one."""
    for condition_type, detail in parse_summary(message).items():
        if condition_type in BOOTSTRAP_CONDITIONS:
            yield f"{condition_type}: {redact_config(detail)}"
            return  # what follows may be more lines of the quoted configuration
        if condition_type in (_PREAMBLE, "NodeHealthy"):
            yield detail
        else:
            yield f"{condition_type}: {detail}"


def scaling_blocked_reason(pool: Object, version: str) -> str:
    """Return why a pool or MachineSet cannot create Machines, such as a failed preflight check, or ""."""
    scaling = get_condition(pool, CONDITIONS_PATH[version], "ScalingUp")
    cause = ""
    if scaling.status is not Ready.UNKNOWN:
        cause = _without_scaling_summary(scaling.message)
    elif scaling.reason == "InternalError":
        cause = describe_condition("ScalingUp", scaling)
    if cause:
        return cause

    created = get_condition(pool, LEGACY_CONDITIONS_PATH[version], "MachinesCreated")
    return _creation_failure(created)


def control_plane_blocked_reason(control_plane: Object) -> str:
    """Return why a TalosControlPlane cannot create or remove a Machine, apart from the gate's own rejection."""
    created = get_condition(control_plane, ("status", "conditions"), "MachinesCreated")
    resized = get_condition(control_plane, ("status", "conditions"), "Resized")
    failure = _creation_failure(created)
    if failure or resized.status is not Ready.FALSE:
        return failure
    is_held_by_gate = f"ValidatingAdmissionPolicy '{policy_name('')}" in resized.message
    return "" if is_held_by_gate else _without_scaling_summary(resized.message)


def _creation_failure(created: Condition) -> str:
    """Return the cause in a MachinesCreated condition, or "" unless the condition is False."""
    if created.status is not Ready.FALSE:
        return ""
    message = created.message
    if created.reason.startswith("Bootstrap"):  # it may quote the machine configuration
        message = redact_config(message)
    return flatten_message(f"{created.reason}: {message}".strip(": "))


def _without_scaling_summary(message: str) -> str:
    return flatten_message(_SCALING_PREFIX.sub("", message, count=1))
