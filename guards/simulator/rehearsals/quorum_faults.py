"""Simulated etcd faults that make it unsafe to reboot or delete a hung control-plane machine.

Each fault triggers one of the etcd quorum rules, whose IDs start with `Q-`.

In each scenario, the first new machine hangs, so the run would normally reboot it. Most then break etcd on the
*peer*, an old machine that is still in service. The run must leave the hung machine alone, and so times out.
"""

from collections.abc import Callable
from functools import partial

from guards.exits import Exit
from guards.simulator import etcd_faults, faults
from guards.simulator.rehearsals.fault import Fault, FaultContext, SecondFault, hang_followed_by, on_peer
from guards.simulator.timing import NEVER


def _omit_own_member(context: FaultContext) -> Callable[[], None]:
    """Return an action that makes the peer leave itself out of its etcd member list."""
    return partial(etcd_faults.omit_from_member_list, context.world, context.peer_name, unlisted=context.peer_name)


def _omit_another_member(context: FaultContext) -> Callable[[], None]:
    """Return an action that makes the peer's etcd member list differ from those of the other members."""
    second_machine = f"{context.pool.name}-2"
    return partial(etcd_faults.omit_from_member_list, context.world, context.peer_name, unlisted=second_machine)


def _hang_as_second_voter(context: FaultContext) -> None:
    """Make the replacement machine hang after it has become one of two etcd voters.

    The other voter has no quorum without it.
    """
    world = context.world
    name = context.new_machine_name
    world.plan(name, settle=NEVER, ready=NEVER)
    context.after_new_node(minutes=1, action=lambda: world.etcd.promote(faults.get_machine(world, name)))


def _quorum_fault(name: str, rule: str, summary: str, second_fault: SecondFault) -> Fault:
    """Return a control-plane fault in which the new machine hangs, and `second_fault` then damages etcd."""
    return Fault(
        name=name,
        summary=summary,
        expected_exit_code=Exit.TIMED_OUT,
        inject=hang_followed_by(second_fault),
        rule=rule,
        scope="control-plane",
        allows_remediation=True,
        follows_hang=True,
    )


QUORUM_FAULTS = (
    _quorum_fault(
        name="no-quorum",
        rule="Q-silent",
        summary="another machine's etcd is down",
        second_fault=on_peer(etcd_faults.stop_etcd),
    ),
    _quorum_fault(
        name="learner",
        rule="Q-learner",
        summary="another machine's etcd is still a learner",
        second_fault=on_peer(etcd_faults.demote_to_learner),
    ),
    _quorum_fault(
        name="no-member",
        rule="Q-member",
        summary="another machine's etcd is not in its member list",
        second_fault=_omit_own_member,
    ),
    _quorum_fault(
        name="no-leader",
        rule="Q-leader",
        summary="another machine's etcd has no leader",
        second_fault=on_peer(etcd_faults.report_no_leader),
    ),
    _quorum_fault(
        name="etcd-alarm",
        rule="Q-alarm",
        summary="etcd has run out of space",
        second_fault=on_peer(etcd_faults.raise_alarm),
    ),
    _quorum_fault(
        name="split-lists",
        rule="Q-lists",
        summary="etcd members report different member lists",
        second_fault=_omit_another_member,
    ),
    _quorum_fault(
        name="stale-member",
        rule="Q-unmatched",
        summary="a deleted machine is still an etcd member",
        second_fault=on_peer(etcd_faults.add_stale_member),
    ),
    Fault(
        name="one-of-two",
        summary="the control plane has only two machines",
        expected_exit_code=Exit.TIMED_OUT,
        inject=_hang_as_second_voter,
        rule="Q-voters",
        scope="control-plane",
        parameters={"allowTwoControlPlanes": "true"},
        allows_remediation=True,
        follows_hang=True,
        required_replicas=2,
    ),
)
