"""Faults that only the sidero-community providers have: the etcd hook, and in-place updates of the control plane."""

from collections.abc import Callable
from functools import partial

from guards.exits import Exit
from guards.simulator import etcd_faults, faults
from guards.simulator.admission import ETCD_HOOK
from guards.simulator.fault import Fault, Stage
from guards.simulator.remediation_faults import hang_for_good
from guards.simulator.state import COMMUNITY
from guards.simulator.world import World

WITH_COMMUNITY = {"controlPlaneProvider": COMMUNITY}


def stop_provider(world: World) -> None:
    """Stop the control-plane provider's pod."""
    world.provider_down = True


def quorum_hold(stage: Stage) -> None:
    """Stop etcd on a second control-plane machine while the first machine to be replaced is draining."""
    _while_draining(stage, partial(etcd_faults.stop_etcd, stage.world, stage.neighbour))


def unserved_hook(stage: Stage) -> None:
    """Stop the provider while the first machine drains, so that nothing handles its pre-terminate hook."""
    _while_draining(stage, partial(stop_provider, stage.world))


def in_place(stage: Stage) -> None:
    """Make the provider update the machines in place. Each update reboots its machine."""
    stage.pool.in_place = True


def _while_draining(stage: Stage, action: Callable[[], None]) -> None:
    machine = faults.named(stage.world, stage.leaving)
    stage.world.once(lambda: machine.drain_started is not None, action)


def _without_hook(stage: Stage) -> None:
    """Make the new machine hang, and remove its etcd hook. The provider is stopped, or it would restore the hook."""

    def remove() -> None:
        stop_provider(stage.world)
        machine = faults.named(stage.world, stage.newcomer)
        del machine.annotations[ETCD_HOOK]
        stage.world.touch(machine)

    hang_for_good(stage)
    stage.meanwhile(1, remove)


_fault = partial(Fault, scope="control-plane", parameters=WITH_COMMUNITY)

COMMUNITY_FAULTS = (
    _fault("quorum-hold", "another etcd member stops during a drain", Exit.TIMED_OUT, quorum_hold, rule="quorum-hold"),
    _fault("unserved-hook", "the provider stops during a drain", Exit.TIMED_OUT, unserved_hook, rule="unserved-hook"),
    _fault("all-in-place", "the provider updates all its machines in place at once", Exit.REFUSED, in_place, rule="G2"),
    _fault(
        "no-etcd-hook",
        "a reboot does not help and it lacks the etcd hook",
        Exit.TIMED_OUT,
        _without_hook,
        rule="R-hook",
        remediates=True,
        hung=True,
    ),
)
