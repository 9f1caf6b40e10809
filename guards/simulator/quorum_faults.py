"""Simulated etcd faults that make it unsafe to reboot or delete a hung control-plane machine.

Each fault triggers one of the etcd quorum rules, whose IDs start with `Q-`.

In each scenario, the first new machine hangs, so the run would normally reboot it. Most then break etcd on the
*neighbour*, an old machine that is still in service. The run must leave the hung machine alone, and so times out.
"""

from collections.abc import Callable
from functools import partial

from guards.exits import Exit
from guards.simulator import etcd_faults, faults
from guards.simulator.fault import Fault, Stage
from guards.simulator.remediation_faults import SecondFault, hang_and, on_neighbour
from guards.simulator.timing import NEVER


def _omit_own_member(stage: Stage) -> Callable[[], None]:
    return partial(etcd_faults.differ, stage.world, stage.neighbour, unlisted=stage.neighbour)


def _omit_another_member(stage: Stage) -> Callable[[], None]:
    return partial(etcd_faults.differ, stage.world, stage.neighbour, unlisted=f"{stage.pool.name}-2")


def _hang_as_second_voter(stage: Stage) -> None:
    """Make the replacement machine hang after it has become one of two etcd voters.

    The other voter has no quorum without it.
    """
    world = stage.world
    name = stage.newcomer
    world.plan(name, settle=NEVER, ready=NEVER)
    stage.meanwhile(1, lambda: world.etcd.promote(faults.named(world, name)))


def _fault(name: str, rule: str, summary: str, second_fault: SecondFault) -> Fault:
    return Fault(
        name, summary, Exit.TIMED_OUT, hang_and(second_fault), rule, scope="control-plane", remediates=True, hung=True
    )


QUORUM_FAULTS = (
    _fault("no-quorum", "Q-silent", "another machine's etcd is down", on_neighbour(etcd_faults.stop_etcd)),
    _fault("learner", "Q-learner", "another machine's etcd is still a learner", on_neighbour(etcd_faults.demote)),
    _fault("no-member", "Q-member", "another machine's etcd is not in its member list", _omit_own_member),
    _fault("no-leader", "Q-leader", "another machine's etcd has no leader", on_neighbour(etcd_faults.leaderless)),
    _fault("etcd-alarm", "Q-alarm", "etcd has run out of space", on_neighbour(etcd_faults.raise_alarm)),
    _fault("split-lists", "Q-lists", "etcd members report different member lists", _omit_another_member),
    _fault(
        "stale-member", "Q-unmatched", "a deleted machine is still an etcd member", on_neighbour(etcd_faults.outlive)
    ),
    Fault(
        name="one-of-two",
        summary="the control plane has only two machines",
        expected=Exit.TIMED_OUT,
        inject=_hang_as_second_voter,
        rule="Q-voters",
        scope="control-plane",
        parameters={"allowTwoControlPlanes": "true"},
        remediates=True,
        hung=True,
        replicas=2,
    ),
)
