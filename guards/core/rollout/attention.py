"""Track the waits that may need an operator: how long they have lasted, and when to page about them."""

from collections.abc import Collection, Iterable
from datetime import datetime, timedelta

from guards.core.gate.checks import is_failing
from guards.core.gate.findings import manual_repairs
from guards.core.gate.hooks import is_in_hooks
from guards.core.gate.preconditions import is_precondition
from guards.core.gate.records import has_overrun, open_replacements
from guards.core.look import Look
from guards.core.verdict import Wait
from guards.naming import PATIENCE

REMINDER = timedelta(days=1)
JITTER = timedelta(seconds=5)
"""The tolerance for a wait's end time, which varies with the estimate of the API server's clock."""


def may_need_a_person(wait: Wait) -> bool:
    """Return whether the wait might never end without an operator."""
    return is_failing(wait) or is_precondition(wait) or wait.rule in ("approval", "suspended", "cycle")


def held_since(look: Look, waits: Iterable[Wait], *, moving: bool) -> datetime | None:
    """Return the next value of `RunState.held_since`.

    A briefly passing check or a flapping machine does not reset it.
    """
    waits, since = tuple(waits), look.memory.held_since
    if any(_was_approved(look, each) for each in look.memory.waits):
        since = None
    open_ended = any(map(may_need_a_person, waits)) or is_in_hooks(look)  # a hook's pod may never be scheduled
    if open_ended or _has_overrun(look) or restarted(look, waits) or any(manual_repairs(look)):
        return since or look.snapshot.server_time
    return None if moving or _without_checks(waits) else since


def stable_at(look: Look, waits: Collection[Wait], *, moving: bool) -> datetime | None:
    """Return the next value of `RunState.stable_at`, keeping it while an unavailable machine hides the waits."""
    if moving or _without_checks(waits) or any(map(is_failing, waits)):
        return None
    ends = (each.until for each in waits if each.rule == "check" and each.until)
    return look.memory.stable_at or max(ends, default=None)


def restarted(look: Look, waits: Iterable[Wait]) -> list[Wait]:
    """Return the soak times and the `stableFor` periods that should have ended earlier."""
    due = look.memory.stable_at

    def is_late(wait: Wait) -> bool:
        if wait.rule == "soak":
            return _has_overrun(look)
        return wait.rule == "check" and due is not None and wait.until is not None and wait.until > due + JITTER

    return list(filter(is_late, waits))


def _has_overrun(look: Look) -> bool:
    return any(has_overrun(look, record) for record in open_replacements(look))


def _without_checks(waits: Collection[Wait]) -> bool:
    return bool(waits) and not any(each.rule == "check" for each in waits)


def _was_approved(look: Look, wait: Wait) -> bool:
    return wait.rule == "approval" and all(stop in look.memory.workflow.approved for stop in wait.key.split())


def held_for(look: Look) -> timedelta:
    """Return how long the run has had a wait that may need a person."""
    return max(look.snapshot.server_time - (look.memory.held_since or look.snapshot.server_time), timedelta(0))


def overdue(look: Look) -> list[Wait]:
    """Return the waits that need an operator's attention now."""
    waits = look.memory.waits
    if (urgent := [each for each in waits if each.urgent]) or held_for(look) < PATIENCE:
        return urgent
    return [*filter(may_need_a_person, waits), *waits][:1]


def next_reminder(look: Look) -> timedelta:
    """Return the time until the next notification about a long wait is due."""
    if look.memory.held_since is None:
        return timedelta.max
    held = held_for(look)
    return PATIENCE - held if held < PATIENCE else REMINDER - held % REMINDER
