"""Explain from its conditions why a Machine is not Ready.

A new Machine needs bootstrap data, then infrastructure, then a Node, and must finally become Ready. Each stage has a
function that returns the cause as one line, without secrets. The caller picks the stage at which the Machine is stuck.

In all functions, `version` is the API version at which the Machine was read.
"""

import re

from guards.kube.capi.condition_messages import (
    BOOTSTRAP_CONDITIONS,
    MAX_CAUSE_CHARS,
    flatten_message,
    parse_summary,
    summary_lines,
)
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
from guards.shared.values import Ready

_UNINFORMATIVE_REASONS = {"NotReady", "NoReasonReported", "WaitingForDataSecret", "WaitingForInfrastructure"}
_FLAG_IS_FALSE = re.compile(r"\w+ status\.[\w.]+ is false")
"""The pattern of the placeholder message that Cluster API writes while a provider reports no condition."""


def awaits_bootstrap_data(machine: Object, version: str) -> bool:
    """Return whether the bootstrap provider has yet to generate the Machine's configuration."""
    return _first_condition(machine, version, *BOOTSTRAP_CONDITIONS).status is Ready.FALSE


def bootstrap_pending_reason(machine: Object, version: str) -> str:
    """Return why the Machine has no bootstrap data; empty if the provider gives no cause."""
    reason, message = _provider_reason_and_message(machine, version, *BOOTSTRAP_CONDITIONS)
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
    lines = list(summary_lines(ready.message))
    if node_healthy.status is not Ready.TRUE and "NodeHealthy" not in parse_summary(ready.message):
        lines.insert(0, node_healthy.message.removeprefix("* "))
    return flatten_message("\n* ".join(lines), limit)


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
    return parse_summary(ready.message).get(condition_type, "")
