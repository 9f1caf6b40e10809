"""Retrieval of a finished run's data.

Argo keeps its Workflow for a week, and the API server keeps Events for an hour.
"""

from dataclasses import dataclass
from datetime import datetime

from guards.kube.access import EVENT, WORKFLOW
from guards.kube.capi.events import REPORTER
from guards.kube.errors import Forbidden, Malformed
from guards.kube.fields import created, instant, text
from guards.kube.ports import Object
from workflows.live.run import Run, read_run
from workflows.live.situation import Reader, Situation, labels_of, latest
from workflows.status.runs import remembered


class NothingLeft(Exception):
    """There is no finished run to report on. The message names the next command to run."""


@dataclass(frozen=True, slots=True)
class Warned:
    """A Kubernetes Event of type Warning that was reported by a controller, not by this tool."""

    at: datetime
    about: str
    """Name of the object that the Event is about."""
    what: str


@dataclass(frozen=True, slots=True)
class Remains:
    workflow: Object
    now: Situation
    """The Cluster's current state, including its Lease."""
    events: tuple[Warned, ...]
    unread: tuple[str, ...]
    """The data that could not be read, each with the reason."""


def remains(reader: Reader, name: str = "") -> Remains:
    """Fetch the data of the named run, or of the latest finished one if `name` is empty.

    Raises NothingLeft or the errors of guards.kube.errors.
    """
    now = reader.poll()
    runs = reader.cluster.list(WORKFLOW, reader.namespace, labels_of(reader.parameters), read_run)
    run = _wanted(runs, name)
    if run is None:
        what = f"no run {name} found" if name else "no finished run found"
        whose = f"for {reader.parameters.cluster_name}; Argo deletes runs after a week"
        raise NothingLeft(f"{what} {whose}. {remembered(now.lease_state, name, now.record)}Next: capi-rollout runs")
    if run.live:
        raise NothingLeft(f"run {run.name} has not finished. Next: capi-rollout watch")
    events, unread = _events(reader)
    return Remains(reader.cluster.get(WORKFLOW, reader.namespace, run.name), now, events, (*now.unread, *unread))


def _wanted(runs: list[Run], name: str) -> Run | None:
    found = [run for run in runs if (run.name == name if name else not run.live)]
    return latest(found)


def _events(reader: Reader) -> tuple[tuple[Warned, ...], tuple[str, ...]]:
    """Return the namespace's Warning Events, except this tool's own, and an error message if they could not be read."""
    try:
        found = reader.cluster.list(EVENT, reader.parameters.cluster_namespace, "", _warning)
    except (Forbidden, Malformed) as error:
        return (), (f"Events: {error}",)
    return tuple(event for event in found if event is not None), ()


def _warning(event: Object) -> Warned | None:
    """Parse an Event. Return None unless it is a Warning from another controller."""
    if text(event, "type") != "Warning" or text(event, "reportingController") == REPORTER:
        return None
    at = instant(event, "eventTime") or instant(event, "deprecatedFirstTimestamp") or created(event)
    return Warned(at, text(event, "regarding", "name"), f"{text(event, 'reason')}: {text(event, 'note')}")
