"""Find a run's delays: the periods in which no machine was being replaced.

A *hold* is a rule that keeps the next machine from being removed. During a replacement it costs no time, because the
next machine could not have been removed anyway.

So the replacements and the time in the queue are subtracted from the run's duration. Each remaining period is split by
the hook that was running or the rule that the run had last reported, and the short parts are dropped.

For example, one replacement ends at 10:20 and the next begins at 10:50. A hook ran until 10:25, and the run then
reported `soak`. That gives two delays: 5 minutes for the hook, and 25 for the soak time.

The replacements are read from the report's *slots*. A slot is the history of one replica: a machine and its successors.
"""

from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime, timedelta
from itertools import pairwise
from typing import NamedTuple

from guards.core.history import Event, FindingReported, MachineState, PermitChanged, ReplacementChanged
from guards.core.verdict import Finding
from guards.shared.messages.rules import GATE_RULES, PRECONDITION_RULES
from guards.shared.messages.text import split_clauses
from workflows.report.record import Delay, Slot

_MIN_DELAY = timedelta(minutes=1)  # a shorter delay is the ordinary overhead of polls and pods
_MIN_FINAL_DELAY = timedelta(minutes=2)  # higher, because a run's last delay includes the final stability period
_PROGRESS_RULES = ("next", "permit")  # they announce that nothing holds the next machine any more
_TURN_RULES = ("order", "quorum", "budget", "replacement", "scope", "hook")
"""The rules by which a machine waits for its turn. They accompany every other delay, so they explain the least."""
_UNUSED_PERMIT_RULES = ("back-off", "unused-permit")  # they report a permit which Cluster API has not used yet
_HOLD_RULES = {*GATE_RULES, *PRECONDITION_RULES, "window", "paused", "hold", "in-place", "required-condition", "G4"}
"""The rules that name a specific cause for a delay. G4 reports an unreliable view of the cluster."""
_UNEXPLAINED = Finding("", "the run recorded no reason")

Period = tuple[datetime, datetime]  # a start and an end


class _Reason(NamedTuple):
    """What held the rollout from a point in time until the next reason."""

    since: datetime
    finding: Finding


def find_delays(
    events: Sequence[Event], slots: Iterable[Slot], run: Period, *, queued: Sequence[Delay], hooks: Sequence[Delay]
) -> tuple[Delay, ...]:
    """Return the delays that exceed the ordinary overhead, oldest first.

    `queued` and `hooks` are the periods in which the run waited for the fleet's semaphore, and in which hooks ran.
    """
    began, ended = run
    reasons = _reason_timeline(events)
    accounted_periods = list(_replacement_periods(slots))
    accounted_periods += [(delay.since, delay.until) for delay in queued]

    delays = list(queued)
    for since, until in _uncovered_periods(accounted_periods, began, ended):
        delays += _split_by_rule(since, until, reasons, hooks)

    long_delays = []
    for delay in delays:
        threshold = _MIN_FINAL_DELAY if delay.until == ended else _MIN_DELAY
        if delay.duration >= threshold:
            long_delays.append(delay)
    return tuple(sorted(long_delays, key=lambda delay: delay.since))


def _replacement_periods(slots: Iterable[Slot]) -> Iterator[Period]:
    """Yield the periods in which a machine was being replaced or updated in place."""
    for slot in slots:
        # A machine that was DOWN and came back may have been updated in place, so its downtime counts as progress.
        # If it stayed down, its downtime does not count, or the delays that it caused would vanish from the report.
        came_back = slot.is_ready and slot.original_machine == slot.latest_machine
        for span in slot.unavailable_spans:
            if came_back or span.state is not MachineState.DOWN:
                yield span.since, span.until


def _uncovered_periods(periods: Iterable[Period], began: datetime, ended: datetime) -> Iterator[Period]:
    """Yield the gaps between `began` and `ended` that none of the periods covers."""
    covered_until = began
    end_marker = (ended, ended)  # an empty period, so that the loop also finds the last gap
    for since, until in sorted([*periods, end_marker]):
        if since > covered_until:
            yield covered_until, since
        covered_until = max(covered_until, until)


