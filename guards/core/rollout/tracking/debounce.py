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
    """The key under which the run state records how long the condition has held."""
    seen: Callable[[Poll], Iterator[str]]
    """A function that tests the condition at one poll.

    It yields the name of each unavailability budget or scope for which it holds.
    """
    looks: int
    period: timedelta
    in_every_step: bool = False
    """Whether every step polls sooner until the condition is confirmed or ends.

    If False, only the step for the affected part of the cluster (control plane or workers) does.
    """

    def since(self, poll: Poll, of: str, period: timedelta | None = None) -> datetime | None:
        """Return when the condition became true for `of`, which names a budget or a scope.

        Return None if it has not been true for long enough. `period` overrides the minimum time.
        """
        streak = poll.memory.sustained.get((self.name, of))
        return streak.since if streak and streak.lasted(poll.now, self.looks, period or self.period) else None

    def is_awaited(self, poll: Poll, scope: Scope) -> bool:
        """Return whether the condition holds now but is not yet confirmed, because it has not lasted for enough polls
        or time.

        Only `scope` (control plane or workers) is considered, unless `in_every_step` is set.
        """
        begun = [of for name, of in poll.memory.sustained if name == self.name and (self.in_every_step or of == scope)]
        return any(self.since(poll, of) is None for of in begun)
