"""Decide whether `plan` can predict the order in which a pool's machines are replaced."""

from guards.core.model import Machine, Pool
from guards.parameters import Scope


def is_settled(pool: Pool, going: tuple[Machine, ...]) -> bool:
    """Return whether the order in which the machines in `going` will be replaced can be predicted.

    It cannot if they belong to several old MachineSets, because any of those may shrink first.
    """
    return pool.scope is Scope.CONTROL_PLANE or len({machine.outdated for machine in going}) < 2
