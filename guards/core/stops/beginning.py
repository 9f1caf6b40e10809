"""Decide what begins a stop, and at which time. That time decides which runs may end it.

A stop always begins for every pool. The functions below `with_stop` are the ways in which a person causes one.
"""

from dataclasses import replace
from datetime import datetime, timedelta

from guards.core.model import Snapshot
from guards.core.request_record import (
    Ending,
    RequestRecord,
    Stop,
    is_request_of_run,
    with_generation,
)
from guards.parameters import SCOPES

_MAX_CLOCK_ERROR = timedelta(seconds=5)  # between two estimates of the API server's time


def predates_stop(record: RequestRecord, created_at: datetime) -> bool:
    """Return whether a Workflow was created before the latest stop. Within one second, the stop counts as later."""
    return record.stopped_at is not None and created_at <= record.stopped_at


def with_stop(record: RequestRecord, at: datetime) -> RequestRecord:
    """Record that a person has stopped the rollout at this time."""
    at = at.replace(microsecond=0)  # the timestamps with which it is compared have whole seconds
    stop = Stop(scopes=SCOPES, is_for_lost_lease=record.stop.is_lease_lost)
    return replace(record, run_ending=Ending.STOPPED, stopped_at=at, stop=stop)


def with_commanded_stop(record: RequestRecord, snapshot: Snapshot, at: datetime) -> RequestRecord:
    """Record the `stop` command. It also covers the present commit, whose event may be yet to come."""
    return with_generation(with_stop(record, at), snapshot)


def with_stopped_run(record: RequestRecord, run: str, at: datetime) -> RequestRecord:
    """Record that a person has stopped, terminated or deleted the Workflow with the UID `run` at this time."""
    is_active = is_request_of_run(record, run) and record.run_ending is None
    if predates_stop(record, at) and not is_active:
        return record  # this stop is recorded already, and a later run may have ended it
    return with_stop(record, max(at, record.stopped_at or at))  # also before the run has recorded its request


def with_deleted_run(record: RequestRecord, run: str, now: datetime) -> RequestRecord:
    """Record that a pod finds its own Workflow gone. That is a stop, unless the run had ended in another way."""
    if is_request_of_run(record, run) and record.run_ending in (None, Ending.STOPPED):
        return with_stopped_run(record, run, now)
    return record


def with_vanished_run(
    record: RequestRecord, run: str, last_held_at: datetime, waited_until: datetime | None
) -> RequestRecord:
    """Record that Delete or Retry has erased how a run ended. That is a stop, since nothing shows an accident.

    It dates from the run's last hold of the Lease, so that a commit during the run counts as stopped too. If the caller
    is a run that has waited for the mutex, `waited_until` dates the stop, so that this run does not end it.
    """
    return with_stopped_run(record, run, max(last_held_at, waited_until or last_held_at))


def with_corrected_stop_time(record: RequestRecord, now: datetime) -> RequestRecord:
    """Move a stop from the future to now. The clock was set back, which must not refuse every further run."""
    if record.stopped_at and record.stopped_at > now + _MAX_CLOCK_ERROR:
        return replace(record, stopped_at=now)
    return record
