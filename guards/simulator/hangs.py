"""Building blocks for faults in which the first new machine of a simulated rollout hangs.

For example, `hang_followed_by(on_peer(faults.not_ready))` hangs the new machine, and then makes an old one NotReady.
"""

from collections.abc import Callable
from functools import partial

from guards.simulator.fault import FaultContext, hang_on_first_boot

SecondFault = Callable[[FaultContext], Callable[[], object]]
"""A function that prepares a second fault, to be injected while a new machine hangs.

It picks the machine to affect, and returns another function that injects the fault when called.
"""


def hang_until_reboot(context: FaultContext) -> None:
    hang_on_first_boot(context.world, context.new_machine_name, heals=True)


def hang_permanently(context: FaultContext) -> None:
    hang_on_first_boot(context.world, context.new_machine_name, heals=False)


def hang_followed_by(second_fault: SecondFault) -> Callable[[FaultContext], None]:
    """Return a fault in which the new machine hangs, and a second fault follows a minute after its Node appears."""

    def inject(context: FaultContext) -> None:
        hang_until_reboot(context)
        context.after_new_node(minutes=1, action=second_fault(context))

    return inject


def on_new_machine(fault: Callable[..., None], *arguments: object) -> SecondFault:
    """Apply a function of `faults` to the machine that hangs."""
    return lambda context: partial(fault, context.world, context.new_machine_name, *arguments)


def on_peer(fault: Callable[..., None], *arguments: object) -> SecondFault:
    """Apply a function of `faults` or `etcd_faults` to another machine of the pool."""
    return lambda context: partial(fault, context.world, context.peer_name, *arguments)
