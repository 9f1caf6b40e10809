"""Faults that only the sidero-community providers have: the etcd hook, and in-place updates of the control plane."""

from collections.abc import Callable
from functools import partial

from guards.exits import Exit
from guards.simulator import etcd_faults, faults
from guards.simulator.admission import ETCD_HOOK
from guards.simulator.rehearsals.fault import MAY_DELETE, Fault, FaultContext, hang_permanently
from guards.simulator.state import COMMUNITY
from guards.simulator.world import World

COMMUNITY_PARAMETERS = {"controlPlaneProvider": COMMUNITY}


def stop_provider(world: World) -> None:
    world.is_provider_down = True


def stop_etcd_during_drain(context: FaultContext) -> None:
    """Stop etcd on a second control-plane machine while the first machine to be replaced is draining."""
    _while_draining(context, partial(etcd_faults.stop_etcd, context.world, context.peer_name))


def stop_provider_during_drain(context: FaultContext) -> None:
    """Stop the provider while the first machine drains, so that nothing handles its pre-terminate hook."""
    _while_draining(context, partial(stop_provider, context.world))


def enable_in_place_updates(context: FaultContext) -> None:
    """Make the provider update the machines in place. Each update reboots its machine."""
    context.pool.in_place = True


def _while_draining(context: FaultContext, action: Callable[[], None]) -> None:
    """Run `action` as soon as the first machine to be replaced begins to drain."""
    machine = faults.get_machine(context.world, context.first_replaced_name)
    context.world.schedule_when(lambda: machine.drain_started_at is not None, action)


def _hang_without_etcd_hook(context: FaultContext) -> None:
    """Make the new machine hang, and remove its etcd hook. The provider is stopped, or it would restore the hook."""

    def remove_hook() -> None:
        stop_provider(context.world)
        machine = faults.get_machine(context.world, context.new_machine_name)
        del machine.annotations[ETCD_HOOK]
        context.world.touch(machine)

    hang_permanently(context)
    context.after_new_node(minutes=1, action=remove_hook)


_community_fault = partial(Fault, scope="control-plane", parameters=COMMUNITY_PARAMETERS)

COMMUNITY_FAULTS = (
    _community_fault(
        name="quorum-hold",
        summary="another etcd member stops during a drain",
        expected_exit_code=Exit.TIMED_OUT,
        inject=stop_etcd_during_drain,
        rule="quorum-hold",
    ),
    _community_fault(
        name="unserved-hook",
        summary="the provider stops during a drain",
        expected_exit_code=Exit.TIMED_OUT,
        inject=stop_provider_during_drain,
        rule="unserved-hook",
    ),
    _community_fault(
        name="all-in-place",
        summary="the provider updates all its machines in place at once",
        expected_exit_code=Exit.REFUSED,
        inject=enable_in_place_updates,
        rule="G2",
        gated_exit_code=Exit.DONE,
    ),
    _community_fault(
        name="no-etcd-hook",
        summary="a reboot does not help and it lacks the etcd hook",
        expected_exit_code=Exit.TIMED_OUT,
        inject=_hang_without_etcd_hook,
        rule="R-hook",
        parameters=COMMUNITY_PARAMETERS | MAY_DELETE,
        needs_watch_mode=True,
        allows_remediation=True,
        follows_hang=True,
    ),
)
