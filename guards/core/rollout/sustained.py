"""What has to be seen look after look before it counts: one look may fall between two states of a healthy roll."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import datetime, timedelta

from guards.core.look import Look
from guards.parameters import Scope


@dataclass(frozen=True, slots=True)
class Sustained:
    """An observation that counts after so many looks in a row over so long."""

    name: str
    """Its streaks have it in the memory."""
    seen: Callable[[Look], Iterator[str]]
    """Of which budgets or scopes it is true at one look."""
    looks: int
    period: timedelta
    in_every_step: bool = False
    """Every step looks sooner while it is awaited, not only the one that waits for that scope."""

    def since(self, look: Look, of: str, period: timedelta | None = None) -> datetime | None:
        """When it began to be true of this budget or scope; None = it does not count yet. `period`: not its own."""
        streak = look.memory.sustained.get((self.name, of))
        return streak.since if streak and streak.lasted(look.now, self.looks, period or self.period) else None

    def is_awaited(self, look: Look, scope: Scope) -> bool:
        """It has begun to be true of something that the step for this scope goes by, and does not count yet."""
        begun = [of for name, of in look.memory.sustained if name == self.name and (self.in_every_step or of == scope)]
        return any(self.since(look, of) is None for of in begun)
