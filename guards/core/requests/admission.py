"""Decide whether anybody has asked for a run, before the run does anything.

A run that a person submits is always admitted. A triggered run may stem from an event that was delivered twice or late,
and must not restart a rollout that has failed or was stopped. So each generation of the control plane gets at most one
triggered run. A run that the backstop (the periodic resync) has created is admitted only if nothing has changed since.

The "request record" remembers between runs who asked for the last rollout, how it ended, and which generation has been
handled. It is updated whether the run is admitted or declined. The parameter `tcp_generation` is the generation of the
control plane whose event triggered the run.

Preflight asks `decline_unrequested_run`, and stores the answer with `record_declined_run` or `record_admitted_run`.
Later, `refuse_outdated_backstop_run` checks that no commit has come since. A run is declined in one of two ways:

- It is *superseded*, and ends successfully, if something else has taken its place. For example, the run for generation
  7 has failed, and the event for generation 7 is delivered again.
- It is *refused*, and fails with the command to start a run, if a person must decide. For example, generation 8 has had
  no run, but an operator stopped the rollout after that change.

In this module, `record` is always the request record, and `pool` is always the control plane.
"""

from dataclasses import replace

from guards.core.gate import commands
from guards.core.last_run import LastRun
from guards.core.model import Pool, Snapshot
from guards.core.poll import Poll
from guards.core.request_record import (
    HARMLESS_ENDINGS,
    Ending,
    Origin,
    RequestRecord,
    RolloutRequest,
    Submission,
    control_plane_of,
    fingerprint_specs,
    is_request_of_run,
    known_generation,
    with_generation,
    with_request,
)
from guards.core.requests.continuation import count_outdated, count_runs_without_progress, next_run_name
from guards.core.rollout.rules.outlook import has_work_left, scopes_with_work
from guards.core.rollout.tracking.completion import is_outdated
from guards.core.verdict import Decision, Finding, Result
from guards.exits import Exit
from guards.parameters import Scope
from guards.shared.naming import RUN_RETENTION
from guards.shared.remedies import new_run_remedy
from guards.shared.rules import RuleId


def decline_unrequested_run(poll: Poll, record: RequestRecord, run: Submission, last: LastRun | None) -> Result | None:
    """Return the result of a run that must not begin, or None. `last` is the result that the Lease keeps."""
    if is_request_of_run(record, run.uid):
        return None  # preflight runs again after a lost pod and after each wait
    if run.origin is Origin.BACKSTOP and run.name != next_run_name(poll.snapshot, record):
        return _superseded_result(poll, "a commit, a stop or another run came after the backstop had created this run")

    pool = control_plane_of(poll.snapshot)
    if run.origin is not Origin.TRIGGER or pool is None:
        return None

    return _decline_triggered_run(poll, pool, record, run, last)


def _decline_triggered_run(
    poll: Poll, pool: Pool, record: RequestRecord, run: Submission, last: LastRun | None
) -> Result | None:
    """Return the result of a triggered run whose event is repeated or predates a stop, or None if it is new."""
    was_repair = record.request is not None and record.request.is_repair
    if record.handled_generation and was_repair:
        last = None  # a repair stores the generations that it saw, but does not roll them out

    generation = int(poll.parameters.tcp_generation)
    if generation <= known_generation(record, poll.snapshot) or _has_had_a_run(pool, generation, run, last):
        reason = f"generation {generation} has had its run or its stop, so this event starts nothing"
        return _superseded_result(poll, reason)

    # A run that cannot change anything is harmless, even if its event is an old one.
    only_watches = not (poll.parameters.enforce or poll.parameters.max_remediations)
    if only_watches:
        return None
    if not poll.snapshot.cluster.control_plane_initialized or not has_work_left(poll):
        return None

    if _predates_a_stop(pool, record, run):
        return _refused_result(poll, "stopped", f"the rollout was stopped after {pool} had changed, so it stays held")
    if evidence := _why_possibly_repeated(poll, pool, record, run):
        reason = f"this event may be a repeated one, so the rollout stays held: {evidence}"
        return _refused_result(poll, "not-requested", reason)
    return None


def _has_had_a_run(pool: Pool, generation: int, run: Submission, last: LastRun | None) -> bool:
    """Return whether the last run's result shows that this generation has had a run.

    The request record can lack that run: an earlier release kept no record, and a run that was started for an earlier
    commit may have rolled this generation out too.
    """
    if last is None or last.run_uid == run.uid:
        return False
    if last.workflow_name == run.name:
        return True
    had_ended = last.exit is not None and last.recorded_at < run.created_at
    return had_ended and last.pool_generations.get(pool.uid, 0) >= generation


def _predates_a_stop(pool: Pool, record: RequestRecord, run: Submission) -> bool:
    """Return whether the rollout was stopped after the control plane had changed or this run was created."""
    if record.stopped_at is None:
        return False
    if run.created_at < record.stopped_at:
        return True
    return pool.spec_changed_at is not None and pool.spec_changed_at < record.stopped_at


