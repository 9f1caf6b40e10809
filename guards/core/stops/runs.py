"""Decide what a stop does to a run.

Preflight *refuses* a run that was asked for before the stop. A later run of the trigger or the backstop, and a retry,
is *bound*: it may begin, but leaves the stopped pools alone. Any other run is free, and may end the stop (`ending`).
"""

from datetime import datetime

from guards.core.model import Pool
from guards.core.poll import Poll
from guards.core.request_record import Origin, RequestRecord, Stop, Submission, request_of_run
from guards.core.stops.beginning import predates_stop
from guards.core.stops.lost_lease import LOSS_TEXT
from guards.core.stops.pools import describe_stop, is_all_work_stopped
from guards.parameters import Parameters

_NO_AUTOMATIC_RUN = f"{LOSS_TEXT}, so no run starts by itself"


def submitter_predates_stop(record: RequestRecord, submitter_created_at: datetime | None) -> bool:
    """Return whether a stop that still stands came after the start of a user's Workflow or of `submit --all`.

    Nobody has then asked for the rollout since. The submitter has only reached this cluster's turn.
    """
    return bool(record.stop.scopes and submitter_created_at and predates_stop(record, submitter_created_at))


def why_stop_refuses_run(record: RequestRecord, run: Submission, submitter_created_at: datetime | None) -> str:
    """Return why a stop refuses a run of any kind, even if that has nothing to do, or ""."""
    if run.origin.is_automatic:  # a triggered run with nothing to do may still record its generation
        return _NO_AUTOMATIC_RUN if record.stop.is_lease_lost and run.origin is not Origin.TRIGGER else ""
    event = f"{LOSS_TEXT}, which was noticed" if record.stop.is_lease_lost else "the rollout was stopped"
    if predates_stop(record, run.created_at):
        return f"{event} after this run had been submitted"
    if submitter_predates_stop(record, submitter_created_at):
        return f"{event} after the Workflow or command that has submitted this run had been started"
    return ""


def why_stop_refuses_trigger(poll: Poll, record: RequestRecord, run: Submission, control_plane: Pool) -> str:
    """Return why a stop refuses a triggered run that could change machines, or ""."""
    if is_all_work_stopped(poll, record):
        return describe_stop(poll, record)
    if record.stop.is_lease_lost:
        return _NO_AUTOMATIC_RUN
    changed_at, stopped_at = control_plane.spec_changed_at, record.stopped_at
    if predates_stop(record, run.created_at) or (changed_at and stopped_at and changed_at < stopped_at):
        return f"the rollout was stopped after {control_plane} had changed, so it stays held"
    return ""


def is_bound(record: RequestRecord, parameters: Parameters) -> bool:
    """Return whether the run is an automatic one or a retry, for which nobody has asked to roll out a held pool."""
    request = request_of_run(record, parameters.workflow_uid)
    if request is None or not parameters.kind.rolls_out:
        return False  # the last two take only machines that are down, or that a person has named since
    return not request.is_persons_rollout


def binding_stop(record: RequestRecord, parameters: Parameters) -> Stop:
    """Return the stop that this run must obey. The gate then gives its pools no permit (`Poll.is_stopped`)."""
    return record.stop if is_bound(record, parameters) else Stop()
