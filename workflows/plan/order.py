"""Decide whether `plan` can predict the order in which a pool's machines are replaced."""

from guards.core.model import Machine, Pool
from guards.parameters import Scope


def is_settled(pool: Pool, going: tuple[Machine, ...]) -> bool:
    """Return whether the replacement order is known.

    With several old MachineSets, it is unknown which shrinks first.
    """
    return pool.scope is Scope.CONTROL_PLANE or len({machine.outdated for machine in going}) < 2
