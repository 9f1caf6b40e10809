"""Collect the history of a run from the events and log lines that each attempt of each step stored in the Workflow."""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import NamedTuple

from guards.core.history import Ended, Event, EventsDropped, MachineChanged
from guards.kube.argo.nodes import (
    get_input,
    get_output,
    iter_step_pods,
    list_argo_nodes,
    list_executions,
    read_end_event,
    read_node_events,
    sort_by_start_time,
)
from guards.kube.argo.synchronization import find_queue_periods
from guards.kube.fields import creation_time, describe_object, get_str, get_time
from guards.kube.migrations.log import events_from_log
from guards.kube.migrations.newer import refuse_newer_contract
from guards.kube.ports import Object

_NO_EVENTS_NOTE = "an attempt left no readable events: its pod was killed"

_TIMESTAMPED_LINE = re.compile(r"(\d\d)-(\d\d) (\d\d):(\d\d):(\d\d) (.*)")  # `MM-DD HH:MM:SS TEXT`, in UTC
_TIMELINE_OUTPUT = "timeline"
NO_TIMELINE_NOTE = (
    "(no timeline: Argo collects no outputs of a pod that was killed; its log has them, while the pod is there)"
)


@dataclass(frozen=True, slots=True)
class History:
    """The events of a run, in the order of its steps and their attempts."""

    events: tuple[Event, ...]
    missing_part_messages: tuple[str, ...]  # which parts of the history are lost, and why


def read_history(workflow: Object) -> History:
    """Return the events of a finished Workflow, with notes on any that are missing. Raises Malformed."""
    contracts = (get_input(node, "contract") for node in list_argo_nodes(workflow))
    refuse_newer_contract(describe_object(workflow), contracts)
    if not _end_events(workflow):
        return _read_history_from_log(workflow)

    events: list[Event] = []
    missing = []
    for step, pod in iter_step_pods(workflow):
        pod_events = read_node_events(pod)
        if not pod_events:
            started_at = get_time(pod, "startedAt") or creation_time(workflow)
            # Mark the gap in the history. How many events were lost is unknown.
            events.append(EventsDropped(started_at, of=MachineChanged.type, count=0))
            missing.append(f"{step}: {_NO_EVENTS_NOTE}")
        for event in pod_events:
            events.append(event)
            if isinstance(event, EventsDropped):
                missing.append(f"{step}: {event.count} {event.of} events were dropped")
    return History(tuple(events), missing_part_messages=tuple(dict.fromkeys(missing)))


def _read_history_from_log(workflow: Object) -> History:
    events, _ = _parse_log(workflow)
    # A line without a time is a note that log lines are missing.
    missing = [f"{line.step_name}: {line.text}" for line in read_log_lines(workflow) if line.logged_at is None]
    return History(tuple(events), tuple(missing))


def count_replaced_machines(workflow: Object) -> int | None:
    """Return how many machines a finished run replaced, or None if that was not recorded.

    Each step and the exit handler record the running total. Any of those may be lost, so the highest one is used.
    Without events, the total can be too low, so the replacements are also counted from the steps' stored logs.
    """
    totals = []
    for node in list_argo_nodes(workflow):
        total = get_output(node, "replaced")
        if total.isdecimal():
            totals.append(int(total))

    if end_events := _end_events(workflow):
        totals += [end.replaced for end in end_events if end.replaced is not None]
    else:
        events, replaced_count = _parse_log(workflow)
        if any(isinstance(event, MachineChanged) for event in events):
            totals.append(replaced_count)
    return max(totals, default=None)


def count_updated_machines(workflow: Object) -> int:
    """Return how many machines a finished run saw updated in place."""
    return max((end.updated or 0 for end in _end_events(workflow)), default=0)


def _end_events(workflow: Object) -> list[Ended]:
    """Return each pod's `end` event."""
    end_events = []
    for _, pod in iter_step_pods(workflow):
        end = read_end_event(pod)
        if end is not None:
            end_events.append(end)
    return end_events


def _parse_log(workflow: Object) -> tuple[list[Event], int]:
    """Reconstruct the events and the number of replaced machines from the stored log."""
    lines = [(line.logged_at, line.text) for line in read_log_lines(workflow)]
    return events_from_log(lines, creation_time(workflow))


class LogLine(NamedTuple):
    """One line of a step's stored log."""

    logged_at: datetime | None  # None for a note that lines are missing
    step_name: str
    text: str


def format_attempt_logs(workflow: Object, uid: str) -> Iterator[str]:
    """Yield a heading and the log lines of each attempt, oldest first. Nothing if the Workflow's UID is not `uid`."""
    if get_str(workflow, "metadata", "uid") != uid:
        return

    for step, nodes in list_executions(workflow):
        pods = sort_by_start_time(node for node in nodes if get_str(node, "type") == "Pod")
        for number, node in enumerate(pods, 1):
            yield _format_heading(f"{step}, attempt {number} of {len(pods)}", node)
            yield from _stored_lines(node)
        if not pods:
            yield _format_heading(step, nodes[0])

    for period in find_queue_periods(workflow):
        yield f"--- queue, {period.started_at:%Y-%m-%dT%H:%M:%SZ}, {period}"


def _format_heading(title: str, node: Object) -> str:
    parts = (title, get_str(node, "startedAt"), get_str(node, "phase"), get_str(node, "message"))
    return "--- " + ", ".join(filter(None, parts))


def _stored_lines(node: Object) -> list[str]:
    """Return the log lines that one pod stored in its Argo node, or a note that explains why they are missing."""
    return get_output(node, _TIMELINE_OUTPUT).splitlines() or [NO_TIMELINE_NOTE]


def read_log_lines(workflow: Object) -> Iterator[LogLine]:
    """Yield the log lines of all steps, oldest first. Raises Malformed."""
    created_at = creation_time(workflow)
    for step, pod in iter_step_pods(workflow):
        for stored_line in _stored_lines(pod):
            logged_at, text = _split_timestamp(stored_line, created_at)
            yield LogLine(logged_at, step, text)


def _split_timestamp(stored_line: str, created_at: datetime) -> tuple[datetime | None, str]:
    """Split a stored line into its time and its text. The time is None if the line has no valid timestamp."""
    match = _TIMESTAMPED_LINE.fullmatch(stored_line)
    if match is None:
        return None, stored_line

    *time_fields, text = match.groups()
    month, day, hour, minute, second = map(int, time_fields)
    # Use the year closest to the Workflow's creation: for a run from December, January is in the next year.
    year = created_at.year + round((created_at.month - month) / 12)
    try:
        return datetime(year, month, day, hour, minute, second, tzinfo=UTC), text
    except ValueError:
        return None, stored_line
