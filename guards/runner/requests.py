"""Keep the RequestRecord: a run records its request in preflight, and its ending in `report`.

The record is stored in the Cluster's Lease. Trigger events can be repeated, for example after an operator has stopped a
run. From the record, a new run can tell whether somebody has asked for it, and is then *admitted*, or whether it only
repeats an earlier request, and is *declined*. `guards.core.requests` and `guards.core.stops` decide, and this module
does the I/O.
"""

from contextlib import suppress
from dataclasses import replace
from datetime import datetime

from guards.core.advice.remedies.other_runs import findings_with_start
from guards.core.lease_state import LastRun, LeaseState
from guards.core.poll import Poll
from guards.core.request_record import Origin, RequestRecord, is_request_of_run
from guards.core.requests.admission import (
    decline_unrequested_run,
    record_admitted_run,
    record_declined_run,
    refuse_retried_run,
    refuse_run_from_before_stop,
    with_ending,
)
from guards.core.requests.baseline import with_baseline
from guards.core.requests.next_start import predict_start
from guards.core.requests.reminders import BackstopNotice, with_delivery
from guards.core.stops.beginning import (
    with_corrected_stop_time,
    with_deleted_run,
    with_stop,
    with_stopped_run,
    with_vanished_run,
)
from guards.core.stops.lost_lease import with_loss_found_by
from guards.core.stops.pools import pools_held_by_stop
from guards.core.verdict import Result, collect_remedies
from guards.exits import Exit
from guards.kube.access import LEASE, WORKFLOW
from guards.kube.argo.backstop import (
    classify_deliberate_end,
    classify_ending,
    read_backstop_creation_time,
    read_submission,
)
from guards.kube.argo.nodes import count_attempts
from guards.kube.argo.queued_runs import find_early_termination
from guards.kube.argo.run_result import derive_run_result
from guards.kube.argo.run_status import stops_after_machine
from guards.kube.argo.shutdowns import is_retried, is_shut_down, read_end_of_wait, read_sequence_start, read_stop_time
from guards.kube.argo.starts import read_start_facts
from guards.kube.errors import Forbidden, Invalid, KubeError, NotFound
from guards.kube.fields import creation_time, get_annotation, get_str, get_time
from guards.kube.lease.holder import FINISHED_PHASES, read_holder
from guards.kube.lease.lock import UnreadableLease
from guards.kube.lease.requests import RecordUpdate, mark_request_record, read_request_record, update_request_record
from guards.kube.migrations.stops import was_stopped_without_record
from guards.kube.ports import Clock, ManagementCluster, Object
from guards.parameters import SCOPES, AutomaticRuns, Parameters
from guards.shared.messages.sentences import format_failure
from guards.shared.naming import SUBMITTED_BY, WORKFLOW_SUBMITTER_PREFIX, lease_name


def admit_run(cluster: ManagementCluster, clock: Clock, poll: Poll, last_run: LastRun | None) -> Result | None:
    """Record the run's request and return None, or return the result of a run that nobody has asked for."""
    parameters = poll.parameters
    if parameters.serves_health_check:
        return None  # it asks for no rollout
    workflow = cluster.get(WORKFLOW, parameters.workflow_namespace, parameters.workflow_name)
    if stops_after_machine(workflow) or is_shut_down(workflow):
        return None  # a stopping run grants no permit, and recording its request would cancel the recorded stop
    if count_attempts(workflow, SCOPES):
        # The run was admitted earlier, and is back from a wait. If the Lease was deleted meanwhile, writing a new
        # record would hide the deletion.
        return None

    submission = read_submission(workflow, parameters.tcp_generation)
    submitter_created_at = read_sequence_start(workflow)
    if submission.origin is Origin.OWN_WORKFLOW:
        submitter_created_at = _read_submitter_creation_time(cluster, parameters, workflow)
    backstop_created_at = None
    if submission.origin is Origin.TRIGGER:
        backstop_created_at = read_backstop_creation_time(cluster, parameters.workflow_namespace)
    result = None

    def decide(record: RequestRecord) -> RequestRecord:
        nonlocal result
        now = _server_time(clock)
        waited_until = read_end_of_wait(workflow, now)
        record = with_loss_found_by(record, submission, now, has_waited=bool(waited_until or submitter_created_at))
        record = with_missed_ending(cluster, parameters, record, last_run, waited_until)
        if is_retried(workflow, record):
            result = refuse_retried_run(poll)
            return record
        result = decline_unrequested_run(poll, record, submission, last_run, backstop_created_at)
        result = result or refuse_run_from_before_stop(poll, record, submission, submitter_created_at)
        record = with_corrected_stop_time(record, now)
        if result:
            record = record_declined_run(poll, record, submission)
            # With the baseline, the next commit gets its run even if the backstop has made no pass yet.
            return with_baseline(record, poll.snapshot, backstop_created_at) if backstop_created_at else record
        return record_admitted_run(poll, record, submission)

    update_request_record(cluster, parameters, decide)
    with suppress(Invalid):  # the CRD is outdated, which the test of the gate reports with its remedy
        mark_request_record(cluster, parameters)
    return result


