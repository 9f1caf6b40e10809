"""The question that every hold answers."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass

from guards.core.gate.machines.removals import Removal
from guards.core.model import Pool
from guards.core.poll import Poll
from guards.core.verdict import Finding


@dataclass(frozen=True, slots=True)
class PermitRequest:
    """May this removal get its permit now?"""

    poll: Poll
    pool: Pool
    removal: Removal
    pools_ahead: tuple[Pool, ...] = ()
    """The pools that are ahead in the queue and must not be overtaken, even between two of their machines."""
    allowed_removals_ahead: tuple[tuple[Pool, Removal], ...] = ()
    """The removals ahead in the queue that get a permit at this poll. The RolloutPermit does not list them yet."""


Hold = Callable[[PermitRequest], Iterator[Finding]]
"""A function that yields its reasons to withhold the permit. It yields nothing if it has no objection."""
