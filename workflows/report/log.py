"""What the steps of a run have said: the lines that their pods left in the Workflow."""

import re
from collections.abc import Iterator
from datetime import UTC, datetime

from guards.kube.fields import created, instant, text
from guards.kube.ports import Object
from guards.kube.timelines import said_by
from guards.kube.workflow import STEPS, nodes_of, oldest_first
from workflows.report.record import Line

STAMPED = re.compile(r"(\d\d)-(\d\d) (\d\d):(\d\d):(\d\d) (.*)")
"""As guards.journal writes them. What has no time stands for lines that are not there."""


def log_of(workflow: Object) -> tuple[Line, ...]:
    """In their order. Raises Malformed."""
    began = created(workflow)
    return tuple(_line(step, row, began) for step, pod in pods(workflow) for row in said_by(pod))


def pods(workflow: Object) -> Iterator[tuple[str, Object]]:
    """(step, node of an attempt), in their order."""
    nodes = [node for node in nodes_of(workflow) if text(node, "type") == "Pod"]
    for step in STEPS:
        yield from ((step, pod) for pod in oldest_first(n for n in nodes if text(n, "templateName") == step))


def lasted(pod: Object) -> tuple[datetime | None, datetime | None]:
    return instant(pod, "startedAt"), instant(pod, "finishedAt")


def _line(step: str, row: str, began: datetime) -> Line:
    found = STAMPED.fullmatch(row)
    if found is None:
        return Line(at=None, step=step, text=row)
    month, day, hour, minute, second = map(int, found.groups()[:5])
    year = began.year + round((began.month - month) / 12)  # a run may last over the turn of the year
    return Line(at=datetime(year, month, day, hour, minute, second, tzinfo=UTC), step=step, text=found[6])
