"""Detect jumps of the API server's clock.

A jump distorts the age of the server's timestamps, so `guards.core.poll.age` never returns more than the time since the
last jump. Durations between polls use the pod's monotonic clock and are unaffected.
"""

from dataclasses import replace
from datetime import timedelta

from guards.core.poll import Poll
from guards.core.run_state import RunState, longer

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


def note_clock(poll: Poll) -> RunState:
    """Update the run state with the API server's clock offset and any jump detected at this poll."""
    memory, ahead = poll.memory, poll.snapshot.server_ahead
    if memory.server_ahead is None:
        return replace(memory, server_ahead=ahead)
    if abs(ahead - memory.server_ahead) > LARGEST_SKEW:
        since = memory.jumping_since or poll.now
        return replace(memory, server_ahead=ahead, ages_since=poll.now, jumping_since=since, calm=None)
    if memory.jumping_since is None:
        return memory
    calm = longer(memory.calm, poll.now)
    over = calm.lasted(poll.now, CALM_LOOKS, CALM_PERIOD)
    return replace(memory, calm=calm, jumping_since=None if over else memory.jumping_since)


def jumps_for_too_long(poll: Poll) -> bool:
    since = poll.memory.jumping_since
    return since is not None and poll.now - since >= JUMPING_LIMIT
