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
    """A function that tests a condition, such as "the rollout is complete", at one poll.

    It yields the name of each group of machines for which the condition is true. A group is the control plane, the
    workers, or the machines that share an unavailability budget.
    """
    looks: int
    period: timedelta
    in_every_step: bool = False
    """Whether both the `control-plane` step and the `workers` step poll faster to confirm the condition.

    A condition needs confirming while it is true but has not yet lasted long enough. If False, only the step that
    supervises the affected machines polls faster.
    """

    def since(self, poll: Poll, of: str, period: timedelta | None = None) -> datetime | None:
        """Return the time at which this condition became true, or None if it has not been true for long enough yet.

        `of` names the group of machines to look up, such as the control plane or the workers, because each group is
        tracked separately. `period` overrides how long the condition must be true.
        """
        streak = poll.memory.sustained.get((self.name, of))
        return streak.since if streak and streak.lasted(poll.now, self.looks, period or self.period) else None

    def is_awaited(self, poll: Poll, scope: Scope) -> bool:
        """Return whether this condition, such as a budget violation, is true now but has not lasted long enough to
        count.

        It must last for a minimum number of polls and a minimum time. `scope` selects where to look for it: in the
        control plane or among the workers. If `in_every_step` is set, `scope` is ignored and both are examined.
        """
        begun = [of for name, of in poll.memory.sustained if name == self.name and (self.in_every_step or of == scope)]
        return any(self.since(poll, of) is None for of in begun)