class _ReasonTracker:
    """Follows a run's events, and knows what holds the rollout after each.

    A run logs when a hold begins, but not when it ends. So a hold lasts until a machine may go, and a soak time until
    its replacement closes.
    """

    def __init__(self) -> None:
        self._holds: list[FindingReported] = []
        self._finding_without_hold = _UNEXPLAINED

    @property
    def current_finding(self) -> Finding:
        """The hold that began last. Without a hold, the latest finding of a progress rule or a turn rule."""
        return self._holds[-1].finding if self._holds else self._finding_without_hold

    def apply_replacement(self, event: ReplacementChanged) -> None:
        """End all holds when a replacement begins, and the soak time when one is complete."""
        if event.open:
            self._holds = []
        else:
            self._holds = [hold for hold in self._holds if hold.rule != "soak"]

    def apply_finding(self, event: FindingReported | PermitChanged) -> None:
        rule = event.finding.rule
        if rule in _PROGRESS_RULES:
            # Only the holds of the same poll still apply.
            self._holds = [hold for hold in self._holds if hold.at == event.at]
            self._finding_without_hold = event.finding
        elif rule in _TURN_RULES:
            # The workers report `order` for as long as the control plane rolls out. That must not replace the reason
            # for which the control plane itself is waiting.
            if rule != "order" or self._finding_without_hold is _UNEXPLAINED:
                self._finding_without_hold = event.finding
        elif isinstance(event, FindingReported) and event.rule in _HOLD_RULES:
            self._holds.append(event)


def _reason_timeline(events: Iterable[Event]) -> list[_Reason]:
    """Return what held the rollout after each event that can change it."""
    tracker = _ReasonTracker()
    reasons = []
    for event in events:
        if isinstance(event, ReplacementChanged):
            tracker.apply_replacement(event)
        elif isinstance(event, FindingReported | PermitChanged):
            tracker.apply_finding(event)
        else:
            continue
        reasons.append(_Reason(event.at, tracker.current_finding))
    return reasons


def _split_by_rule(since: datetime, until: datetime, reasons: Sequence[_Reason], hooks: Sequence[Delay]) -> list[Delay]:
    """Split a period without a replacement into one Delay for each consecutive rule."""
    changes = {reason.since for reason in reasons}
    for hook in hooks:
        changes.update((hook.since, hook.until))
    boundaries = sorted(at for at in changes if since < at < until)

    parts: list[Delay] = []
    for start, end in pairwise([since, *boundaries, until]):
        running_hook = _hook_at(start, hooks)
        if running_hook:
            part = Delay(since=start, until=end, rule=running_hook.rule, what=running_hook.what)
        else:
            finding = _finding_at(start, reasons)
            part = Delay(since=start, until=end, rule=str(finding.rule), what=_first_clause(finding))

        joined = None
        if parts:
            is_new_hook = running_hook is not None and running_hook.since == start
            joined = _join_if_same_cause(parts[-1], part, is_new_hook=is_new_hook)
        if joined:
            parts[-1] = joined
        else:
            parts.append(part)
    return parts


def _join_if_same_cause(first: Delay, second: Delay, *, is_new_hook: bool) -> Delay | None:
    """Return two consecutive delays as one, or None if their causes differ.

    All hooks share one rule, so `is_new_hook` tells that `second` belongs to another group of hooks.
    """
    if first.rule in _PROGRESS_RULES and second.rule in _UNUSED_PERMIT_RULES:
        # A run reports an unused permit only after a while. The delay began with the permit.
        return Delay(since=first.since, until=second.until, rule=second.rule, what=second.what)
    if first.rule == second.rule and not is_new_hook:
        # A hold often begins with a passing cause, such as a pod that is still starting.
        longer = second if second.duration > first.duration else first
        return Delay(since=first.since, until=second.until, rule=second.rule, what=longer.what)
    return None


def _hook_at(instant: datetime, hooks: Sequence[Delay]) -> Delay | None:
    for hook in hooks:
        if hook.since <= instant < hook.until:
            return hook
    return None


def _finding_at(instant: datetime, reasons: Sequence[_Reason]) -> Finding:
    for reason in reversed(reasons):
        if reason.since <= instant:
            return reason.finding
    return _UNEXPLAINED


def _first_clause(finding: Finding) -> str:
    """Return a finding's subject and first clause, without the advice, which is outdated once the run has ended."""
    clauses = split_clauses(finding.text)
    parts = [finding.subject, *clauses[:1]]
    return ": ".join(part for part in parts if part)
