"""The warnings of `plan`, `status` and `submit` about a rollout that one run will not finish.

A run has two limits: its deadline, and the size of its Workflow, which grows with every machine that it replaces.
"""

from collections.abc import Iterator
from dataclasses import replace
from datetime import timedelta

from guards.core.advice.reports.forecast import deadline_warnings, workflow_size_warnings
from guards.core.checkpoint import with_history
from guards.core.verdict import Finding, Level
from workflows.live.progress import estimate_time_left
from workflows.live.situation import Situation


def run_limit_notices(situation: Situation, run_timeout: timedelta | None = None) -> Iterator[Finding]:
    """Warn if the rollout will outlast the run's deadline, or outgrow its Workflow."""
    for finding in _exceeded_limits(situation, run_timeout):
        yield replace(finding, level=Level.WARNING)


def _exceeded_limits(situation: Situation, run_timeout: timedelta | None) -> Iterator[Finding]:
    run_state = with_history(situation.poll.run_state, situation.lease_state)
    poll = replace(situation.poll_with_run_scope, run_state=run_state)
    snapshot = poll.snapshot
    run = situation.active_run
    stored_state = situation.lease_state.run_state

    time_used = timedelta(0)
    if run and run.started_at:
        time_used = snapshot.server_time - run.started_at
    machines_replaced = 0
    if run and stored_state and situation.lease_state.saved_by_run_uid == run.uid:
        time_used -= stored_state.waiting.total_wait_duration  # deliberate waits do not count against the deadline
        if stored_state.waiting.waiting_since:
            time_used -= snapshot.taken_at - stored_state.waiting.waiting_since
        machines_replaced = stored_state.tally.replaced_count

    estimate = estimate_time_left(situation.poll_with_run_scope, situation.pool_timings)
    time_limit = poll.parameters.deadline or run_timeout or situation.mode.run_timeout
    yield from deadline_warnings(poll, time_limit, time_used, estimate.remaining if estimate else None)
    yield from workflow_size_warnings(poll, machines_replaced)
