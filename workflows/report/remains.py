"""What is left of a run: Argo keeps its Workflow for a week, the API server Events for an hour."""

from dataclasses import dataclass
from datetime import datetime

from guards.kube.access import EVENT, WORKFLOW
from guards.kube.capi.events import REPORTER
from guards.kube.errors import Forbidden, Malformed
from guards.kube.fields import created, instant, text
from guards.kube.ports import Object
from workflows.status.run import Run, read_run
from workflows.status.runs import remembered
from workflows.status.situation import Reader, Situation, labels_of


class NothingLeft(Exception):
    """There is no run to report on. The text says what to type."""


@dataclass(frozen=True, slots=True)
class Warned:
    """An Event of type Warning that somebody else has written."""

    at: datetime
    about: str
    """Name of the object."""
    what: str


@dataclass(frozen=True, slots=True)
class Remains:
    workflow: Object
    now: Situation
    """The Cluster as it is today, with its Lease."""
    events: tuple[Warned, ...]
    unread: tuple[str, ...]
    """What could not be read, and why."""


def remains(reader: Reader, name: str = "") -> Remains:
    """Of the run with this name; "" = the latest that has ended. Raises NothingLeft, guards.kube.errors."""
    now = reader.look()
    runs = reader.cluster.list(WORKFLOW, reader.namespace, labels_of(reader.parameters), read_run)
    run = _wanted(runs, name)
    if run is None:
        what = f"no run {name} found" if name else "no finished run found"
        whose = f"for {reader.parameters.cluster_name}; Argo deletes runs after a week"
        raise NothingLeft(f"{what} {whose}. {remembered(now.ledger, name)}Next: capi-rollout runs")
    if run.live:
        raise NothingLeft(f"run {run.name} has not finished. Next: capi-rollout watch")
    events, unread = _events(reader)
    return Remains(reader.cluster.get(WORKFLOW, reader.namespace, run.name), now, events, (*now.unread, *unread))


def _wanted(runs: list[Run], name: str) -> Run | None:
    found = [run for run in runs if (run.name == name if name else not run.live)]
    return max(found, key=lambda run: run.created_at, default=None)


def _events(reader: Reader) -> tuple[tuple[Warned, ...], tuple[str, ...]]:
    """(what others have warned of, why that is not known)."""
    try:
        found = reader.cluster.list(EVENT, reader.parameters.cluster_namespace, "", _warning)
    except (Forbidden, Malformed) as error:
        return (), (f"Events: {error}",)
    return tuple(event for event in found if event is not None), ()


def _warning(event: Object) -> Warned | None:
    """None: it is none, or we have written it ourselves."""
    if text(event, "type") != "Warning" or text(event, "reportingController") == REPORTER:
        return None
    at = instant(event, "eventTime") or instant(event, "deprecatedFirstTimestamp") or created(event)
    return Warned(at, text(event, "regarding", "name"), f"{text(event, 'reason')}: {text(event, 'note')}")
