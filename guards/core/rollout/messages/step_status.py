"""The status messages of a supervising step that has replaced all its machines."""

from guards.core.poll import UPDATE_SETTLE_TIME, Poll
from guards.core.rollout.rules.exemptions import describe_on_delete_pools
from guards.core.rollout.rules.step_end import end_of_step_waits, replacements_to_await
from guards.core.rollout.tracking.work_left import ROLLOUT_COMPLETE
from guards.core.wording import join_truncated
from guards.parameters import Scope
from guards.shared.durations import format_duration


def describe_success(poll: Poll, scope: Scope) -> str:
    """Say how many machines are up to date, and which OnDelete pools still keep outdated ones."""
    on_delete_notes = describe_on_delete_pools(poll.snapshot) if scope is Scope.WORKERS else ()
    return "; ".join((describe_up_to_date(poll, scope), *on_delete_notes))


def describe_up_to_date(poll: Poll, scope: Scope) -> str:
    """Return the clause with which the status message of a successful step begins."""
    count = sum(pool.replicas - pool.manual_delete_count for pool in poll.snapshot.pools_in_scope(scope))
    keeps_outdated = scope is Scope.WORKERS and describe_on_delete_pools(poll.snapshot)
    return f"{scope}: {'' if keeps_outdated else 'all '}{count} machines are up to date, available and stable"


def describe_final_wait(poll: Poll, scope: Scope) -> str:
    """Return the status message of a step that has replaced all its machines, but cannot end yet."""
    if final_waits := end_of_step_waits(poll, scope):
        distinct_rules = dict.fromkeys(wait.rule for wait in final_waits)
        return f"{scope}: done, waiting for {join_truncated(distinct_rules)}"
    if records := replacements_to_await(poll, scope):
        return f"{scope}: done, waiting for {join_truncated(map(str, records))}"
    if poll.run_state.in_place_update_scopes.intersection(poll.scopes_up_to(scope)):
        return f"{scope}: updated in place, must stay stable for {format_duration(UPDATE_SETTLE_TIME)}"
    return f"{scope}: done, must stay stable for {format_duration(ROLLOUT_COMPLETE.min_duration)}"
