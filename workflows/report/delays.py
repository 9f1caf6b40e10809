"""Find the waits that cost a run time: the periods in which no machine was being replaced.

A hold during a replacement costs nothing, because the next machine could not have gone anyway.
"""

from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime, timedelta
from itertools import pairwise

from guards.core.history import Event, PermitChanged, ReplacementChanged, Reported, State
from guards.core.verdict import Finding
from guards.shared.rules import GATE, PRECONDITIONS
from guards.shared.text import clauses
from workflows.report.record import Delay, Slot

NOTICEABLE = timedelta(minutes=1)
"""A shorter wait is the ordinary overhead of polls and pods."""
AT_THE_END = timedelta(minutes=2)
"""The same for the wait that ends a run. It includes the final stability period, whatever hold began it."""
PROGRESS = ("next", "permit")
"""The rules that announce that nothing holds the next machine any more."""
IN_TURN = ("order", "quorum", "budget", "replacement", "scope", "hook")
"""The rules by which a machine waits for its turn. They accompany every other wait, so they explain the least."""
UNUSED = ("back-off", "unused-permit")
HOLDS = {*GATE, *PRECONDITIONS, "window", "paused", "hold", "in-place", "required-condition", "G4"}
UNEXPLAINED = Finding("", "the run recorded no reason")

Period = tuple[datetime, datetime]


def delays(
    events: Sequence[Event], slots: Iterable[Slot], run: Period, *, queued: Sequence[Delay], hooks: Sequence[Delay]
) -> tuple[Delay, ...]:
    """Return the waits that exceed the ordinary overhead, oldest first.

    `queued` and `hooks` are the periods in which the run waited for the fleet's semaphore, and in which hooks ran.
    """
    found, reasons = list(queued), _reasons(events)
    for since, until in _gaps([*_replacing(slots), *((each.since, each.until) for each in queued)], *run):
        found += _attributed(since, until, reasons, hooks)
    costly = [each for each in found if each.time >= (AT_THE_END if each.until == run[1] else NOTICEABLE)]
    return tuple(sorted(costly, key=lambda each: each.since))


def _replacing(slots: Iterable[Slot]) -> Iterator[Period]:
    for slot in slots:
        # A machine that is updated in place comes back. One that stays down must not hide the waits that it causes.
        came_back = slot.is_ready and slot.was == slot.now
        for span in slot.away:
            if came_back or span.state is not State.DOWN:
                yield span.since, span.until


def _gaps(periods: Iterable[Period], began: datetime, ended: datetime) -> Iterator[Period]:
    free = began
    for since, until in sorted([*periods, (ended, ended)]):
        if since > free:
            yield free, since
        free = max(free, until)


def _reasons(events: Iterable[Event]) -> list[tuple[datetime, Finding]]:
    """Return what held the rollout from each time on. Of several holds, it is the one that began last.

    A run logs when a hold begins, but not when it ends. So a hold lasts until a machine may go, and a soak time until
    its replacement closes.
    """
    found = []
    holds: list[Reported] = []
    otherwise = UNEXPLAINED
    for event in events:
        if isinstance(event, ReplacementChanged):
            holds = [each for each in holds if not event.open and each.rule != "soak"]
        elif not isinstance(event, Reported | PermitChanged):
            continue
        elif event.finding.rule in PROGRESS:
            holds, otherwise = [each for each in holds if each.at == event.at], event.finding
        elif event.finding.rule in IN_TURN:
            # The workers wait for the control plane all the time, which says nothing once that has a reason of its own.
            if event.finding.rule != "order" or otherwise is UNEXPLAINED:
                otherwise = event.finding
        elif isinstance(event, Reported) and event.rule in HOLDS:
            holds.append(event)
        found.append((event.at, holds[-1].finding if holds else otherwise))
    return found


def _attributed(
    since: datetime, until: datetime, reasons: Sequence[tuple[datetime, Finding]], hooks: Sequence[Delay]
) -> list[Delay]:
    """Split a period without a replacement into one Delay for each consecutive rule."""
    changes = {at for at, _ in reasons} | {at for hook in hooks for at in (hook.since, hook.until)}
    found: list[Delay] = []
    for start, end in pairwise([since, *sorted(at for at in changes if since < at < until), until]):
        reason = next((reason for at, reason in reversed(reasons) if at <= start), UNEXPLAINED)
        rule, what = str(reason.rule), _gist(reason)
        if running := next((hook for hook in hooks if hook.since <= start < hook.until), None):
            rule, what = running.rule, running.what
        if found and found[-1].rule in PROGRESS and rule in UNUSED:
            start = found.pop().since  # a run reports an unused permit only after a while
        elif found and found[-1].rule == rule and not (running and running.since == start):
            start, what = found[-1].since, found.pop().what
        found.append(Delay(since=start, until=end, rule=rule, what=what))
    return found


def _gist(reason: Finding) -> str:
    """Return a finding's first clause. The advice that follows it is out of date."""
    return ": ".join(filter(None, (reason.subject, *clauses(reason.text)[:1])))
