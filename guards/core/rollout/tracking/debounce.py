"""Conditions that count only after several consecutive polls.

A single poll may catch a transient state of a healthy rollout.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import datetime, timedelta

from guards.core.poll import Poll
from guards.parameters import Scope


@dataclass(frozen=True, slots=True)
class SustainedCondition:
    """A condition that counts only once it has held for a minimum number of consecutive polls and a minimum time."""

    name: str
    """The key under which the run state records how long this condition has been true."""
    find_groups: Callable[[Poll], Iterator[str]]
    """A function that tests the condition at one poll, and yields the name of each group of machines that meets it.

    An example of a condition is "the rollout is complete". A group is the control plane, the workers, or the machines
    that share an unavailability budget.
    """
    min_polls: int
    """In how many consecutive polls the condition must be true."""
    min_duration: timedelta
    """For how long the condition must be true."""
    polls_faster_in_every_step: bool = False
    """Whether every step polls faster while the condition is being confirmed.

    If False, only the step that supervises the affected machines does so.
    """

    def confirmed_since(self, poll: Poll, group: str, min_duration: timedelta | None = None) -> datetime | None:
        """Return when this condition became true for the group. None if it has not lasted long enough to count.

        `min_duration` overrides how long it must last.
        """
        streak = poll.run_state.condition_streaks.get((self.name, group))
        if streak and streak.has_lasted(poll.now, self.min_polls, min_duration or self.min_duration):
            return streak.since
        return None

    def is_being_confirmed(self, poll: Poll, scope: Scope) -> bool:
        """Return whether this condition is true now, but has not lasted long enough to count.

        Only the machines of `scope` are examined, unless `polls_faster_in_every_step` is set.
        """
        for name, group in poll.run_state.condition_streaks:
            is_relevant = name == self.name and (self.polls_faster_in_every_step or group == scope)
            if is_relevant and self.confirmed_since(poll, group) is None:
                return True
        return False
