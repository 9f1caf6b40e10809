"""Decide whether anybody has asked for a run, before the run does anything, and record the answer.

A run that a person submits is admitted unless a stop came after it. A triggered run may stem from an event that was
delivered twice or late, and must not restart a rollout that has failed or was stopped. So each generation of the
control plane gets at most one triggered run. A run that the backstop (the periodic resync) has created is admitted only
if nothing has changed since.

A run is declined in one of two ways:

- It is *superseded*, and ends successfully, if something else has taken its place. For example, the run for generation
  7 has failed, and the event for generation 7 is delivered again.
- It is *refused*, and fails with the command to start a run, if a person must decide. For example, generation 8 only
  scales the control plane, and an operator has stopped the rollout of the workers.

Two stored values show what has had a run. The `RequestRecord` has the latest request, handled generation and stop.
`LastRun` is the result of the latest run. A `Submission` says how and when the present run was created.

The trigger starts a run for each change of the control plane, and passes its `metadata.generation` in the parameter
`tcp_generation` (TCP stands for TalosControlPlane). `with_generation` marks a generation as handled.
"""

from dataclasses import replace
from datetime import datetime

from guards.core.gate.machines.outdated import is_outdated
from guards.core.lease_state import LastRun
from guards.core.model import Pool
from guards.core.poll import Poll
from guards.core.request_record import (
    HARMLESS_ENDINGS,
    HELD_TOPIC,
    Ending,
    Origin,
    RequestRecord,
    RolloutRequest,
    Submission,
    are_specs_unchanged,
    control_plane_of,
    fingerprint_specs,
    is_request_of_run,
    known_generation,
    request_of_run,
    with_generation,
    with_request,
)
from guards.core.requests.baseline import find_baseline, is_before, waiting_before_backstop
from guards.core.requests.continuation import count_outdated, count_runs_without_progress, next_run_name
from guards.core.requests.left_pools import with_left_pools
from guards.core.requests.workers import (
    WorkerClaim,
    find_worker_claim,
    has_machines_to_change,
    needs_claim,
    record_withdrawn_change,
)
from guards.core.rollout.rules.outlook import has_work_left, scopes_with_work
from guards.core.stops.beginning import with_stopped_run
from guards.core.stops.pools import is_all_work_stopped
from guards.core.stops.runs import why_stop_refuses_run, why_stop_refuses_trigger
from guards.core.verdict import Decision, Finding, Result
from guards.core.wording import commands
from guards.exits import Exit
from guards.parameters import Scope
from guards.shared.messages.remedies import new_run_remedy
from guards.shared.messages.rules import RuleId
from guards.shared.naming import RUN_RETENTION
from guards.shared.runs import RunKind


def decline_unrequested_run(
    poll: Poll,
    record: RequestRecord,
    run: Submission,
    last_run: LastRun | None,
    backstop_created_at: datetime | None = None,
) -> Result | None:
    """Return the result of a run that must not begin, or None. `last_run` is the result that the Lease keeps."""
    if is_request_of_run(record, run.uid):
        return None  # already admitted: this check is repeated after a lost pod and after each wait
    if run.origin is Origin.BACKSTOP and run.name != next_run_name(poll.snapshot, record, poll.parameters):
        return _superseded_result(poll, "a commit, a stop or another run came after the backstop had created this run")

    control_plane = control_plane_of(poll.snapshot)
    if run.origin is not Origin.TRIGGER or control_plane is None:
        return None

    baseline = find_baseline(record, poll.snapshot, backstop_created_at)
    if result := _decline_triggered_run(poll, control_plane, replace(record, baseline_at=baseline), run, last_run):
        return result
    if _could_change_machines(poll) and waiting_before_backstop(record, poll.snapshot, backstop_created_at):
        why = f"{control_plane} was already outdated when the backstop was installed, so the rollout stays held"
        return _refused_result(poll, "not-requested", why)
    return None


def _decline_triggered_run(
    poll: Poll, control_plane: Pool, record: RequestRecord, run: Submission, last_run: LastRun | None
) -> Result | None:
    """Return the result of a triggered run whose event is repeated or predates a stop, or None if it is new."""
    was_repair = record.request is not None and record.request.is_repair
    if record.handled_generation and was_repair:
        last_run = None  # a repair stores the generations that it saw, but does not roll them out

    # The control plane's generation in the event that triggered this run.
    generation = int(poll.parameters.tcp_generation)
    if generation <= known_generation(record, poll.snapshot) or _last_run_covers(
        control_plane, generation, run, last_run
    ):
        reason = f"generation {generation} has had its run or its stop, so this event starts nothing"
        return _superseded_result(poll, reason)

    if not _could_change_machines(poll):
        return None  # the run is harmless, even if its event is an old one

    if why := why_stop_refuses_trigger(poll, record, run, control_plane):
        return _refused_result(poll, "stopped", why)
    if evidence := _why_possibly_repeated(poll, control_plane, record, run):
        reason = f"this event may be a repeated one, so the rollout stays held: {evidence}"
        return _refused_result(poll, "not-requested", reason)
    return None


