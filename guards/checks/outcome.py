"""The result of evaluating a check once, and the limits of one evaluation."""

from dataclasses import dataclass
from enum import StrEnum

from guards.kube.api.transport import Limits

TIMEOUT = 10.0
"""Seconds for one evaluation, with all its requests."""
RESPONSE_BYTES = 2 * 1024 * 1024
"""The limit of a query result or a page of objects. Parsing takes about ten times as much memory."""
OBJECT_BYTES = 8 * 1024 * 1024
"""The limit of one object. etcd stores 1.5 MiB by default, and JSON escapes can turn a ConfigMap into 6 MiB."""
LIMITS = Limits(total=TIMEOUT, read=TIMEOUT, body=OBJECT_BYTES, tries=1, page=50, page_bytes=RESPONSE_BYTES)
SEEN_LIMIT = 400
"""Characters of a message."""
SHOWN = 3
"""Failing objects or series that a message names."""


class State(StrEnum):
    PASSING = "passing"
    FAILING = "failing"
    """The source answered, and the answer is not healthy or cannot be used."""
    UNKNOWN = "unknown"
    """The source could not be asked. This never passes, but another network or identity may get an answer."""


@dataclass(frozen=True, slots=True)
class Outcome:
    state: State
    seen: str
    """The value seen, or the error."""


class Unusable(Exception):
    """A check's credential is missing or refused. The message quotes nothing of its content."""


def counted(failing: list[str], total: int, noun: str) -> Outcome:
    """Summarize failures, such as `2 of 40 Volume objects: a (...), b (...)`."""
    shown = ", ".join(failing[:SHOWN]) + (", ..." if len(failing) > SHOWN else "")
    return Outcome(State.FAILING, shown if total == 1 else f"{len(failing)} of {total} {noun}: {shown}")
