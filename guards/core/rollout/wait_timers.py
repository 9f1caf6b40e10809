"""Update the run's timers at each poll of the `wait` step.

All time in this step counts as waiting (`waiting_since`). If the cause is a problem and not a planned delay,
`held_since` must run too, so that an operator is alerted if the problem lasts.
"""

from guards.core.gate.plan import permits_to_grant
from guards.core.poll import Poll
from guards.core.rollout.rules.resuming import is_temporarily_blocked
from guards.core.rollout.rules.wait_clock import with_waits
from guards.core.rollout.tracking.attention import BLOCKED_CAUSE
from guards.parameters import Scope


def with_wait_state(poll: Poll, step: Scope) -> Poll:
    """Record in the run state what the run is waiting for, and since when."""
    previous_state = poll.run_state
    updated_poll = with_waits(poll, step)
    if _is_held_by_a_problem(updated_poll, step):
        held_since = previous_state.held_since or poll.snapshot.server_time
        blocked_since = previous_state.cause_since.get(BLOCKED_CAUSE, poll.snapshot.server_time)
        updated_poll = updated_poll.with_run_state(held_since=held_since, cause_since={BLOCKED_CAUSE: blocked_since})

    # `with_waits` stops the clock once the planned delays are over. Keep it running for as long as this step does.
    return updated_poll.with_run_state(
        waiting_since=previous_state.waiting_since or poll.now,
        total_wait_duration=previous_state.total_wait_duration,
    )


def _is_held_by_a_problem(poll: Poll, step: Scope) -> bool:
    """Return whether the run cannot continue although no planned delay is left, as when the Cluster is paused."""
    if poll.run_state.waits:
        return False
    return is_temporarily_blocked(poll) or not permits_to_grant(poll, step)
