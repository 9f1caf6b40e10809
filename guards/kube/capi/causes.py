"""Extract failure reasons from Cluster API conditions as short single lines, redacting any Talos configuration.

The reasons end up in logs and notifications. A bootstrap provider's error can quote the machine configuration,
which contains secrets, so such messages are redacted first.

In all functions, `version` is the API version at which the object was read.

A new Machine needs bootstrap data, then infrastructure, then a Node, and must finally become Ready. There is a
`*_cause` function for each of these stages, and the caller picks the one at which the Machine is stuck. `scaling_blocked_reason`
and `control_plane_blocked_reason` read a pool instead, for the case that no Machine is even created.

The message of a Machine's Ready condition is a *summary* of its other conditions, with one *entry* for each problem:

    * InfrastructureReady: no host is available
    * NodeHealthy: Waiting for a Node

If one of those conditions has no message of its own, its entry in the summary is used.
"""

import re
from collections.abc import Iterator

from guards.kube.capi.conditions import (
    CONDITIONS_PATH,
    LEGACY_CONDITIONS_PATH,
    MISSING_CONDITION,
    Condition,
    get_condition,
)
from guards.kube.capi.redaction import redact_config
from guards.kube.fields import get_list
from guards.kube.ports import Object
from guards.shared.text import printable
from guards.shared.values import Ready

MAX_REASON_CHARS = 200
"""The maximum number of characters kept from a condition's message."""
MAX_CAUSE_CHARS = 320
"""The maximum length of a cause in characters.

The longest MachineSet preflight message (version skew) has about 230.
"""

_FLATTEN_INPUT_FACTOR = 8
"""How many times the output limit is read from a message, which shrinks when its whitespace is collapsed."""
_PREAMBLE = ""
"""The key in a parsed Ready message for the text before the first condition type."""

_BOOTSTRAP_CONDITIONS = ("BootstrapConfigReady", "BootstrapReady")
"""The same condition under its v1beta2 name and its v1beta1 name."""
_UNINFORMATIVE_REASONS = {"NotReady", "NoReasonReported", "WaitingForDataSecret", "WaitingForInfrastructure"}
_FLAG_IS_FALSE = re.compile(r"\w+ status\.[\w.]+ is false")
"""The pattern of the placeholder message that Cluster API writes while a provider reports no condition."""
_BULLET = re.compile(r"^ *\* ", re.MULTILINE)
_SUMMARY_ENTRY = re.compile(r"^\* ([\w./-]+):", re.MULTILINE)
_SCALING_PREFIX = re.compile(
    r"^Scaling (up|down)( from \d+ to \d+ replicas| control plane to \d+ replicas \(actual \d+\))?"
    r"( (is|would be) blocked( because)?)?:?"
)
"""The start of a scaling message, such as `Scaling up from 2 to 3 replicas is blocked because:`. The cause follows."""


def flatten_message(message: str, limit: int = MAX_CAUSE_CHARS) -> str:
    """Flatten a condition's message, which may be a nested bullet list, into one line of at most `limit` characters."""
    bullets = _BULLET.split(message[: _FLATTEN_INPUT_FACTOR * limit])
    entries = [" ".join(bullet.split()) for bullet in bullets]
    line = "; ".join(entry for entry in entries if entry)
    line = line.replace(":; ", ": ")  # an entry that ends with a colon introduces the next one
    return printable(line, limit)


def describe_condition(condition_type: str, reported: Condition, limit: int = MAX_CAUSE_CHARS) -> str:
    """Return `reason: message` of a Machine's condition."""
    if condition_type in _BOOTSTRAP_CONDITIONS:
        message = redact_config(reported.message)
    elif condition_type in ("Ready", "Available"):
        message = "\n* ".join(_summary_lines(reported.message))
    else:
        message = reported.message
    return flatten_message(f"{reported.reason}: {message}".strip(": "), limit)


def awaits_bootstrap_data(machine: Object, version: str) -> bool:
    """Return whether the bootstrap provider has yet to generate the Machine's configuration."""
    return _first_condition(machine, version, *_BOOTSTRAP_CONDITIONS).status is Ready.FALSE


def bootstrap_pending_reason(machine: Object, version: str) -> str:
    """Return why the Machine has no bootstrap data; empty if the provider gives no cause."""
    reason, message = _provider_reason_and_message(machine, version, *_BOOTSTRAP_CONDITIONS)
    return flatten_message(f"{reason}: {redact_config(message)}".strip(": "))


