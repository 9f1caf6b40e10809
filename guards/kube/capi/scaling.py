"""Explain from its conditions why a pool cannot scale. The explanation is empty if nothing blocks the pool."""

import re

from guards.kube.capi.condition_messages import describe_condition, flatten_message
from guards.kube.capi.conditions import CONDITIONS_PATH, LEGACY_CONDITIONS_PATH, Condition, get_condition
from guards.kube.capi.redaction import redact_config
from guards.kube.ports import Object
from guards.shared.values import Ready

_SCALING_PREFIX = re.compile(
    r"^Scaling (up|down)( from \d+ to \d+ replicas| control plane to \d+ replicas \(actual \d+\))?"
    r"( (is|would be) blocked( because)?)?:?"
)
"""The start of a scaling message, such as `Scaling up from 2 to 3 replicas is blocked because:`. The cause follows."""


def scaling_blocked_reason(pool: Object, version: str) -> str:
    """Return why a pool or MachineSet cannot create Machines: a preflight check, a missing template or an error."""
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
    """Return why a TalosControlPlane cannot create or remove a Machine."""
    created = get_condition(control_plane, ("status", "conditions"), "MachinesCreated")
    resized = get_condition(control_plane, ("status", "conditions"), "Resized")
    cause = _without_scaling_summary(resized.message) if resized.status is Ready.FALSE else ""
    return _creation_failure(created) or cause


def _creation_failure(created: Condition) -> str:
    """Return the cause in a MachinesCreated condition, or "" unless the condition is False."""
    if created.status is not Ready.FALSE:
        return ""
    quotes_configuration = created.reason.startswith("Bootstrap")
    message = redact_config(created.message) if quotes_configuration else created.message
    return flatten_message(f"{created.reason}: {message}".strip(": "))


def _without_scaling_summary(message: str) -> str:
    return flatten_message(_SCALING_PREFIX.sub("", message, count=1))