def _could_change_machines(poll: Poll) -> bool:
    may_act = poll.parameters.enforce or poll.parameters.max_remediations > 0
    return may_act and poll.snapshot.cluster.control_plane_initialized and has_work_left(poll)


def _last_run_covers(control_plane: Pool, generation: int, run: Submission, last_run: LastRun | None) -> bool:
    """Return whether the last run's result shows that this generation has had a run.

    The request record can lack that run: a Lease need not have a record, and a run that was started for an earlier
    commit may have rolled this generation out too.
    """
    if last_run is None or last_run.run_uid == run.uid:
        return False
    if last_run.workflow_name == run.name:
        return True
    had_ended = last_run.exit is not None and last_run.recorded_at < run.created_at
    return had_ended and last_run.pool_generations.get(control_plane.uid, 0) >= generation


def _why_possibly_repeated(poll: Poll, control_plane: Pool, record: RequestRecord, run: Submission) -> str:
    """Return why the event may be an old one although no run is recorded for it, or "" if it is new."""
    # A run that is terminated in the queue records nothing. While its Workflow exists, a repeated event cannot create
    # another of the same name. After RUN_RETENTION the Workflow is deleted, and that protection ends.
    if control_plane.spec_changed_at and run.created_at - control_plane.spec_changed_at >= RUN_RETENTION:
        return f"{control_plane} has not changed for {RUN_RETENTION.days} days"
    if is_before(control_plane.spec_changed_at, record.baseline_at):
        return f"{control_plane} has not changed since the gate or the backstop was installed"
    if known_generation(record, poll.snapshot):
        return ""  # the record knows this control plane, so it would have revealed a repeat

    if record.control_plane_uid:  # a restore makes an old change look new
        return f"{control_plane} was restored or recreated after the last run"
    if control_plane.generation == 1:  # `clusterctl move` renews the timestamp, and does not move the Lease
        return f"no earlier run is recorded, and {control_plane} has not changed since it was created or moved"
    if control_plane.spec_changed_at is None:
        return f"no earlier run is recorded, and neither is the time at which {control_plane} changed"
    if not is_outdated(poll.snapshot, control_plane):
        return f"no earlier run is recorded, and {control_plane} is up to date"
    return ""


def refuse_run_from_before_stop(
    poll: Poll, record: RequestRecord, run: Submission, submitter_created_at: datetime | None
) -> Result | None:
    """Return the result of a run that a stop refuses, or None."""
    why = why_stop_refuses_run(record, run, submitter_created_at)
    return _refused_result(poll, "stopped", why) if why else None


def refuse_retried_run(poll: Poll) -> Result:
    """Return the result of a run whose preflight Argo's Retry has repeated."""
    return _refused_result(poll, "new-run", "Argo's Retry does not continue a rollout")


def refuse_outdated_continuation(poll: Poll, record: RequestRecord) -> Result | None:
    """Refuse a run that is only for certain specs if a commit has come between its preflight and its first step."""
    request = request_of_run(record, poll.parameters.workflow_uid)
    if request is None:
        return None
    is_for_these_specs = request.submission.origin is Origin.BACKSTOP or request.is_continuation
    if not is_for_these_specs or are_specs_unchanged(request, poll.snapshot):
        return None
    return _refused_result(poll, "new-run", "the specs have changed since this run was started")


def _superseded_result(poll: Poll, why: str) -> Result:
    cluster = poll.snapshot.cluster
    return Result(Exit.DONE, f"superseded: Cluster {cluster.namespace}/{cluster.name}: {why}", Decision.SUPERSEDED)


def _refused_result(poll: Poll, rule: RuleId, why: str) -> Result:
    # In place of a retry, an ordinary run would end the stop and take every machine.
    command = commands.submit_named_machines(poll) if poll.parameters.repair_machines else commands.submit(poll)
    remedy = new_run_remedy(command, text="start a run if you want the rollout")
    result = Result.failed(Exit.REFUSED, Finding(rule, why, remedies=(remedy,)), label=Decision.REFUSED.value)
    return replace(result, decision=Decision.REFUSED)


