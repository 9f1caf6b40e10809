"""Format lists of names and causes for messages."""

from collections.abc import Collection, Iterable

from guards.core.model import Machine
from guards.shared.values import Ready

MAX_NAMED_MACHINES = 8


def join_truncated(texts: Iterable[str], most: int = 3) -> str:
    """Join the first `most` texts and count the rest, as in `a, b, c and 4 more`."""
    listed = list(texts)
    more = f" and {len(listed) - most} more" if len(listed) > most else ""
    return ", ".join(listed[:most]) + more


def format_count(number: int, noun: str) -> str:
    """Format a count with its noun in the singular or plural, such as `1 machine` or `2 machines`."""
    return f"{number} {noun}" if number == 1 else f"{number} {noun}s"


def join_machine_names(machines: Iterable[Machine]) -> str:
    """Return the machines' names as `a, b, c`, or "none". Those beyond `MAX_NAMED_MACHINES` are only counted."""
    return join_truncated((machine.name for machine in machines), most=MAX_NAMED_MACHINES) or "none"


def names_with_verb(machines: Collection[Machine]) -> str:
    """Return the machines' names and the verb that agrees with them, as in `a is` or `a, b are`."""
    return f"{join_machine_names(machines)} {'is' if len(machines) == 1 else 'are'}"


def waiting_for(machines: Collection[Machine]) -> str:
    """Return what a hold awaits of these machines, as in `waiting for a to be deleted, and for b to be available`."""
    leaving = [machine for machine in machines if machine.deleting_since or machine.is_leaving_etcd]
    staying = [machine for machine in machines if machine not in leaving]
    goals = ((leaving, "to be deleted"), (staying, "to be available"))
    return "waiting " + ", and ".join(f"for {join_machine_names(group)} {goal}" for group, goal in goals if group)


def unmet_conditions(machine: Machine) -> tuple[str, ...]:
    """Return the conditions from the `requiredConditions` parameter that a Ready machine does not meet.

    Empty if the machine is not Ready, is being deleted or has a stale status.
    """
    ready = machine.ready_status is Ready.TRUE and not machine.is_status_stale and machine.deleting_since is None
    return machine.unmet_condition_messages if ready else ()


def with_causes(text: str, machines: Iterable[Machine]) -> str:
    """Return `text` with the reported reasons why these machines are unavailable: at most two distinct ones."""
    names_by_cause: dict[str, list[str]] = {}
    for machine in machines:
        if machine.deleting_since is not None or machine.is_status_stale:
            continue
        cause = _describe_cause(machine)
        if cause:
            names_by_cause.setdefault(cause, []).append(machine.name)
    details = [f"{join_truncated(affected)}: {cause}" for cause, affected in names_by_cause.items()]
    return "; ".join([text, *details[:2]])


def _describe_cause(machine: Machine) -> str:
    if machine.in_place_update_message:
        return f"being updated in place, {machine.in_place_update_message}"
    conditions = join_truncated(unmet_conditions(machine))
    if conditions:
        return f"required condition {conditions}"
    return machine.not_ready_message