def _read_submitter_creation_time(cluster: ManagementCluster, parameters: Parameters, run: Object) -> datetime | None:
    """Return when the Workflow whose `rollout()` step has created this run was started, or None if there is none."""
    submitter = get_annotation(run, SUBMITTED_BY) or ""
    if not submitter.startswith(WORKFLOW_SUBMITTER_PREFIX):
        return None
    name = submitter.removeprefix(WORKFLOW_SUBMITTER_PREFIX)
    try:
        return creation_time(cluster.get(WORKFLOW, parameters.workflow_namespace, name))
    except NotFound:
        return None


def with_missed_ending(
    cluster: ManagementCluster,
    parameters: Parameters,
    record: RequestRecord,
    last_run: LastRun | None,
    waited_until: datetime | None = None,
) -> RequestRecord:
    """Add the ending of a run that had no `report` step.

    Argo skips that step if the Workflow is terminated or deleted, or exceeds the size limit. `waited_until` is when
    the caller got the mutex, if it is a run that has waited for that.
    """
    record = _with_ending_of_request(cluster, parameters, record, last_run, waited_until)
    terminated_at = find_early_termination(cluster, parameters, after=record.stopped_at)
    return with_stop(record, terminated_at) if terminated_at else record


def _with_ending_of_request(
    cluster: ManagementCluster,
    parameters: Parameters,
    record: RequestRecord,
    last_run: LastRun | None,
    waited_until: datetime | None,
) -> RequestRecord:
    if last_run and not (record.cluster_uid or record.stopped_at):
        workflow = _find_workflow(cluster, parameters, last_run.workflow_name, last_run.run_uid)
        return with_stop(record, last_run.recorded_at) if was_stopped_without_record(last_run, workflow) else record
    if record.request is None or record.run_ending is not None:
        return record

    submission = record.request.submission
    last_seen_at = record.request.started_at
    if last_run and last_run.run_uid == submission.uid:
        last_seen_at = last_run.recorded_at

    workflow = _find_workflow(cluster, parameters, submission.name, submission.uid)
    if workflow is None or is_retried(workflow, record):
        last_held_at = _last_held_at(cluster, parameters, last_seen_at)
        return with_vanished_run(record, submission.uid, last_held_at, waited_until)

    ended_at = get_time(workflow, "status", "finishedAt") or last_seen_at
    if get_str(workflow, "status", "phase") not in FINISHED_PHASES and not is_shut_down(workflow):
        return record
    if stopped_at := read_stop_time(workflow, default=ended_at):
        return with_stopped_run(record, submission.uid, stopped_at)

    run_parameters = parameters.model_copy(update={"workflow_name": submission.name, "workflow_uid": submission.uid})
    result = derive_run_result(workflow, run_parameters)
    return with_ending(record, submission.uid, classify_ending(workflow, result, last_run, ended_at), ended_at)


def _find_workflow(cluster: ManagementCluster, parameters: Parameters, name: str, uid: str) -> Object | None:
    """Return a run's Workflow, or None if it is gone. A repeated event can create another of the same name."""
    try:
        workflow = cluster.get(WORKFLOW, parameters.workflow_namespace, name)
    except NotFound:
        return None
    return workflow if get_str(workflow, "metadata", "uid") == uid else None


