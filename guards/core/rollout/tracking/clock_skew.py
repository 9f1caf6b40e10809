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
    run_state = poll.run_state
    ahead = poll.snapshot.server_ahead
    jump = _jump_since_earlier_pod(poll) if run_state.server_ahead is None else ahead - run_state.server_ahead
    if abs(jump) > LARGEST_SKEW:
        return _record_jump(poll, jump)
    if run_state.server_ahead is None:
        return _at_first_poll(poll)
    if run_state.jumping_since is None:
        return run_state
    calm = longer(run_state.calm, poll.now)
    is_stable_again = calm.lasted(poll.now, CALM_LOOKS, CALM_PERIOD)
    return replace(run_state, calm=calm, jumping_since=None if is_stable_again else run_state.jumping_since)


def _boot_of_this_host(poll: Poll) -> dict[str, datetime]:
    boot = poll.snapshot.boot
    return {boot.id: boot.at + poll.snapshot.server_ahead} if boot else {}


def _jump_since_earlier_pod(poll: Poll) -> timedelta:
    """Return how far the clock has jumped since a pod last ran on this host. Zero if none has."""
    recorded = poll.run_state.clock.boots
    for boot_id, booted_at in _boot_of_this_host(poll).items():
        if boot_id in recorded:
            return booted_at - recorded[boot_id]
    return timedelta(0)


def _record_jump(poll: Poll, jump: timedelta) -> RunState:
    run_state = poll.run_state
    snapshot = poll.snapshot
    earlier = run_state.clock.set_back if run_state.jumping_since else timedelta(0)
    clock = ClockRecord(_boot_of_this_host(poll), snapshot.server_time, max(earlier - jump, timedelta(0)))
    since = run_state.jumping_since or poll.now
    return replace(
        run_state, server_ahead=snapshot.server_ahead, ages_since=poll.now, jumping_since=since, calm=None, clock=clock
    )


def _at_first_poll(poll: Poll) -> RunState:
    """Take this pod's baselines, and keep counting ages from a jump that an earlier pod or run has seen."""
    run_state = poll.run_state
    ahead = poll.snapshot.server_ahead
    this_boot = _boot_of_this_host(poll)
    other_boots = [entry for entry in run_state.clock.boots.items() if entry[0] not in this_boot]
    clock = replace(run_state.clock, boots=dict([*other_boots, *this_boot.items()][-BOOTS_KEPT:]))
    inherited = min(clock.jumped_at - ahead, poll.now) if clock.jumped_at else None
    ages_since = max(filter(None, (run_state.ages_since, inherited)), default=None)
    return replace(run_state, server_ahead=ahead, ages_since=ages_since, clock=clock)


def dated_ahead(poll: Poll) -> list[Machine]:
    """Return the machines whose Ready condition is dated in the future, so that no timer of theirs runs yet."""
    latest = poll.snapshot.server_time + LARGEST_SKEW
    return [machine for machine in poll.snapshot.machines if (machine.ready_since or machine.created_at) > latest]


def is_catching_up(poll: Poll, within: timedelta) -> bool:
    """Return whether the rollout only seems stalled because the API server's clock was set back.

    A machine that became Ready before the jump now has a timestamp in the future, and does not count as stable until
    the clock has caught up. The result is True if all machines are Ready, and such a timestamp is still ahead or was
    reached less than `within` ago.
    """
    clock = poll.run_state.clock
    earliest = poll.snapshot.server_time - within
    if clock.jumped_at is None or not all(map(is_ready, poll.snapshot.machines)):
        return False
    dates = (machine.ready_since or machine.created_at for machine in poll.snapshot.machines)
    return any(max(clock.jumped_at, earliest) < date <= clock.jumped_at + clock.set_back for date in dates)


def jumps_for_too_long(poll: Poll) -> bool:
    since = poll.run_state.jumping_since
    return since is not None and poll.now - since >= JUMPING_LIMIT
