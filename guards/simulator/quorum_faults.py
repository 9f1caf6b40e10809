"""Simulated etcd faults that make it unsafe to reboot or delete a hung control-plane machine.

Each fault triggers one of the etcd quorum rules, whose IDs start with `Q-`.
"""

from collections.abc import Callable
from functools import partial

from guards.exits import Exit
from guards.simulator import etcd_faults, faults
from guards.simulator.fault import Fault, Stage
from guards.simulator.remediation_faults import Twist, hung
from guards.simulator.timing import NEVER


def _beside(lever: Callable[..., None], *more: str) -> Twist:
    """Return an extra fault for a scenario in which one control-plane machine already hangs.

    The extra fault breaks etcd on a different control-plane machine. `lever` is the function that breaks it.
    """
    return lambda stage: partial(lever, stage.world, stage.neighbour, *more)


def _alone_in_its_list(stage: Stage) -> Callable[[], None]:
    return partial(etcd_faults.differ, stage.world, stage.neighbour, unlisted=stage.neighbour)


def _another_list(stage: Stage) -> Callable[[], None]:
    return partial(etcd_faults.differ, stage.world, stage.neighbour, unlisted=f"{stage.pool.name}-2")


def _one_of_two(stage: Stage) -> None:
    """Make the replacement machine hang after it has become one of two etcd voters.

    The other voter has no quorum without it.
    """
    world, name = stage.world, stage.newcomer
    world.plan(name, settle=NEVER, ready=NEVER)
    stage.meanwhile(1, lambda: world.etcd.promote(faults.named(world, name)))


def _fault(name: str, rule: str, summary: str, twist: Twist) -> Fault:
    return Fault(name, summary, Exit.TIMED_OUT, hung(twist), rule, "control-plane", remediates=True, hung=True)


QUORUM_FAULTS = (
    _fault("no-quorum", "Q-silent", "another machine's etcd is down", _beside(etcd_faults.stop_etcd)),
    _fault("learner", "Q-learner", "another machine's etcd is still a learner", _beside(etcd_faults.demote)),
    _fault("no-member", "Q-member", "another machine's etcd is not in its member list", _alone_in_its_list),
    _fault("no-leader", "Q-leader", "another machine's etcd has no leader", _beside(etcd_faults.leaderless)),
    _fault("etcd-alarm", "Q-alarm", "etcd has run out of space", _beside(etcd_faults.raise_alarm)),
    _fault("split-lists", "Q-lists", "etcd members report different member lists", _another_list),
    _fault("stale-member", "Q-unmatched", "a deleted machine is still an etcd member", _beside(etcd_faults.outlive)),
    Fault(
        "one-of-two", "the control plane has only two machines", Exit.TIMED_OUT, _one_of_two, "Q-voters",
        "control-plane", {"allowTwoControlPlanes": "true"}, remediates=True, hung=True, replicas=2,
    ),
)  # fmt: skip
