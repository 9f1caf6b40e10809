"""Record in the Lease how a run has ended, because the next run depends on it.

Each step stores the record from `build_last_run`. The Workflow's exit handler then calls `release_lease`.
"""

from datetime import datetime, timedelta

from guards.core.lease_state import LastRun, find_uncovered_failure, with_run_result
from guards.core.poll import Poll
from guards.core.rollout.rules.supervised_specs import supervised_generations
from guards.core.verdict import Result
from guards.exits import Exit
from guards.kube.errors import Conflict, Forbidden, KubeError, Unreachable
from guards.kube.lease.lock import LeaseLock
from guards.kube.ports import Clock, ManagementCluster
from guards.parameters import Parameters, Scope

OUTCOME_TIMEOUT = timedelta(minutes=2)
"""The time for which storing the run's result is retried, because the next run depends on it."""
OUTCOME_RETRY_SECONDS = 5.0
"""The seconds between attempts to store the run's result."""


def build_last_run(
    parameters: Parameters, poll: Poll, result: Result | None, previous: LastRun | None, now: datetime
) -> LastRun:
    """Return the record of this run, still without an exit code. `result` is None while the step runs."""
    pool_uids = [pool.uid for pool in poll.pools]
    return LastRun(
        run_uid=parameters.workflow_uid,
        workflow_name=parameters.workflow_name,
        pool_generations=supervised_generations(poll, ended_by_hook=_is_hook_failure(result)),
        exit=None,
        message="it did not say how it ended",
        recorded_at=now,
        earlier_failed_run=find_uncovered_failure(previous, parameters.workflow_uid, pool_uids),
    )


def ends_run(result: Result, poll: Poll, scope: Scope) -> bool:
    """Return whether a step's result is also the run's: the step has failed, or it is the last one."""
    scopes = poll.scopes_with_pools
    is_last_step = bool(scopes) and scopes[-1] == scope
    return result.exit is not Exit.DONE or is_last_step


def _is_hook_failure(result: Result | None) -> bool:
    """Return whether the step has ended with a failed hook as its main cause."""
    if result is None or result.exit is not Exit.REFUSED:
        return False
    causes = result.findings
    return bool(causes) and causes[0].rule == "hook"


def release_lease(cluster: ManagementCluster, clock: Clock, parameters: Parameters, result: Result) -> str:
    """Release the Lease when the Workflow exits, and store the run's result in it if no step could.

    Transient errors are retried for OUTCOME_TIMEOUT. Return "" on success, or else an error text to append to the run's
    status message.
    """
    last_run = None
    if result.exit is not Exit.BUG:  # otherwise the run's outcome is unknown
        this_run = LastRun(
            run_uid=parameters.workflow_uid,
            workflow_name=parameters.workflow_name,
            pool_generations={},
            exit=None,
            message="",
            recorded_at=clock.now(),
        )
        last_run = with_run_result(this_run, result)

    deadline = clock.now() + OUTCOME_TIMEOUT
    while True:
        try:
            LeaseLock(cluster, clock, parameters).release(last_run)
        except Forbidden:  # no step held it, or one already failed with this error; the next run takes it over
            return ""
        except KubeError as error:
            is_transient = isinstance(error, Unreachable | Conflict)
            if clock.now() >= deadline or not is_transient:
                return f"the Lease could not be released: {error}"
        else:
            return ""
        clock.wait(OUTCOME_RETRY_SECONDS)
