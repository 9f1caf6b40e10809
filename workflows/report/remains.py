"""Retrieval of a finished run's data.

Argo keeps its Workflow for a week, and the API server keeps Events for an hour.
"""

from dataclasses import dataclass
from datetime import datetime

from guards.kube.access import EVENT, WORKFLOW
from guards.kube.capi.events import REPORTER
from guards.kube.errors import Forbidden, Malformed
from guards.kube.fields import creation_time, get_str, get_time
from guards.kube.ports import Object
from workflows.live.polling import SituationReader
from workflows.live.run import Run, parse_run
from workflows.live.run_selection import run_label_selector, select_latest_run
from workflows.live.situation import Situation
from workflows.status.runs import describe_stored_outcome


class NoFinishedRun(Exception):
    """There is no finished run to report on. The message names the next command to run."""


@dataclass(frozen=True, slots=True)
class WarningEvent:
    """A Kubernetes Event of type Warning that was reported by a controller, not by this tool."""

    occurred_at: datetime
    object_name: str
    """Name of the object that the Event is about."""
    message: str


@dataclass(frozen=True, slots=True)
class FinishedRunData:
    """What the management cluster still holds about a finished run."""

    workflow: Object
    situation: Situation
    """The Cluster's current state, including its Lease."""
    warning_events: tuple[WarningEvent, ...]
    read_errors: tuple[str, ...]
    """The data that could not be read, each with the reason."""


def fetch_finished_run(reader: SituationReader, name: str = "") -> FinishedRunData:
    """Fetch the data of the named run, or of the latest finished one if `name` is empty.

    Raises `NoFinishedRun` or the errors of guards.kube.errors.
    """
    situation = reader.poll()
    runs = reader.cluster.list(WORKFLOW, reader.run_namespace, run_label_selector(reader.parameters), parse_run)
    run = _select_run(runs, name)

    if run is None:
        problem = f"no run {name} found" if name else "no finished run found"
        stored_result = describe_stored_outcome(situation.lease_state, name, situation.request_record)
        raise NoFinishedRun(
            f"{problem} for {reader.parameters.cluster_name}; Argo deletes runs after a week. "
            f"{stored_result}Next: capi-rollout runs"
        )
    if run.is_active:
        raise NoFinishedRun(f"run {run.name} has not finished. Next: capi-rollout watch")

    read_errors = list(situation.read_errors)
    try:
        events = _read_warnings(reader)
    except (Forbidden, Malformed) as error:
        events = ()
        read_errors.append(f"Events: {error}")

    workflow = reader.cluster.get(WORKFLOW, reader.run_namespace, run.name)
    return FinishedRunData(
        workflow=workflow, situation=situation, warning_events=events, read_errors=tuple(read_errors)
    )


def _select_run(runs: list[Run], name: str) -> Run | None:
    if name:
        return select_latest_run([run for run in runs if run.name == name])
    return select_latest_run([run for run in runs if not run.is_active])


def _read_warnings(reader: SituationReader) -> tuple[WarningEvent, ...]:
    """Return the namespace's Warning Events, except this tool's own."""
    warnings = reader.cluster.list(EVENT, reader.parameters.cluster_namespace, "", _parse_warning)
    return tuple(event for event in warnings if event is not None)


def _parse_warning(event: Object) -> WarningEvent | None:
    """Parse an Event. Return None unless it is a Warning from another controller."""
    if get_str(event, "type") != "Warning" or get_str(event, "reportingController") == REPORTER:
        return None

    # An Event that was written through the older core API may have no `eventTime`.
    at = get_time(event, "eventTime") or get_time(event, "deprecatedFirstTimestamp") or creation_time(event)
    object_name = get_str(event, "regarding", "name")
    message = f"{get_str(event, 'reason')}: {get_str(event, 'note')}"
    return WarningEvent(at, object_name, message)
