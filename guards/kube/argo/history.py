"""Collect the history of a finished run from the events that each attempt of each step stored in the Argo Workflow."""

from dataclasses import dataclass

from guards.core.history import Dropped, Ended, Event, MachineChanged
from guards.kube import legacy
from guards.kube.argo.event_output import end_of, events_of, output
from guards.kube.argo.nodes import nodes_of, pods_of
from guards.kube.argo.timelines import log_of
from guards.kube.fields import created, instant
from guards.kube.ports import Object

NO_EVENTS = "an attempt left no readable events: its pod was killed, or it ran an earlier release"


@dataclass(frozen=True, slots=True)
class History:
    events: tuple[Event, ...]
    missing: tuple[str, ...]
    """Descriptions of the parts of the history that are lost, and why."""


def history(workflow: Object) -> History:
    """Return the events of a finished Workflow, with notes on any that are missing.

    Raise Malformed if it cannot be parsed.
    """
    if not _ends(workflow):
        gaps = (f"{step}: {text}" for at, step, text in log_of(workflow) if at is None)
        return History(tuple(_from_timeline(workflow)[0]), tuple(gaps))
    events: list[Event] = []
    missing = []
    for step, pod in pods_of(workflow):
        own = events_of(pod)
        events += own or [Dropped(instant(pod, "startedAt") or created(workflow), MachineChanged.type, 0)]
        dropped = (f"{each.count} {each.of} events were dropped" for each in own if isinstance(each, Dropped))
        missing += [f"{step}: {text}" for text in (dropped if own else (NO_EVENTS,))]
    return History(tuple(events), tuple(dict.fromkeys(missing)))


def replaced(workflow: Object) -> int | None:
    """Return how many machines a finished run replaced, or None if that was not recorded.

    Each step and the exit handler record the running total. Any of those values may be lost, so the highest one is
    used.

    Older releases of this tool recorded too low a total. For their runs, the replacements are also counted from the
    steps' stored logs (the `timeline` output).
    """
    readings = [int(value) for node in nodes_of(workflow) if (value := output(node, "replaced")).isdecimal()]
    if ends := _ends(workflow):
        readings += [end.replaced for end in ends if end.replaced is not None]
    else:
        events, count = _from_timeline(workflow)
        readings += [count] if any(isinstance(event, MachineChanged) for event in events) else []
    return max(readings, default=None)


def updated(workflow: Object) -> int:
    """Return how many machines a finished run saw updated in place."""
    return max((end.updated or 0 for end in _ends(workflow)), default=0)


def _ends(workflow: Object) -> list[Ended]:
    """Return the `end` event, with exit code and status message, that each pod of the Workflow recorded.

    Empty if the image or the WorkflowTemplate is from an earlier release.
    """
    return [end for _, pod in pods_of(workflow) if (end := end_of(pod))]


def _from_timeline(workflow: Object) -> tuple[list[Event], int]:
    return legacy.events([(at, text) for at, _, text in log_of(workflow)], created(workflow))
