"""Conditions that count only after several consecutive polls.

A single poll may catch a transient state of a healthy rollout.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import datetime, timedelta

from guards.core.poll import Poll
from guards.parameters import Scope


@dataclass(frozen=True, slots=True)
class Sustained:
    """A condition that counts only once it has held for a minimum number of consecutive polls and a minimum time."""

    name: str
    """The name under which the condition's streaks are stored in the run state."""
    seen: Callable[[Poll], Iterator[str]]
    """A function that yields the budgets or scopes for which the condition holds at one poll."""
    looks: int
    period: timedelta
    in_every_step: bool = False
    """Whether every step polls sooner while the condition is pending, not only the step for that scope."""

    def since(self, poll: Poll, of: str, period: timedelta | None = None) -> datetime | None:
        """Return since when the condition has held for this budget or scope, or None if it has not held long enough.

        `period` overrides the condition's own minimum time.
        """
        streak = poll.memory.sustained.get((self.name, of))
        return streak.since if streak and streak.lasted(poll.now, self.looks, period or self.period) else None

    def is_awaited(self, poll: Poll, scope: Scope) -> bool:
        """Return whether the condition currently holds, but not yet for the required number of polls and time.

        Only this scope is considered, unless `in_every_step` is set.
        """
        begun = [of for name, of in poll.memory.sustained if name == self.name and (self.in_every_step or of == scope)]
        return any(self.since(poll, of) is None for of in begun)
