"""Tell a new machine that is still booting from one that has failed, so that no advice comes too early."""

from guards.core.gate.machines.accounting import gate_of
from guards.core.gate.machines.removals import holds_no_data
from guards.core.model import Machine
from guards.core.poll import Poll, is_ready, may_be_starting, timestamp_age


def is_starting(poll: Poll, machine: Machine) -> bool:
    """Return whether the machine is new, has no data yet and still has time to start, so it needs no remedy."""
    if not _has_time_to_start(poll, machine):
        return False
    if not machine.node_name:
        return True
    if machine.was_never_available and machine.was_node_never_ready:
        return True
    return holds_no_data(poll, machine)


def may_come_up(poll: Poll, machine: Machine) -> bool:
    """Return whether the machine is starting, or is a new one that no run has seen Ready.

    If no run was watching for a while, the gate cautiously assumes that the new machine was Ready and received data, so
    `is_starting` can be False. The machine may well still be booting, so it is too early to advise giving it up.
    """
    if is_starting(poll, machine):
        return True
    if is_ready(machine) or not _has_time_to_start(poll, machine):
        return False
    return not was_seen_ready(poll, machine)


def _has_time_to_start(poll: Poll, machine: Machine) -> bool:
    return may_be_starting(machine, poll) and timestamp_age(machine.created_at, poll) < poll.parameters.stuck_after


def was_seen_ready(poll: Poll, successor: Machine) -> bool:
    """Return whether a run has stored in the RolloutPermit that this successor was Ready."""
    stored = gate_of(poll.snapshot).records.replacements
    return any(record.successor_name == successor.name and record.successor_was_ready for record in stored)
