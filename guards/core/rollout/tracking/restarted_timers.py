"""Detect timed waits that do not end because their timer keeps restarting.

Suppose that a check must pass for ten minutes, but fails briefly every five. At almost every poll it is passing, and
the wait seems about to end. Only a comparison with the end that was first expected shows that the run is stuck.
"""

from collections.abc import Iterable
from datetime import timedelta

from guards.core.gate.machines.health import spec_applied_at
from guards.core.gate.machines.last_copies import RECOVERY_PERIOD
from guards.core.gate.machines.roster import find_record_pool
from guards.core.gate.replacements.checks import longest_stable_for
from guards.core.gate.replacements.records import open_replacements
from guards.core.gate.replacements.soak import soak_time
from guards.core.poll import Poll, timestamp_age
from guards.core.replacements import Replacement
from guards.core.rollout.tracking.attention import (
    held_duration,
)
from guards.core.verdict import Wait

END_TIME_TOLERANCE = timedelta(seconds=5)
"""How far the expected end of a wait may move without counting as a delay.

It moves a little between polls, because the API server's clock is only estimated.
"""


def is_behind_schedule(poll: Poll, waits: Iterable[Wait]) -> bool:
    """Return whether a replacement is overdue, or the timer of a wait has restarted."""
    return _has_overdue_replacement(poll) or bool(restarted_waits(poll, waits))


def restarted_waits(poll: Poll, waits: Iterable[Wait]) -> list[Wait]:
    """Return the waits that will end later than expected because their timer was reset.

    This concerns soak times, the recovery of a possible last copy, and the `stableFor` period for which a health check
    must keep passing.
    """
    return [wait for wait in waits if _has_restarted(poll, wait)]


def _has_restarted(poll: Poll, wait: Wait) -> bool:
    if wait.rule == "soak":
        return _has_overdue_replacement(poll)
    if wait.rule == "recovery":
        return held_duration(poll) > RECOVERY_PERIOD + END_TIME_TOLERANCE
    expected_end = poll.run_state.checks_stable_at
    if wait.rule == "check" and expected_end is not None and wait.until is not None:
        return wait.until > expected_end + END_TIME_TOLERANCE
    return False


def _has_overdue_replacement(poll: Poll) -> bool:
    return any(is_replacement_overdue(poll, record) for record in open_replacements(poll))


def is_replacement_overdue(poll: Poll, record: Replacement) -> bool:
    """Return whether a replacement takes too long to finish, although its new machine has been Ready.

    The time allowed is the progress timeout, plus `minReadySeconds`, plus the soak time or the checks' `stableFor`.
    """
    machines = poll.snapshot.machines_in_scope(record.scope)
    successor = next((machine for machine in machines if machine.name == record.successor_name), None)
    pool = find_record_pool(poll, record)
    if successor is None or pool is None or not record.successor_was_ready:
        return False

    observation_time = max(soak_time(poll, record.pool_key), longest_stable_for(poll, pool))
    time_allowed = poll.progress_timeout(record.scope) + pool.min_ready_duration + observation_time
    return timestamp_age(spec_applied_at(successor), poll) > time_allowed
