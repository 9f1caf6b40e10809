"""Decide which pool specs a run's result is recorded against.

Repeating a failed rollout unchanged would probably break another machine, so `check_last_run` refuses the next run
while the pools still have these specs.
"""

from dataclasses import replace

from guards.core.lease_state import pool_generations
from guards.core.poll import Poll
from guards.core.rollout.rules.budget import find_budget_violations
from guards.core.rollout.rules.dead_ends import find_permanent_blocker
from guards.core.rollout.rules.hooks import find_hook_failure, has_failed_hook
from guards.core.rollout.rules.spec_changes import find_fatal_changes
from guards.parameters import Scope


def supervised_generations(poll: Poll, *, ended_by_hook: bool = False) -> dict[str, int]:
    """Return the generation of each supervised pool, by pool UID, to be stored with the run's result.

    If this run fails, the next run for the same generations needs `--acknowledge`. A harmless failure needs no
    acknowledgement, so the result is then empty. A failure is harmless if the budget was kept, and the cause is a
    change to the cluster, a failed hook or a permanently blocked removal.

    `ended_by_hook` is True if a failed hook has ended the step. The poll may no longer show that failure.
    """
    is_blocked = ended_by_hook or _is_blocked(poll)
    if poll.run_state.pinned_pools:  # empty until the run has seen a pool
        has_harmless_cause = any(find_fatal_changes(poll)) or is_blocked
        if has_harmless_cause and not any(find_budget_violations(poll)):
            return {}
    return pool_generations(replace(poll.snapshot, pools=poll.pools))


def _is_blocked(poll: Poll) -> bool:
    """Return whether a removal is permanently blocked, or a hook has failed."""
    if find_permanent_blocker(poll):
        return True
    # The workers' step comes last, so it also covers the hooks of the control plane.
    return bool(find_hook_failure(poll, Scope.WORKERS) or has_failed_hook(poll))
