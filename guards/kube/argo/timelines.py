"""Read the log lines that a Workflow's steps stored as Argo output parameters. Each retry of a step has its own log."""

import re
from collections.abc import Iterator
from contextlib import suppress
from datetime import UTC, datetime
from typing import NamedTuple

from guards.kube.argo.event_output import get_output
from guards.kube.argo.nodes import iter_step_pods, list_executions, sort_by_start_time
from guards.kube.argo.queue import find_queue_periods
from guards.kube.fields import creation_time, get_str
from guards.kube.ports import Object

_TIMESTAMPED_LINE = re.compile(r"(\d\d)-(\d\d) (\d\d):(\d\d):(\d\d) (.*)")
"""A stored log line: `MM-DD HH:MM:SS TEXT`, in UTC and without the year."""
TIMELINE_OUTPUT = "timeline"
NO_TIMELINE_NOTE = (
    "(no timeline: Argo collects no outputs of a pod that was killed; its log has them, while the pod is there)"
)


class LogLine(NamedTuple):
    """One line of a step's stored log."""

    logged_at: datetime | None
    """The time of the line, or None if it is a note that lines are missing."""
    step_name: str
    text: str


def format_attempt_logs(workflow: Object, uid: str) -> Iterator[str]:
    """Yield a heading and the log lines for each attempt of each step, oldest first.

    Yield nothing if the Workflow's UID is not `uid`.
    """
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
    return get_output(node, TIMELINE_OUTPUT).splitlines() or [NO_TIMELINE_NOTE]


def read_log_lines(workflow: Object) -> Iterator[LogLine]:
    """Yield the log lines of all steps, oldest first. Raises Malformed."""
    created_at = creation_time(workflow)
    for step, pod in iter_step_pods(workflow):
        for stored_line in _stored_lines(pod):
            logged_at, text = _split_timestamp(stored_line, created_at)
            yield LogLine(logged_at, step, text)


def _split_timestamp(stored_line: str, created_at: datetime) -> tuple[datetime | None, str]:
    """Split a stored line into its time and its text. The time is None if the line has no valid timestamp."""
    if match := _TIMESTAMPED_LINE.fullmatch(stored_line):
        *time_fields, text = match.groups()
        month, day, hour, minute, second = map(int, time_fields)
        # Use the year closest to the Workflow's creation: for a run from December, January is in the next year.
        year = created_at.year + round((created_at.month - month) / 12)
        with suppress(ValueError):
            return datetime(year, month, day, hour, minute, second, tzinfo=UTC), text
    return None, stored_line