def _last_held_at(cluster: ManagementCluster, parameters: Parameters, last_seen_at: datetime) -> datetime:
    """Return when a deleted run last renewed the Lease."""
    lease = cluster.get(LEASE, parameters.cluster_namespace, lease_name(parameters.cluster_name))
    if not read_holder(lease):
        return last_seen_at
    renewed_at = get_time(lease, "spec", "renewTime")
    return max(last_seen_at, renewed_at or last_seen_at)


def record_ending(
    cluster: ManagementCluster, clock: Clock, parameters: Parameters, result: Result, last_run: LastRun | None
) -> str:
    """Record why this run has ended. Return a note for its status message if that failed."""
    now = _server_time(clock)

    def add_ending(record: RequestRecord) -> RequestRecord:
        workflow = cluster.get(WORKFLOW, parameters.workflow_namespace, parameters.workflow_name)
        if stopped_at := read_stop_time(workflow, default=now):
            return with_stopped_run(record, parameters.workflow_uid, stopped_at)
        if is_retried(workflow, record):
            return with_missed_ending(cluster, parameters, record, last_run, read_end_of_wait(workflow, now))
        return with_ending(record, parameters.workflow_uid, classify_ending(workflow, result, last_run, now), now)

    return _try_update_record(cluster, parameters, add_ending)


def record_stop_after_signal(cluster: ManagementCluster, clock: Clock, parameters: Parameters) -> None:
    """Record the stop if Argo's Stop, Terminate or Delete has sent the signal, and not an eviction.

    Terminate and Delete skip `report`, and Retry or Delete can remove their traces before anything else looks.
    """

    def add_stop(record: RequestRecord) -> RequestRecord:
        workflow = _find_workflow(cluster, parameters, parameters.workflow_name, parameters.workflow_uid)
        if workflow is None and parameters.serves_health_check:  # it has no request that could show its end
            return with_stopped_run(record, parameters.workflow_uid, _server_time(clock))
        if workflow is None:
            return with_deleted_run(record, parameters.workflow_uid, _server_time(clock))
        stopped_at = read_stop_time(workflow, default=_server_time(clock))
        return with_stopped_run(record, parameters.workflow_uid, stopped_at) if stopped_at else record

    _try_update_record(cluster, parameters, add_stop)


def with_start_advice(cluster: ManagementCluster, poll: Poll, result: Result, lease_state: LeaseState) -> Result:
    """Return the result that ends a run, with its advice to start another saying whether one starts anyway."""
    advises_a_run = any(remedy.start for remedy in collect_remedies(result.causes))
    knows_start = advises_a_run and poll.parameters.automatic_runs is not AutomaticRuns.UNKNOWN
    if not result.causes or result.exit is Exit.DONE or not (knows_start or pools_held_by_stop(poll)):
        return result
    try:
        record = read_request_record(cluster, poll.parameters)
    except KubeError, UnreadableLease:
        return result  # the advice then makes no promise

    parameters = poll.parameters
    is_requested = is_request_of_run(record, parameters.workflow_uid)
    facts = read_start_facts(cluster, parameters.workflow_namespace, poll.snapshot, ending_run=parameters.workflow_name)
    start = predict_start(poll, record, lease_state, facts, classify_deliberate_end(result) if is_requested else None)
    causes = findings_with_start(poll, start, result.causes)
    return replace(result, sentence=format_failure(causes, result.label), causes=causes)


def record_failure_notified(
    cluster: ManagementCluster, clock: Clock, parameters: Parameters, notice: BackstopNotice
) -> None:
    """Record that the run's failure was notified. If this write fails, the backstop merely reminds too early."""
    _try_update_record(cluster, parameters, lambda record: with_delivery(record, notice, _server_time(clock)))


def _try_update_record(cluster: ManagementCluster, parameters: Parameters, change: RecordUpdate) -> str:
    """Change the record. Return a note for the status message if a failure is worth reporting, otherwise "".

    One attempt is enough, because the next run or the backstop reads a missing ending from the Workflow.
    """
    try:
        update_request_record(cluster, parameters, change)
    except Forbidden, NotFound, UnreadableLease:
        return ""  # the Cluster has no Lease, or the run has failed with the same error
    except KubeError as error:
        return f"the end of the run could not be recorded: {error}"
    return ""


def _server_time(clock: Clock) -> datetime:
    return clock.now() + clock.server_ahead()