def _why_possibly_repeated(poll: Poll, pool: Pool, record: RequestRecord, run: Submission) -> str:
    """Return why the event may be an old one although no run is recorded for it, or "" if it is new."""
    # A run that is terminated in the queue records nothing. While its Workflow exists, a repeated event cannot create
    # another of the same name. After RUN_RETENTION the Workflow is deleted, and that protection ends.
    if pool.spec_changed_at and run.created_at - pool.spec_changed_at >= RUN_RETENTION:
        return f"{pool} has not changed for {RUN_RETENTION.days} days"
    if known_generation(record, poll.snapshot):
        return ""  # the record knows this control plane, so it would have revealed a repeat

    if record.control_plane_uid:  # a restore makes an old change look new
        return f"{pool} was restored or recreated after the last run"
    if pool.generation == 1:  # `clusterctl move` renews the timestamp, and does not move the Lease
        return f"no earlier run is recorded, and {pool} has not changed since it was created or moved"
    if pool.spec_changed_at is None:
        return f"no earlier run is recorded, and neither is the time at which {pool} changed"
    if not is_outdated(poll.snapshot, pool):
        return f"no earlier run is recorded, and {pool} is up to date"
    return ""


def refuse_outdated_backstop_run(poll: Poll, record: RequestRecord) -> Result | None:
    """Refuse a run of the backstop if a commit has come between its preflight and its first supervising step."""
    request = record.request
    if request is None or not is_request_of_run(record, poll.parameters.workflow_uid):
        return None
    if request.submission.origin is not Origin.BACKSTOP or _are_specs_unchanged(request, poll.snapshot):
        return None
    return _refused_result(poll, "new-run", "the specs have changed since the backstop started this run")


def _are_specs_unchanged(request: RolloutRequest, snapshot: Snapshot) -> bool:
    """Return whether the pools in the request's scope still have the specs that it was made for."""
    specs = fingerprint_specs(snapshot)
    if request.scope is not Scope.WORKERS and specs.control_plane != request.spec_fingerprints.control_plane:
        return False
    return request.scope is Scope.CONTROL_PLANE or specs.workers == request.spec_fingerprints.workers


def _superseded_result(poll: Poll, why: str) -> Result:
    cluster = poll.snapshot.cluster
    return Result(Exit.DONE, f"superseded: Cluster {cluster.namespace}/{cluster.name}: {why}", Decision.SUPERSEDED)


def _refused_result(poll: Poll, rule: RuleId, why: str) -> Result:
    start = new_run_remedy(commands.submit(poll), text="start a run if you want the rollout")
    result = Result.failed(Exit.REFUSED, Finding(rule, why, remedies=(start,)), label=Decision.REFUSED.value)
    return replace(result, decision=Decision.REFUSED)


def record_declined_run(poll: Poll, record: RequestRecord, run: Submission) -> RequestRecord:
    """Return the record with the declined run's event marked as handled. The earlier request is kept."""
    if run.origin is not Origin.TRIGGER:
        if record.pending_run_name != run.name:
            return record
        # `started` names the run that the backstop has created. Nobody has terminated it, so another may follow it.
        return replace(record, pending_run_name="")

    generation = int(poll.parameters.tcp_generation)
    is_new = generation > known_generation(record, poll.snapshot)
    is_stopped = record.run_ending is Ending.STOPPED

    # If only workers are left to roll, the backstop may still continue their interrupted run.
    may_continue = record.run_ending in HARMLESS_ENDINGS and scopes_with_work(poll) == {Scope.WORKERS}
    keeps_ending = is_stopped or may_continue
    if is_new and not keeps_ending and has_work_left(poll):
        # Record a failure, because `backstop: all` would otherwise start the rollout that was just declined.
        record = replace(record, run_ending=Ending.FAILED)
    return with_generation(record, poll.snapshot, generation)


def record_admitted_run(poll: Poll, record: RequestRecord, run: Submission) -> RequestRecord:
    """Return the record with this run's request."""
    if is_request_of_run(record, run.uid):
        return record

    snapshot = poll.snapshot
    parameters = poll.parameters
    if run.origin is Origin.TRIGGER and not snapshot.cluster.control_plane_initialized:
        # A restored Cluster has no status at first. A request would lift its stop, and let the backstop follow.
        return with_generation(record, snapshot, int(parameters.tcp_generation))

    asked_scope = parameters.scope
    runs_without_progress = 0
    if run.origin is Origin.BACKSTOP:
        # The backstop's run may cover only a part of the scope that a person or the trigger began with. Keep that one.
        asked_scope = record.request.requested_scope if record.request else Scope.ALL
        runs_without_progress = count_runs_without_progress(snapshot, record)

    request = RolloutRequest(
        submission=run,
        started_at=snapshot.server_time,
        scope=parameters.scope,
        requested_scope=asked_scope,
        spec_fingerprints=fingerprint_specs(snapshot),
        is_repair=parameters.repair or bool(parameters.repair_machines),
        outdated_count=count_outdated(snapshot),
        no_progress_run_count=runs_without_progress,
    )
    record = with_request(record, snapshot, request)

    if parameters.tcp_generation:
        # Mark only the event's own generation as handled. A later generation gets a run of its own.
        return with_generation(record, snapshot, int(parameters.tcp_generation))
    if request.scope is not Scope.WORKERS and not request.is_repair:
        # Mark the current generation, or its late event would start a run without the limits that a person has set.
        return with_generation(record, snapshot)
    return record
