"""Describe unavailable machines for a status message, as in "1 not Ready (worker-a: no node yet)"."""

from collections.abc import Iterable

from guards.core.model import Machine, Ready
from guards.core.poll import is_available
from guards.core.wording import join_truncated, names_with_verb
from guards.shared.text import printable

MAX_NAMED_MACHINES = 4
"""How many machines a status message names in one list. The rest are only counted."""
MAX_REASONS_LENGTH = 640
"""The maximum total length of the per-machine reasons in a status message, split among the machines that it names."""


def describe_unavailable(machines: list[Machine]) -> list[str]:
    """Describe those of the machines that are deleting, and then those that are not Ready."""
    deleting = [machine for machine in machines if machine.deleting_since is not None]
    down = [machine for machine in machines if machine.deleting_since is None and not is_available(machine)]
    descriptions = []
    if deleting:
        descriptions.append(count_and_list("deleting", _with_reasons(deleting)))
    if down:
        descriptions.append(count_and_list("not Ready", _with_reasons(down)))
    return descriptions


def summarize_unavailable(machines: Iterable[Machine]) -> str:
    """Name the machines that are down, or else those that are deleting, and say what the first one waits for.

    Empty if all are available.
    """
    unavailable = [machine for machine in machines if not is_available(machine)]
    down = [machine for machine in unavailable if machine.deleting_since is None]
    named = down or unavailable
    if not named:
        return ""

    summary = f"{names_with_verb(named)} {'not Ready' if down else 'still deleting'}"
    reason = printable(describe_machine_wait(named[0]), MAX_REASONS_LENGTH)
    return f"{summary}; {named[0].name}: {reason}" if reason else summary


def count_and_list(state: str, machines: list[str]) -> str:
    """Format a counted list of machines, such as `5 outdated (a, b, c, d and 1 more)`."""
    return f"{len(machines)} {state} ({join_truncated(machines, MAX_NAMED_MACHINES)})"


def _with_reasons(machines: list[Machine]) -> list[str]:
    """Return `NAME: REASON` for each machine, or only its name if the reason is unknown."""
    length_per_machine = MAX_REASONS_LENGTH // min(len(machines), MAX_NAMED_MACHINES)
    descriptions = []
    for machine in machines:
        reason = printable(describe_machine_wait(machine), length_per_machine)
        descriptions.append(f"{machine.name}: {reason}".removesuffix(": "))
    return descriptions


def describe_machine_wait(machine: Machine) -> str:
    """Return what a deleting or unavailable machine waits for, mostly as Cluster API reports it. Empty if unknown."""
    if machine.deleting_since is not None:
        return machine.deletion_message
    if machine.in_place_update_message:
        return f"being updated in place, {machine.in_place_update_message}"
    if machine.is_leaving_etcd:
        return "leaving etcd"
    if machine.has_only_legacy_conditions:
        return "its conditions are those of an older Cluster API"
    if machine.is_status_stale and machine.ready_status is Ready.TRUE:
        return "its status is older than its spec"
    if machine.ready_status is Ready.TRUE and machine.unmet_condition_messages:
        return machine.unmet_condition_messages[0]

    cause = f": {machine.not_ready_message}" if machine.not_ready_message else ""
    if machine.awaits_bootstrap_data:
        return f"waiting for bootstrap data{cause}"
    if not machine.infrastructure_ready:
        return f"waiting for infrastructure{cause}"
    if not machine.node_name:
        return f"no node yet: {machine.waiting_for_node_message}" if machine.waiting_for_node_message else "no node yet"
    reason = machine.ready_reason or "no Ready condition yet"
    return reason + cause
