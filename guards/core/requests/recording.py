"""Update a Cluster's request record once a run has been admitted or declined.

The record remembers between runs who asked for the last rollout, how it ended, and which generation of the control
plane has been handled. It keeps a repeated event, or the backstop (the periodic resync), from starting a rollout that
nobody wants.

The trigger starts a run for each change of the control plane, and passes its `metadata.generation` in the parameter
`tcp_generation` (TCP stands for TalosControlPlane). `with_generation` marks a generation as handled.
"""

from dataclasses import replace

from guards.core.observations import machine_spec
from guards.core.poll import Poll
from guards.core.request_record import (
    HARMLESS_ENDINGS,
    Ending,
    Origin,
    RequestRecord,
    RolloutRequest,
    Submission,
    fingerprint_specs,
    is_request_of_run,
    known_generation,
    with_generation,
    with_request,
)
from guards.core.requests.continuation import count_outdated, count_runs_without_progress
from guards.core.requests.stops import is_all_work_stopped
from guards.core.rollout.rules.outlook import has_work_left, scopes_with_work
from guards.parameters import Scope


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
    record = with_request(record, snapshot, request)

    if parameters.tcp_generation:
        # Mark only the event's own generation as handled. A later generation gets a run of its own.
        return with_generation(record, snapshot, int(parameters.tcp_generation))
    if request.scope is not Scope.WORKERS and not request.is_repair:
        # Mark the current generation, or its late event would start a run without the limits that a person has set.
        return with_generation(record, snapshot)
    return record


def _new_request(poll: Poll, record: RequestRecord, submission: Submission) -> RolloutRequest:
    snapshot = poll.snapshot
    parameters = poll.parameters
    if submission.origin is Origin.BACKSTOP:
        # Remember the scope that was first asked for, because the backstop's run may cover only a part of it.
        requested_scope = record.request.requested_scope if record.request else Scope.ALL
        no_progress_run_count = count_runs_without_progress(snapshot, record)
    else:
        requested_scope = parameters.scope
        no_progress_run_count = 0

    return RolloutRequest(
        submission=submission,
        started_at=snapshot.server_time,
        scope=parameters.scope,
        requested_scope=requested_scope,
        spec_fingerprints=fingerprint_specs(snapshot),
        is_repair=parameters.repair or bool(parameters.repair_machines),
        outdated_count=count_outdated(snapshot, parameters.scope),
        no_progress_run_count=no_progress_run_count,
        pools={pool.reference: (pool.generation, machine_spec(snapshot, pool)) for pool in snapshot.pools},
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
