"""Start, keep or reset the timer after which an operator is alerted about a waiting run.

A failing health check starts the timer, for example. It keeps running if the check passes briefly, and is reset once
the rollout is `moving` again: a permit is due, or no removal or replacement is left.
"""

from collections.abc import Collection, Iterable
from datetime import datetime

from guards.core.explain.manual_repairs import find_blocked_repairs
from guards.core.gate.replacements.checks import is_check_wait, is_failing_check
from guards.core.poll import Poll
from guards.core.rollout.tracking.attention import (
    cause_of,
    may_need_operator,
)
from guards.core.rollout.tracking.restarted_timers import (
    is_behind_schedule,
)
from guards.core.rollout.tracking.rounds import is_in_hook_stage
from guards.core.verdict import Wait
from guards.shared.rules import look_up_rule


def compute_held_since(poll: Poll, waits: Iterable[Wait], *, moving: bool) -> datetime | None:
    """Return when the run began to wait for something that may need an operator, such as a failing health check.

    Return None if there is no such wait. The time is kept between polls in `RunState.held_since`, and is not reset if a
    check passes briefly or a machine flaps.
    """
    waits = tuple(waits)
    since = poll.run_state.held_since
    if any(_was_approved(poll, wait) for wait in poll.run_state.waits):
        since = None  # the operator has just acted, so any further wait is a new one

    if _may_wait_indefinitely(poll, waits):
        return since or poll.snapshot.server_time

    if moving or _are_only_planned_delays(waits):
        return None
    return since


def compute_cause_since(poll: Poll) -> dict[str, datetime]:
    """Return since when each of the run's current waits that may need an operator has lasted."""
    causes = [cause_of(wait) for wait in poll.run_state.waits if may_need_operator(wait) and not wait.urgent]
    return {cause: poll.run_state.cause_since.get(cause, poll.snapshot.server_time) for cause in causes}


def estimate_stable_at(poll: Poll, waits: Collection[Wait], *, moving: bool) -> datetime | None:
    """Estimate when the health checks will have been passing for their whole `stableFor` period.

    Later polls reuse the first estimate, even after a brief wait for an unavailable machine.
    """
    if moving or _has_only_non_check_waits(waits) or any(map(is_failing_check, waits)):
        return None
    ends = (wait.until for wait in waits if wait.rule == "check" and wait.until)
    return poll.run_state.checks_stable_at or max(ends, default=None)


def _was_approved(poll: Poll, wait: Wait) -> bool:
    """Return whether the wait is for an approval that has been given. Its key lists the approval stops."""
    if wait.rule != "approval":
        return False
    return all(stop in poll.run_state.workflow.granted_approval_ids for stop in wait.key.split())


def _may_wait_indefinitely(poll: Poll, waits: Collection[Wait]) -> bool:
    if any(may_need_operator(wait) for wait in waits):
        return True
    if is_in_hook_stage(poll):
        return True  # a hook's pod may never be scheduled
    if any(look_up_rule(wait.rule).timer_may_restart for wait in waits):
        return True
    return is_behind_schedule(poll, waits) or any(find_blocked_repairs(poll))


def _are_only_planned_delays(waits: Collection[Wait]) -> bool:
    """Return whether only delays such as a maintenance window are left."""
    if any(wait.rule == "heartbeat" for wait in waits):
        return False  # a new pod does not know yet whether a heartbeat is missing
    return _has_only_non_check_waits(waits)


def _has_only_non_check_waits(waits: Collection[Wait]) -> bool:
    """Return whether there are waits, and none of them is for a health check or a comparison of workloads."""
    return bool(waits) and not any(map(is_check_wait, waits))
