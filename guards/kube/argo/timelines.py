"""Read the log lines that a Workflow's steps stored as Argo output parameters. Each retry of a step has its own log."""

import re
from collections.abc import Iterator
from contextlib import suppress
from datetime import UTC, datetime

from guards.kube.argo.event_output import output
from guards.kube.argo.nodes import executions, oldest_first, pods_of
from guards.kube.argo.queue import stays
from guards.kube.fields import created, text
from guards.kube.ports import Object

_STAMPED = re.compile(r"(\d\d)-(\d\d) (\d\d):(\d\d):(\d\d) (.*)")
OUTPUT = "timeline"
NOTHING = "(no timeline: Argo collects no outputs of a pod that was killed; its log has them, while the pod is there)"


def lines(workflow: Object, uid: str) -> Iterator[str]:
    """Yield a heading and the log lines for each attempt of each step, oldest first.

    Yield nothing if the Workflow's UID is not `uid`.
    """
    for step, attempts in executions(workflow) if text(workflow, "metadata", "uid") == uid else ():
        pods = oldest_first(node for node in attempts if text(node, "type") == "Pod")
        for number, node in enumerate(pods, 1):
            yield _heading(f"{step}, attempt {number} of {len(pods)}", node)
            yield from said_by(node)
        if not pods:
            yield _heading(step, attempts[0])
    for each in stays(workflow) if text(workflow, "metadata", "uid") == uid else ():
        yield f"--- queue, {each.since:%Y-%m-%dT%H:%M:%SZ}, {each}"


def _heading(what: str, node: Object) -> str:
    parts = (what, text(node, "startedAt"), text(node, "phase"), text(node, "message"))
    return "--- " + ", ".join(filter(None, parts))


def said_by(node: Object) -> list[str]:
    """Return the log lines that one pod of a step stored in its Argo node, or a note that explains why they are
    missing.
    """
    return output(node, OUTPUT).splitlines() or [NOTHING]


def log_of(workflow: Object) -> Iterator[tuple[datetime | None, str, str]]:
    """Yield the time, step and text of each log line. A line without a time marks missing lines. Raises Malformed."""
    began = created(workflow)
    for step, pod in pods_of(workflow):
        for row in said_by(pod):
            at, line = _stamped(row, began)
            yield at, step, line


def _stamped(row: str, began: datetime) -> tuple[datetime | None, str]:
    if found := _STAMPED.fullmatch(row):
        month, day, hour, minute, second = map(int, found.groups()[:5])
        year = began.year + round((began.month - month) / 12)  # a run may last over the turn of the year
        with suppress(ValueError):
            return datetime(year, month, day, hour, minute, second, tzinfo=UTC), found[6]
    return None, row
