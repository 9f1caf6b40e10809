"""Tell from the past results of one node test on one Node whether it works steadily.

All times are on one clock, normally the Node's own, and ages count from the newest result.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta

HISTORY = timedelta(hours=1)
"""How long an outage is remembered."""
SETTLING_TIME = timedelta(minutes=2)
"""How long after its first result a test may fail again, while its new Node sets up the network."""
_LONG_OUTAGE = timedelta(seconds=30)
"""A shorter outage is a lost packet or two, unless there are `_MANY_OUTAGES`."""
_MANY_OUTAGES = 6
_FLAPPING_OUTAGES = 3
_PROOF_AFTER_ONE_RELAPSE = timedelta(minutes=10)
_PROOF_AFTER_MORE_RELAPSES = timedelta(minutes=30)
_LONGEST_FLAP = timedelta(minutes=10)
"""A test that has failed for this long no longer flaps: it is broken."""


@dataclass(frozen=True, slots=True)
class Outage:
    """The time from a first failure to the next pass, or to the newest result."""

    start: datetime
    end: datetime


@dataclass(frozen=True, slots=True)
class ResultHistory:
    first_at: datetime
    last_at: datetime
    ended_outages: tuple[Outage, ...] = ()
    failing_since: datetime | None = None

    @property
    def failing_for(self) -> timedelta:
        return self.last_at - (self.failing_since or self.last_at)

    @property
    def may_be_flapping(self) -> bool:
        """Whether it passes, or has passed lately."""
        return self.failing_since != self.first_at and self.failing_for < _LONGEST_FLAP

    @property
    def flaps(self) -> bool:
        """Whether it keeps failing and recovering."""
        return len(self.ended_outages) >= _FLAPPING_OUTAGES and self.may_be_flapping

    @property
    def relapses(self) -> list[Outage]:
        """The ended outages that followed a pass, except those of a Node that was still starting."""
        settled_at = self.first_at + SETTLING_TIME
        return [outage for outage in self.ended_outages if outage.start > self.first_at and outage.end > settled_at]

    @property
    def required_proof(self) -> timedelta | None:
        """How long it must pass after its relapses. None if it has done so, or they are too slight to count."""
        relapses = self.relapses
        if len(relapses) < _MANY_OUTAGES:
            relapses = [outage for outage in relapses if outage.end - outage.start >= _LONG_OUTAGE]
        if not relapses:
            return None
        proof = _PROOF_AFTER_ONE_RELAPSE if len(relapses) == 1 else _PROOF_AFTER_MORE_RELAPSES
        return proof if self.last_at - relapses[-1].end < proof else None


def extend_history(history: ResultHistory | None, results: Sequence[tuple[datetime, bool]]) -> ResultHistory:
    """Return the history with these results, each a time and whether the test worked. It may know some of them.

    There must be at least one. If the clock has been set back, the history begins anew.
    """
    first_at, works = results[0]
    if history is None or results[-1][0] < history.last_at:
        history = ResultHistory(first_at, first_at, failing_since=None if works else first_at)

    last_at, failing_since, outages = history.last_at, history.failing_since, list(history.ended_outages)
    for at, works in results:
        if at <= last_at:
            continue
        last_at = at
        if not works:
            failing_since = failing_since or at
        elif failing_since:
            outages.append(Outage(failing_since, at))
            failing_since = None
    remembered = tuple(outage for outage in outages if last_at - outage.end < HISTORY)
    return ResultHistory(history.first_at, last_at, remembered, failing_since)
