"""Waits that may never end without a person: since when there has been one, and when that is worth a page."""

from collections.abc import Iterable
from datetime import datetime, timedelta

from guards.core.gate.checks import is_failing
from guards.core.gate.findings import manual_repairs
from guards.core.gate.records import has_overrun, open_replacements
from guards.core.look import Look
from guards.core.verdict import Wait
from guards.naming import PATIENCE

REMINDER = timedelta(days=1)


def may_need_a_person(wait: Wait) -> bool:
    """Return whether nothing guarantees that the wait ends by itself."""
    return is_failing(wait) or wait.rule in ("approval", "suspended", "cycle")


def held_since(look: Look, waits: Iterable[Wait], *, moving: bool) -> datetime | None:
    """Continue `Memory.held_since`. A check that passes too briefly, or a flapping machine, does not restart it."""
    waits, since = tuple(waits), look.memory.held_since
    restarting = any(has_overrun(look, record) for record in open_replacements(look))
    if any(map(may_need_a_person, waits)) or restarting or any(manual_repairs(look)):
        return since or look.snapshot.server_time
    only_timed = bool(waits) and not any(each.rule == "check" for each in waits)
    return None if moving or only_timed else since


def held_for(look: Look) -> timedelta:
    """Return how long the run has had a wait that may need a person."""
    return max(look.snapshot.server_time - (look.memory.held_since or look.snapshot.server_time), timedelta(0))


def overdue(look: Look) -> list[Wait]:
    """Return the waits that a person must look at now."""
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
