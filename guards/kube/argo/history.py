"""Collect the history of a finished run from the events that each attempt of each step stored in the Argo Workflow."""

from dataclasses import dataclass

from guards.core.history import Ended, Event, EventsDropped, MachineChanged
from guards.kube.argo.event_output import get_output, read_end_event, read_node_events
from guards.kube.argo.nodes import iter_step_pods, list_argo_nodes
from guards.kube.argo.timelines import read_log_lines
from guards.kube.fields import creation_time, get_time
from guards.kube.legacy_log import events_from_log
from guards.kube.ports import Object

NO_EVENTS_NOTE = "an attempt left no readable events: its pod was killed, or it ran an earlier release"


@dataclass(frozen=True, slots=True)
class History:
    """The events of a run, in the order of its steps and their attempts."""

    events: tuple[Event, ...]
    missing_part_messages: tuple[str, ...]
    """Descriptions of the parts of the history that are lost, and why."""


def read_history(workflow: Object) -> History:
    """Return the events of a finished Workflow, with notes on any that are missing.

    Raise Malformed if it cannot be parsed.
    """
    if not _end_events(workflow):  # an earlier release stored only its log
        return _read_legacy_history(workflow)

    events: list[Event] = []
    missing = []
    for step, pod in iter_step_pods(workflow):
        pod_events = read_node_events(pod)
        if not pod_events:
            started_at = get_time(pod, "startedAt") or creation_time(workflow)
            # Mark the gap in the history. How many events were lost is unknown.
            events.append(EventsDropped(started_at, of=MachineChanged.type, count=0))
            missing.append(f"{step}: {NO_EVENTS_NOTE}")
        for event in pod_events:
            events.append(event)
            if isinstance(event, EventsDropped):
                missing.append(f"{step}: {event.count} {event.of} events were dropped")
    distinct_notes = tuple(dict.fromkeys(missing))
    return History(tuple(events), missing_part_messages=distinct_notes)


def _read_legacy_history(workflow: Object) -> History:
    events, _ = _parse_legacy_log(workflow)
    # A line without a time is a note that log lines are missing.
    missing = [f"{line.step_name}: {line.text}" for line in read_log_lines(workflow) if line.logged_at is None]
    return History(tuple(events), tuple(missing))


def count_replaced_machines(workflow: Object) -> int | None:
    """Return how many machines a finished run replaced, or None if that was not recorded.

    Each step and the exit handler record the running total. Any of those values may be lost, so the highest one is
    used.

    Older releases of this tool recorded too low a total. For their runs, the replacements are also counted from the
    steps' stored logs (the `timeline` output).
    """
    outputs = (get_output(node, "replaced") for node in list_argo_nodes(workflow))
    totals = [int(value) for value in outputs if value.isdecimal()]
    if end_events := _end_events(workflow):
        totals += [end.replaced for end in end_events if end.replaced is not None]
    else:
        events, replaced_count = _parse_legacy_log(workflow)
        if any(isinstance(event, MachineChanged) for event in events):
            totals.append(replaced_count)
    return max(totals, default=None)


def count_updated_machines(workflow: Object) -> int:
    """Return how many machines a finished run saw updated in place."""
    return max((end.updated or 0 for end in _end_events(workflow)), default=0)


def _end_events(workflow: Object) -> list[Ended]:
    """Return the `end` event, with exit code and status message, that each pod of the Workflow recorded.

    Empty if the image or the WorkflowTemplate is from an earlier release.
    """
    end_events = (read_end_event(pod) for _, pod in iter_step_pods(workflow))
    return [end for end in end_events if end is not None]


def _parse_legacy_log(workflow: Object) -> tuple[list[Event], int]:
    """Reconstruct the events and the number of replaced machines from the log that an earlier release stored."""
    lines = [(line.logged_at, line.text) for line in read_log_lines(workflow)]
    return events_from_log(lines, creation_time(workflow))
