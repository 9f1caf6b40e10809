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
    """The key under which the run state records how long this condition has been true."""
    seen: Callable[[Poll], Iterator[str]]
    """A function that tests the condition at one poll, and yields the name of each group of machines that meets it.

    An example of a condition is "the rollout is complete". A group is the control plane, the workers, or the machines
    that share an unavailability budget.
    """
    looks: int
    period: timedelta
    in_every_step: bool = False
    """Whether both the `control-plane` and `workers` steps poll faster while the condition is true but has not lasted
    long enough to count.

    If False, only the step that supervises the affected machines does so.
    """

    def since(self, poll: Poll, of: str, period: timedelta | None = None) -> datetime | None:
        """Return when this condition, such as a budget violation, became true. None if it has not lasted long enough to
        count.

        `of` names the group of machines that the condition is about, such as the control plane or the workers. `period`
        overrides how long it must last.
        """
        streak = poll.run_state.sustained.get((self.name, of))
        return streak.since if streak and streak.lasted(poll.now, self.looks, period or self.period) else None

    def is_awaited(self, poll: Poll, scope: Scope) -> bool:
        """Return whether this condition, such as a budget violation, is true now but has not lasted long enough to
        count.

        It counts after a minimum number of polls and a minimum time. Only the machines of `scope` (control plane or
        workers) are examined, unless the condition applies to both (`in_every_step`).
        """
        begun = [
            of for name, of in poll.run_state.sustained if name == self.name and (self.in_every_step or of == scope)
        ]
        return any(self.since(poll, of) is None for of in begun)
