"""Detect jumps of the API server's clock.

A jump distorts the age of the server's timestamps, so `timestamp_age` never returns more than the time since the
last jump. Durations between polls use the pod's monotonic clock and are unaffected.

Within a pod, a jump changes the offset between those two clocks. Between pods, it changes the time at which a host
appears to have booted, which only a later pod on the same host can see.
"""

from collections.abc import Mapping
from dataclasses import replace
from datetime import datetime, timedelta

from guards.core.model import Machine
from guards.core.observations import ClockRecord, extend_streak
from guards.core.poll import Poll, is_ready
from guards.core.run_state import ClockState, RunState

_MAX_CLOCK_DRIFT = timedelta(seconds=30)
"""How much the offset between the API server's clock and the pod's may change between polls.

A larger change counts as a clock jump: the server's clock was set, or a different API server responded.
"""
_STABLE_CLOCK_POLLS = 3
_STABLE_CLOCK_PERIOD = timedelta(seconds=60)
"""How long the API server's clock must go without a jump to count as stable again.

This period must also include at least `_STABLE_CLOCK_POLLS` polls.
"""
MAX_JUMPING_TIME = timedelta(minutes=10)  # then the run fails
_MAX_STORED_BOOTS = 8  # the hosts whose boot time is remembered


def note_clock(poll: Poll) -> RunState:
    """Update the run state with the API server's clock offset and any jump detected at this poll."""
    return replace(poll.run_state, clock=_updated_clock(poll))


def _updated_clock(poll: Poll) -> ClockState:
    clock = poll.run_state.clock
    is_first_poll = clock.server_clock_offset is None
    jump = _measure_jump(poll)

    if abs(jump) > _MAX_CLOCK_DRIFT:
        return _record_jump(poll, jump)
    if is_first_poll:
        return _initialize_clock(poll)
    if clock.clock_unstable_since is None:
        return clock

    stable_polls = extend_streak(clock.stable_clock_streak, poll.now)
    if stable_polls.has_lasted(poll.now, _STABLE_CLOCK_POLLS, _STABLE_CLOCK_PERIOD):
        return replace(clock, stable_clock_streak=stable_polls, clock_unstable_since=None)
    return replace(clock, stable_clock_streak=stable_polls)


def _measure_jump(poll: Poll) -> timedelta:
    """Return how far the API server's clock has moved from its recorded offset."""
    recorded_offset = poll.run_state.clock.server_clock_offset
    if recorded_offset is None:  # this pod's first poll
        return _jump_since_earlier_pod(poll)
    return poll.snapshot.server_clock_offset - recorded_offset


def _with_this_boot(poll: Poll, earlier_boots: Mapping[str, datetime]) -> dict[str, datetime]:
    """Add this host's boot time on the API server's clock, and forget the least recently used hosts."""
    boots = dict(earlier_boots)
    if boot := poll.snapshot.host_boot:
        boots.pop(boot.id, None)  # so that it comes last
        boots[boot.id] = boot.at + poll.snapshot.server_clock_offset
    return dict(list(boots.items())[-_MAX_STORED_BOOTS:])


def _jump_since_earlier_pod(poll: Poll) -> timedelta:
    """Return how far the clock has jumped since a pod last ran on this host. Zero if none has."""
    recorded = poll.run_state.clock.clock_record.boot_times_by_id
    boot = poll.snapshot.host_boot
    if boot is None or boot.id not in recorded:
        return timedelta(0)
    booted_at = boot.at + poll.snapshot.server_clock_offset
    return booted_at - recorded[boot.id]


def _record_jump(poll: Poll, jump: timedelta) -> ClockState:
    """Return the clock's state after a jump. `jump` is negative if the clock was set back."""
    clock = poll.run_state.clock
    snapshot = poll.snapshot

    earlier_set_back = timedelta(0)
    if clock.clock_unstable_since:
        # Jumps add up until the clock is stable again, so a jump forward cancels an earlier jump back.
        earlier_set_back = clock.clock_record.set_back_duration
    set_back = max(earlier_set_back - jump, timedelta(0))
    boots = _with_this_boot(poll, earlier_boots={})  # the jump has invalidated the earlier times
    return ClockState(
        server_clock_offset=snapshot.server_clock_offset,
        last_clock_jump_at=poll.now,
        clock_unstable_since=clock.clock_unstable_since or poll.now,
        clock_record=ClockRecord(boot_times_by_id=boots, jumped_at=snapshot.server_time, set_back_duration=set_back),
    )


def _initialize_clock(poll: Poll) -> ClockState:
    """Record the clock's offset at a pod's first poll."""
    clock = poll.run_state.clock
    boots = _with_this_boot(poll, clock.clock_record.boot_times_by_id)
    return replace(
        clock,
        server_clock_offset=poll.snapshot.server_clock_offset,
        last_clock_jump_at=_last_jump_on_pod_clock(poll),
        clock_record=replace(clock.clock_record, boot_times_by_id=boots),
    )


def _last_jump_on_pod_clock(poll: Poll) -> datetime | None:
    """Return the time from which ages count in a new pod: no earlier than a jump that a previous pod saw."""
    last_jump_at = poll.run_state.clock.last_clock_jump_at
    jumped_at = poll.run_state.clock.clock_record.jumped_at
    if jumped_at is None:
        return last_jump_at
    jump_on_pod_clock = min(jumped_at - poll.snapshot.server_clock_offset, poll.now)
    return max(last_jump_at, jump_on_pod_clock) if last_jump_at else jump_on_pod_clock


def future_dated_machines(poll: Poll) -> list[Machine]:
    """Return the machines whose Ready condition is dated in the future, so that no timer of theirs runs yet."""
    latest = poll.snapshot.server_time + _MAX_CLOCK_DRIFT
    return [machine for machine in poll.snapshot.machines if _status_time(machine) > latest]


def _status_time(machine: Machine) -> datetime:
    """Return when the machine's Ready condition last changed, or else when the machine was created."""
    return machine.ready_since or machine.created_at


def is_clock_catching_up(poll: Poll, within: timedelta) -> bool:
    """Return whether the rollout only seems stalled because the API server's clock was set back.

    A machine that became Ready before the jump now has a timestamp in the future, and does not count as stable until
    the clock has caught up. The result is True if all machines are Ready, and such a timestamp is still ahead or was
    reached less than `within` ago.
    """
    clock = poll.run_state.clock.clock_record
    if clock.jumped_at is None or not all(map(is_ready, poll.snapshot.machines)):
        return False

    time_before_jump = clock.jumped_at + clock.set_back_duration
    earliest = max(clock.jumped_at, poll.snapshot.server_time - within)
    return any(earliest < _status_time(machine) <= time_before_jump for machine in poll.snapshot.machines)


def is_clock_unstable_too_long(poll: Poll) -> bool:
    since = poll.run_state.clock.clock_unstable_since
    return since is not None and poll.now - since >= MAX_JUMPING_TIME
