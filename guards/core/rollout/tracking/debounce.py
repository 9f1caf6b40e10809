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

    name: str  # its key in the run state's streaks
    find_groups: Callable[[Poll], Iterator[str]]
    """Yields each group that meets the condition at one poll: a scope, or the machines that share a budget."""
    min_polls: int
    min_duration: timedelta
    polls_faster_in_every_step: bool = False  # while it is being confirmed; otherwise only the affected scope's step

    def confirmed_since(self, poll: Poll, group: str, min_duration: timedelta | None = None) -> datetime | None:
        """Return when this condition became true for the group. None if it has not lasted long enough to count.

        `min_duration` overrides how long it must last.
        """
        streak = poll.run_state.polls.condition_streaks.get((self.name, group))
        if streak and streak.has_lasted(poll.now, self.min_polls, min_duration or self.min_duration):
            return streak.since
        return None

    def is_being_confirmed(self, poll: Poll, scope: Scope) -> bool:
        """Return whether this condition is true now, but has not lasted long enough to count."""
        for name, group in poll.run_state.polls.condition_streaks:
            is_relevant = name == self.name and (self.polls_faster_in_every_step or group == scope)
            if is_relevant and self.confirmed_since(poll, group) is None:
                return True
        return False
