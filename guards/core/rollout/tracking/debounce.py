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
    """The name of this condition. The run state uses it as the key when it records how long the condition has held."""
    seen: Callable[[Poll], Iterator[str]]
    """A function that tests whether this condition is true at one poll.

    It yields the name of each unavailability budget or scope in which the condition is true.
    """
    looks: int
    period: timedelta
    in_every_step: bool = False
    """Whether an unconfirmed condition shortens the poll interval of both the control-plane step and the workers step.

    If False, it does so only in the step whose machines the condition concerns.
    """

    def since(self, poll: Poll, of: str, period: timedelta | None = None) -> datetime | None:
        """Return the time since which this condition has held, or None if it has not held for long enough yet.

        The condition is tracked separately for each unavailability budget or scope, and `of` names the one to look up.
        `period` overrides how long the condition must hold.
        """
        streak = poll.memory.sustained.get((self.name, of))
        return streak.since if streak and streak.lasted(poll.now, self.looks, period or self.period) else None

    def is_awaited(self, poll: Poll, scope: Scope) -> bool:
        """Return whether this condition, such as a budget violation, is true now but has not yet lasted long enough to
        count.

        It must last for a minimum number of polls and a minimum time. Only `scope` (control plane or workers) is
        considered, unless `in_every_step` is set.
        """
        begun = [of for name, of in poll.memory.sustained if name == self.name and (self.in_every_step or of == scope)]
        return any(self.since(poll, of) is None for of in begun)
