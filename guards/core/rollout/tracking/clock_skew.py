"""Detect jumps of the API server's clock.

A jump distorts the age of the server's timestamps, so `guards.core.poll.age` never returns more than the time since the
last jump. Durations between polls use the pod's monotonic clock and are unaffected.

Within a pod, a jump changes the offset between those two clocks. Between pods, it changes the time at which a host
appears to have booted, which only a later pod on the same host can see.
"""

from dataclasses import replace
from datetime import datetime, timedelta

from guards.core.model import Machine
from guards.core.poll import Poll, is_ready
from guards.core.run_state import ClockRecord, RunState, longer

LARGEST_SKEW = timedelta(seconds=30)
"""How much the offset between the API server's clock and the pod's may change between polls.

A larger change counts as a clock jump: the server's clock was set, or a different API server responded.
"""
CALM_LOOKS = 3
CALM_PERIOD = timedelta(seconds=60)
"""How long the API server's clock must go without a jump to count as stable again.

This period must also include at least CALM_LOOKS polls.
"""
JUMPING_LIMIT = timedelta(minutes=10)
BOOTS_KEPT = 8


def note_clock(poll: Poll) -> RunState:
    """Update the run state with the API server's clock offset and any jump detected at this poll."""
    run_state, ahead = poll.run_state, poll.snapshot.server_ahead
    jump = _since_earlier_pod(poll) if run_state.server_ahead is None else ahead - run_state.server_ahead
    if abs(jump) > LARGEST_SKEW:
        return _jumped(poll, jump)
    if run_state.server_ahead is None:
        return _at_first_poll(poll)
    if run_state.jumping_since is None:
        return run_state
    calm = longer(run_state.calm, poll.now)
    over = calm.lasted(poll.now, CALM_LOOKS, CALM_PERIOD)
    return replace(run_state, calm=calm, jumping_since=None if over else run_state.jumping_since)


def _own_boot(poll: Poll) -> dict[str, datetime]:
    boot = poll.snapshot.boot
    return {boot.id: boot.at + poll.snapshot.server_ahead} if boot else {}


def _since_earlier_pod(poll: Poll) -> timedelta:
    """Return how far the clock has jumped since a pod last ran on this host. Zero if none has."""
    known = poll.run_state.clock.boots
    return next((at - known[each] for each, at in _own_boot(poll).items() if each in known), timedelta(0))


def _jumped(poll: Poll, jump: timedelta) -> RunState:
    run_state, snapshot = poll.run_state, poll.snapshot
    earlier = run_state.clock.set_back if run_state.jumping_since else timedelta(0)
    clock = ClockRecord(_own_boot(poll), snapshot.server_time, max(earlier - jump, timedelta(0)))
    since = run_state.jumping_since or poll.now
    return replace(
        run_state, server_ahead=snapshot.server_ahead, ages_since=poll.now, jumping_since=since, calm=None, clock=clock
    )


def _at_first_poll(poll: Poll) -> RunState:
    """Take this pod's baselines, and keep counting ages from a jump that an earlier pod or run has seen."""
    run_state, ahead, own = poll.run_state, poll.snapshot.server_ahead, _own_boot(poll)
    others = [entry for entry in run_state.clock.boots.items() if entry[0] not in own]
    clock = replace(run_state.clock, boots=dict([*others, *own.items()][-BOOTS_KEPT:]))
    inherited = clock.jumped_at and min(clock.jumped_at - ahead, poll.now)
    ages_since = max(filter(None, (run_state.ages_since, inherited)), default=None)
    return replace(run_state, server_ahead=ahead, ages_since=ages_since, clock=clock)


def dated_ahead(poll: Poll) -> list[Machine]:
    """Return the machines whose Ready condition is dated in the future, so that no timer of theirs runs yet."""
    latest = poll.snapshot.server_time + LARGEST_SKEW
    return [m for m in poll.snapshot.machines if (m.ready_since or m.created_at) > latest]


def is_catching_up(poll: Poll, within: timedelta) -> bool:
    """Return whether all machines are Ready, but a step back has stopped their timers during the last `within`."""
    clock, earliest = poll.run_state.clock, poll.snapshot.server_time - within
    if clock.jumped_at is None or not all(map(is_ready, poll.snapshot.machines)):
        return False
    dates = (m.ready_since or m.created_at for m in poll.snapshot.machines)
    return any(max(clock.jumped_at, earliest) < at <= clock.jumped_at + clock.set_back for at in dates)


def jumps_for_too_long(poll: Poll) -> bool:
    since = poll.run_state.jumping_since
    return since is not None and poll.now - since >= JUMPING_LIMIT