def record_admitted_run(poll: Poll, record: RequestRecord, submission: Submission) -> RequestRecord:
    """Return the record with this run's request."""
    if is_request_of_run(record, submission.uid):
        return record

    snapshot = poll.snapshot
    parameters = poll.parameters
    if submission.origin is Origin.TRIGGER and not snapshot.cluster.control_plane_initialized:
        # A restored Cluster has no status at first. Record no request for it: that would erase how the
        # last run ended, and the backstop could then continue the rollout.
        return with_generation(record, snapshot, int(parameters.tcp_generation))

    request = _new_request(poll, record, submission)
    if submission.origin is Origin.TRIGGER and needs_claim(parameters):
        request = _with_worker_claim(poll, record_withdrawn_change(poll, record), request)
    reminders = _reminders_to_keep(poll, record, request)
    record = with_request(record, snapshot, request)
    record = replace(record, notified_at_by_topic={**record.notified_at_by_topic, **reminders})
    record = with_left_pools(poll, record, adds_unnamed=request.is_persons_rollout)

    if parameters.tcp_generation:
        # Mark only the event's own generation as handled. A later generation gets a run of its own.
        return with_generation(record, snapshot, int(parameters.tcp_generation))
    if request.scope is not Scope.WORKERS and not request.is_repair:
        # Mark the current generation, or its late event would start a run without the limits that a person has set.
        return with_generation(record, snapshot)
    return record


def _reminders_to_keep(poll: Poll, record: RequestRecord, request: RolloutRequest) -> dict[str, datetime]:
    """Return when the waiting work was announced, if an edit leaves that as it is. It is then no news after the run."""
    if request.submission.origin is not Origin.TRIGGER or has_machines_to_change(poll):
        return {}
    if request.scope is not Scope.CONTROL_PLANE and not record.left_pool_names:
        return {}
    return {topic: at for topic, at in record.notified_at_by_topic.items() if topic.startswith(HELD_TOPIC)}


def _with_worker_claim(poll: Poll, record: RequestRecord, request: RolloutRequest) -> RolloutRequest:
    """Return a triggered run's request with its reason to take workers, or without the workers if it has none."""
    claim = find_worker_claim(poll, record, request.submission.created_at)
    if claim is WorkerClaim.NONE:
        return replace(request, scope=Scope.CONTROL_PLANE)
    if claim is WorkerClaim.OWN_CHANGE:
        return replace(request, changes_control_plane=True)
    return replace(request, changes_control_plane=_continues_control_plane_change(record), is_continuation=True)


def _continues_control_plane_change(record: RequestRecord) -> bool:
    return record.request is not None and record.request.changes_control_plane


def _new_request(poll: Poll, record: RequestRecord, submission: Submission) -> RolloutRequest:
    snapshot = poll.snapshot
    parameters = poll.parameters
    if submission.origin is Origin.BACKSTOP:
        # Remember the scope that was first asked for, because the backstop's run may cover only a part of it.
        requested_scope = record.request.requested_scope if record.request else Scope.ALL
        no_progress_run_count = count_runs_without_progress(snapshot, record)
        changes_control_plane = _continues_control_plane_change(record)
    else:
        requested_scope = parameters.scope
        no_progress_run_count = 0
        changes_control_plane = parameters.covers(Scope.CONTROL_PLANE) and has_machines_to_change(poll)

    return RolloutRequest(
        submission=submission,
        started_at=snapshot.server_time,
        scope=parameters.scope,
        requested_scope=requested_scope,
        pool_names=parameters.pools,
        spec_fingerprints=fingerprint_specs(snapshot),
        is_repair=parameters.kind is not RunKind.ORDINARY,
        outdated_count=count_outdated(snapshot, parameters.scope),
        no_progress_run_count=no_progress_run_count,
        changes_control_plane=changes_control_plane,
    )


def record_declined_run(poll: Poll, record: RequestRecord, submission: Submission) -> RequestRecord:
    """Return the record with the declined run's event marked as handled. The earlier request is kept."""
    if submission.origin is not Origin.TRIGGER:
        if record.pending_run_name != submission.name:
            return record
        # The backstop created this run, and creates no other until its name is cleared.
        return replace(record, pending_run_name="")

    generation = int(poll.parameters.tcp_generation)
    is_new_generation = generation > known_generation(record, poll.snapshot)
    if is_new_generation and not _must_keep_ending(poll, record) and has_work_left(poll):
        # Record a failure, because `backstop: all` would otherwise start the rollout that was just declined.
        record = replace(record, run_ending=Ending.FAILED)
    return with_generation(record, poll.snapshot, generation)


def _must_keep_ending(poll: Poll, record: RequestRecord) -> bool:
    """Return whether a stop holds the work anyway, or only workers are left, which the backstop may still continue."""
    if record.run_ending is Ending.STOPPED or is_all_work_stopped(poll, record):
        return True
    return record.run_ending in HARMLESS_ENDINGS and scopes_with_work(poll) == {Scope.WORKERS}


def with_ending(record: RequestRecord, run: str, ending: Ending, at: datetime) -> RequestRecord:
    """Record how the Workflow with the UID `run` has ended. For a stop, `at` is when a person asked for it."""
    if ending is Ending.STOPPED:
        return with_stopped_run(record, run, at)
    is_final = record.run_ending is Ending.STOPPED
    return replace(record, run_ending=ending) if is_request_of_run(record, run) and not is_final else record
