"""Decide whether a requested reboot or delete has taken effect."""

from datetime import UTC, datetime, timedelta

from guards.core.evidence import Answer, Round
from guards.core.lease_state import Action, RemediationRecord, State
from guards.core.model import Machine
from guards.core.poll import Poll
from guards.core.remediation.ladder import has_stayed_silent, is_itself

PROOF_PERIOD = timedelta(minutes=5)
"""How long to wait for a requested reboot or delete to take effect.

After that, the request is assumed not to have been carried out.
"""
BOOT_TOLERANCE = timedelta(seconds=30)
"""The tolerated clock error: a boot that seems to precede the request by this much still confirms it."""


def proof_of(record: RemediationRecord, poll: Poll, answers: Round) -> State:
    """Return the state of a remediation action after this poll. It is unchanged while the outcome is still open."""
    machine = next((machine for machine in poll.snapshot.machines if machine.uid == record.uid), None)
    if record.action is Action.DELETE:
        return _state_of_delete(record, machine, poll)
    return _state_of_reboot(record, machine, poll, answers)


def _state_of_delete(record: RemediationRecord, machine: Machine | None, poll: Poll) -> State:
    """Confirm a delete once the Machine is deleting or gone, and give up after `PROOF_PERIOD`."""
    if machine is None or machine.deleting_since is not None:
        return State.PROVEN
    if poll.now - record.at >= PROOF_PERIOD:
        return State.UNPROVEN
    return record.state


def _state_of_reboot(record: RemediationRecord, machine: Machine | None, poll: Poll, answers: Round) -> State:
    """Confirm a reboot once the machine reports a new boot. Give up if it keeps running, or stays unreachable."""
    if machine is None:
        return State.UNPROVEN

    answer = answers.machines.get(record.uid)
    # Another host may have taken over the address, and its boot time proves nothing.
    if isinstance(answer, Answer) and is_itself(machine, answer, poll.snapshot.machines):
        if _has_booted_since(record, answer, answers.begun_at):
            return State.PROVEN
        if poll.now - record.at >= PROOF_PERIOD:
            return State.UNPROVEN
    if has_stayed_silent(machine, poll):
        return State.NOT_BACK
    return record.state


def _has_booted_since(record: RemediationRecord, answer: Answer, asked_at: datetime) -> bool:
    """Return whether the machine has rebooted since the remediation action.

    Its boot time alone is not enough, because setting a clock shifts it. So its uptime must show the reboot too.
    """
    earliest = record.at - BOOT_TOLERANCE
    boot_time_shows_it = datetime.fromtimestamp(answer.boot_time, UTC) >= earliest
    uptime_before = record.at - datetime.fromtimestamp(record.boot_time, UTC)
    uptime_shows_it = asked_at - answer.up_for >= earliest and answer.up_for < uptime_before
    return boot_time_shows_it and uptime_shows_it
