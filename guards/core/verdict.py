"""What a look leads to."""

import re
from dataclasses import dataclass
from datetime import datetime, timedelta
from enum import StrEnum

from guards.exits import Exit


class Decision(StrEnum):
    """What preflight says; the WorkflowTemplate goes on only on ROLL."""

    ROLL = "roll"
    SUPERSEDED = "superseded"
    BOOTSTRAPPING = "bootstrapping"
    CONVERGED = "converged"
    SCALING = "scaling"
    UNHEALTHY = "unhealthy"
    REFUSED = "refused"


RULE = re.compile(r" \[([\w-]+)\]$")
"""How the text of a Finding ends."""


@dataclass(frozen=True, slots=True)
class Finding:
    """One thing a check wants said. `rule` names the check ("G2", "max-surge")."""

    rule: str
    text: str
    subject: str = ""
    """The object it is about, as `Kind name`; "" where the text names it."""
    field: tuple[str, ...] = ()
    """The one that is wrong, from a pool's strategy down; empty where it is about no such field."""

    def __str__(self) -> str:
        return f"{self.subject}: {self.text} [{self.rule}]" if self.subject else f"{self.text} [{self.rule}]"


@dataclass(frozen=True, slots=True)
class Verdict:
    """The judgement of one look. `exit` None = wait and look again within `look_within`."""

    exit: Exit | None
    sentence: str
    """Object, seen, expected, next command: the text for the run list. One line."""
    findings: tuple[Finding, ...] = ()
    """Everything else worth saying at this look."""
    look_within: timedelta = timedelta(seconds=30)
    counts: tuple[str, ...] = ()
    """What was counted, a line for each budget."""
    relist: bool = False
    """The next look lists every kind, whatever the watches say."""


@dataclass(frozen=True, slots=True)
class Result:
    """How a step ended."""

    exit: Exit
    sentence: str
    decision: Decision | None = None
    """Only preflight decides; of a whole run: why there was nothing to do, None when a step has watched."""
    seen_at: datetime | None = None
    """The look that it judges; None where no look was judged."""
