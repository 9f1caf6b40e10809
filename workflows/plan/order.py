"""Decide whether `plan` can predict the order in which a pool's machines are replaced."""

from guards.core.model import Machine, Pool
from guards.parameters import Scope


def is_order_predictable(pool: Pool, outdated_machines: tuple[Machine, ...]) -> bool:
    """Return whether the order in which these machines will be replaced can be predicted.

    It cannot if they belong to several old MachineSets, because any of those may shrink first.
    """
    if pool.scope is Scope.CONTROL_PLANE:
        return True

    # The machines of one MachineSet are all outdated for the same reasons.
    distinct_reasons = {machine.outdated_reasons for machine in outdated_machines}
    return len(distinct_reasons) <= 1
