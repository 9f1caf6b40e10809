"""Track when the health checks will be stable again after a machine's `beforeMachine` hooks have disturbed them.

A check must pass for its whole `stableFor` period before a machine may leave. If that wait counted as a delay after
the hooks, it could make them run again, and they would disturb the check again.
"""

from dataclasses import replace

from guards.core.gate.replacements.checks import is_failing_check
from guards.core.gate.replacements.hooks import blame_key
from guards.core.poll import Poll
from guards.core.rounds import SIDE_EFFECT_PERIOD, Preparation
from guards.core.verdict import Wait


def with_checks_stable_at(poll: Poll, preparation: Preparation, obstacles: list[Wait]) -> Preparation:
    """Record when the checks should be stable again, if the hooks have disturbed them.

    For example, a hook makes a check fail briefly, which restarts its `stableFor` period. That one period is excused.
    If the check fails again long after the hooks, the recorded end does not move.
    """
    now = poll.snapshot.server_time
    hooks_are_recent = preparation.ended_at is None or now <= preparation.ended_at + SIDE_EFFECT_PERIOD
    if hooks_are_recent and any(_may_be_caused_by_hooks(wait) or _is_stable_for_wait(wait) for wait in obstacles):
        preparation = replace(preparation, may_have_caused_hold=True, checks_stable_at=None)

    # While the check still fails, nobody knows when its period will end. So the end is recorded only once no obstacle
    # is left that a hook could have caused.
    needs_estimate = preparation.may_have_caused_hold and preparation.checks_stable_at is None
    if needs_estimate and not any(map(_may_be_caused_by_hooks, obstacles)):
        ends = (wait.until for wait in obstacles if _is_stable_for_wait(wait) and wait.until)
        return replace(preparation, checks_stable_at=max(ends, default=None))
    return preparation


def awaits_only_stable_checks(poll: Poll, preparation: Preparation, obstacles: list[Wait]) -> bool:
    """Return whether the machine waits only for the `stableFor` period that its hooks have restarted."""
    stable_at = preparation.checks_stable_at
    is_within_stable_for = stable_at is not None and poll.snapshot.server_time < stable_at
    return is_within_stable_for and all(_is_stable_for_wait(wait) for wait in obstacles)


def _may_be_caused_by_hooks(obstacle: Wait) -> bool:
    return bool(blame_key(obstacle))


def _is_stable_for_wait(wait: Wait) -> bool:
    """Return whether the wait is for a passing check to complete its `stableFor` period."""
    return wait.rule == "check" and not is_failing_check(wait)
