"""Decide whether a requested reboot or delete has taken effect."""

from datetime import UTC, datetime, timedelta

from guards.core.evidence import TalosAnswer, TalosAnswers
from guards.core.lease_state import Action, ActionState, RemediationRecord
from guards.core.model import Machine
from guards.core.poll import Poll
from guards.core.remediation.ladder import has_stayed_unreachable, is_answer_from

_CONFIRMATION_TIMEOUT = timedelta(minutes=5)
"""How long to wait for a requested reboot or delete to take effect.

After that, the request is assumed not to have been carried out.
"""
_BOOT_TOLERANCE = timedelta(seconds=30)
"""The tolerated clock error: a boot that seems to precede the request by this much still confirms it."""


def determine_action_state(record: RemediationRecord, poll: Poll, answers: TalosAnswers) -> ActionState:
    """Return the state of a remediation action after this poll. It is unchanged while the outcome is still open."""
    machine = next((machine for machine in poll.snapshot.machines if machine.uid == record.machine_uid), None)
    if record.action is Action.DELETE:
        return _state_of_delete(record, machine, poll)
    return _state_of_reboot(record, machine, poll, answers)


def _state_of_delete(record: RemediationRecord, machine: Machine | None, poll: Poll) -> ActionState:
    """Confirm a delete once the Machine is deleting or gone, and give up after `_CONFIRMATION_TIMEOUT`."""
    if machine is None or machine.deleting_since is not None:
        return ActionState.PROVEN
    if poll.now - record.recorded_at >= _CONFIRMATION_TIMEOUT:
        return ActionState.UNPROVEN
    return record.state


def _state_of_reboot(
    record: RemediationRecord, machine: Machine | None, poll: Poll, answers: TalosAnswers
) -> ActionState:
    """Confirm a reboot once the machine reports a new boot. Give up if it keeps running, or stays unreachable."""
    if machine is None:
        return ActionState.UNPROVEN

    answer = answers.machines.get(record.machine_uid)
    # Another host may have taken over the address, and its boot time proves nothing.
    if isinstance(answer, TalosAnswer) and is_answer_from(machine, answer, poll.snapshot.machines):
        if _has_booted_since(record, answer, answers.begun_at):
            return ActionState.PROVEN
        if poll.now - record.recorded_at >= _CONFIRMATION_TIMEOUT:
            return ActionState.UNPROVEN
    if has_stayed_unreachable(machine, poll):
        return ActionState.NOT_BACK
    return record.state


def _has_booted_since(record: RemediationRecord, answer: TalosAnswer, asked_at: datetime) -> bool:
    """Return whether the machine has rebooted since the remediation action.

    Its boot time alone is not enough, because setting a clock shifts it. So its uptime must show the reboot too.
    """
    earliest = record.recorded_at - _BOOT_TOLERANCE
    boot_time_shows_it = datetime.fromtimestamp(answer.boot_time, UTC) >= earliest
    uptime_before = record.recorded_at - datetime.fromtimestamp(record.boot_time, UTC)
    up_since = asked_at - answer.uptime
    uptime_shows_it = up_since >= earliest and answer.uptime < uptime_before
    return boot_time_shows_it and uptime_shows_it