def is_infrastructure_unready(machine: Object, version: str) -> bool:
    """Return whether the Machine's InfrastructureReady condition is False.

    The `infrastructureProvisioned` flag cannot show a later failure, because Cluster API never resets it.
    """
    return _first_condition(machine, version, "InfrastructureReady").status is Ready.FALSE


def infrastructure_unready_reason(machine: Object, version: str) -> str:
    """Return why the Machine's infrastructure is not ready; empty if the provider gives no cause."""
    parts = _provider_reason_and_message(machine, version, "InfrastructureReady")
    return flatten_message(": ".join(part for part in parts if part))


def missing_node_cause(machine: Object, version: str, limit: int) -> str:
    """Return Cluster API's message about the Node that it is waiting for."""
    node_healthy = get_condition(machine, CONDITIONS_PATH[version], "NodeHealthy")
    return flatten_message(node_healthy.message or _summary_entry(machine, version, "NodeHealthy"), limit)


def not_ready_cause(machine: Object, version: str, limit: int = MAX_CAUSE_CHARS) -> str:
    """Return why a Machine with a Node is not Ready: the Node's conditions, a health check or a readiness gate."""
    ready = get_condition(machine, CONDITIONS_PATH[version], "Ready")
    if ready.status is Ready.TRUE:
        return ""

    node_healthy = _first_condition(machine, version, "NodeHealthy")
    lines = list(_summary_lines(ready.message))
    if node_healthy.status is not Ready.TRUE and "NodeHealthy" not in _parse_summary(ready.message):
        lines.insert(0, node_healthy.message.removeprefix("* "))
    return flatten_message("\n* ".join(lines), limit)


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


def _first_condition(machine: Object, version: str, *condition_types: str) -> Condition:
    """Look up the `condition_types` in order, and return the first condition that the Machine has.

    The v1beta2 conditions are searched. If the Machine has none, its v1beta1 conditions are searched instead.
    """
    path = CONDITIONS_PATH[version]
    if not get_list(machine, *path):
        path = LEGACY_CONDITIONS_PATH[version]
    for condition_type in condition_types:
        candidate = get_condition(machine, path, condition_type)
        if candidate.is_present:
            return candidate
    return MISSING_CONDITION


def _provider_reason_and_message(machine: Object, version: str, *condition_types: str) -> tuple[str, str]:
    """Return the reason and message of a Machine condition that Cluster API copies from a provider's object.

    Generic texts that give no cause, such as `NoReasonReported`, are replaced by "".
    """
    mirrored = _first_condition(machine, version, *condition_types)
    if mirrored.status is Ready.TRUE:
        return "", ""

    message = mirrored.message or _summary_entry(machine, version, condition_types[0])
    if _FLAG_IS_FALSE.fullmatch(message):
        message = ""
    reason = "" if mirrored.reason in _UNINFORMATIVE_REASONS else mirrored.reason
    return reason, message


def _summary_entry(machine: Object, version: str, condition_type: str) -> str:
    """Return what the message of the Machine's Ready condition says about the condition of this type."""
    ready = get_condition(machine, CONDITIONS_PATH[version], "Ready")
    return _parse_summary(ready.message).get(condition_type, "")


def _parse_summary(message: str) -> dict[str, str]:
    """Split the message of a Ready condition by condition type.

    It has lines such as `* NodeHealthy: ...`. Any text before the first of them is stored under `_PREAMBLE`.
    """
    parts = [_PREAMBLE, *_SUMMARY_ENTRY.split(message)]  # types alternate with their details
    entries = zip(parts[::2], parts[1::2], strict=True)
    return {condition_type: detail.strip().removeprefix("* ") for condition_type, detail in entries}


def _summary_lines(message: str) -> Iterator[str]:
    """Yield the entries in the message of a Ready condition, ending with a redacted bootstrap error if there is one."""
    for condition_type, detail in _parse_summary(message).items():
        if condition_type in _BOOTSTRAP_CONDITIONS:
            yield f"{condition_type}: {redact_config(detail)}"
            return  # what follows may be more lines of the quoted configuration
        if condition_type in (_PREAMBLE, "NodeHealthy"):
            yield detail
        else:
            yield f"{condition_type}: {detail}"
