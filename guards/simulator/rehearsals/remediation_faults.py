"""Simulated faults in which a machine hangs. Each triggers a reboot or a delete, or a rule that blocks it.

Most summaries continue the sentence "a new machine hangs", so their "it" is that machine.

`REMEDIATION_FAULTS` cover the R rules, and `QUORUM_FAULTS` the Q rules about etcd's quorum. Most of the latter break
etcd on the *peer*, an old machine that is still in service. The run must then leave the hung control-plane machine
alone, and so times out.
"""

from collections.abc import Callable
from functools import partial

from guards.core.evidence import NoAnswerReason
from guards.exits import Exit
from guards.shared.naming import HOLD_ANNOTATION, SKIP_REMEDIATION, UPDATE_IN_PROGRESS, lease_name
from guards.simulator import etcd_faults, faults
from guards.simulator.records import RebootFault
from guards.simulator.rehearsals.fault import (
    MAY_DELETE,
    MINUTE,
    Fault,
    FaultContext,
    SecondFault,
    hang_followed_by,
    hang_permanently,
    hang_until_reboot,
    on_new_machine,
    on_peer,
)
from guards.simulator.simulation import Simulation
from guards.simulator.timing import NEVER

_BUDGET_OF_TWO = {"maxConcurrentUnavailable": "2"}  # lets the run continue with two machines down


def _delete_with_stuck_hook(world: Simulation, name: str) -> None:
    faults.add_stuck_hook(world, name)
    faults.delete(world, name)


def _prepare_orphan(context: FaultContext) -> Callable[[], None]:
    return partial(faults.add_orphan_machine, context.world)


def _hang_before_the_run(context: FaultContext) -> None:
    """Hang the replacement machine, and let more than `stuckAfter` pass before the run starts."""
    hang_until_reboot(context)
    time_to_reach_the_hang = 45 * MINUTE  # ample for the old machine to leave, and the new one to boot
    context.world.advance(context.stuck_after_seconds + time_to_reach_the_hang)


def _hang_during_an_outage(context: FaultContext) -> None:
    """Simulate a new machine that hangs, and an outage of the management cluster's API at the same time.

    The API comes back 30 s after the machine has been down for `stuckAfter`, the time after which it counts as stuck.
    """
    hang_until_reboot(context)
    outage_seconds = min(context.stuck_after_seconds, 8 * MINUTE)
    minutes_until_outage = (context.stuck_after_seconds - outage_seconds) / MINUTE
    start_outage = partial(faults.cut_management_api, context.world, outage_seconds + 30)
    context.after_new_node(minutes_until_outage, start_outage)


def _hang_and_lose_the_server(context: FaultContext) -> None:
    hang_permanently(context)
    context.after_new_node(
        minutes=1, action=partial(faults.break_infrastructure, context.world, context.new_machine_name)
    )


def _prepare_new_machine_pause(context: FaultContext) -> Callable[[], None]:
    return partial(faults.pause, context.world, "Machine", context.new_machine_name)


def _prepare_cluster_hold(context: FaultContext) -> Callable[[], None]:
    return partial(faults.annotate_cluster, context.world, HOLD_ANNOTATION, "the disks are being swapped")


def _prepare_backup_restore(context: FaultContext) -> Callable[[], None]:
    def restore() -> None:
        context.world.simulated_restore_evidence = "a resourceVersion went back from 5000 to 1200"

    return restore


def _prepare_lease_takeover(context: FaultContext) -> Callable[[], None]:
    lease = lease_name(context.world.cluster.name)
    return partial(faults.edit_lease, context.world, lease, holderIdentity="argo/argo/another-run/1")


# If a rule blocks the remediation, the run usually times out.
_remediation_fault = partial(Fault, expected_exit_code=Exit.TIMED_OUT, allows_remediation=True, follows_hang=True)

REMEDIATION_FAULTS = (
    _remediation_fault(
        name="held-by-hook",
        summary="a hook blocks the deletion of an old machine; this is never remediated",
        inject=lambda context: faults.add_stuck_hook(context.world, context.first_replaced_name),
        follows_hang=False,
    ),
    _remediation_fault(
        name="reboot-heals",
        summary="a reboot fixes it",
        rule="act",
        inject=hang_until_reboot,
        expected_exit_code=Exit.DONE,
    ),
    _remediation_fault(
        name="delete-after-reboot",
        summary="a reboot does not help, so `remediate: reboot-delete` deletes it",
        rule="act",
        inject=hang_permanently,
        expected_exit_code=Exit.DONE,
        parameters=MAY_DELETE,
    ),
    _remediation_fault(
        name="budget-spent",
        summary="a reboot does not help and uses up maxRemediations",
        rule="R-budget",
        inject=hang_permanently,
        expected_exit_code=Exit.REFUSED,
        parameters=MAY_DELETE | {"maxRemediations": "1"},
    ),
    _remediation_fault(
        name="reboots-only",
        summary="a reboot does not help, and by default no machine is deleted",
        rule="R-ladder",
        inject=hang_permanently,
        expected_exit_code=Exit.REFUSED,
        parameters={"remediate": "reboot"},
    ),
    _remediation_fault(
        name="neighbour-down",
        summary="another machine is down too",
        rule="R-others",
        inject=hang_followed_by(on_peer(faults.not_ready)),
        parameters=_BUDGET_OF_TWO,
    ),
    _remediation_fault(
        name="neighbour-updating",
        summary="another machine is being updated in place",
        rule="R-updating",
        inject=hang_followed_by(on_peer(faults.annotate_machine, UPDATE_IN_PROGRESS)),
        parameters=_BUDGET_OF_TWO,
    ),
    _remediation_fault(
        name="neighbour-deleting",
        summary="a hook blocks the deletion of another machine",
        rule="R-deleting",
        inject=hang_followed_by(on_peer(_delete_with_stuck_hook)),
        parameters=_BUDGET_OF_TWO,
    ),
    _remediation_fault(
        name="restored",
        summary="the management cluster is restored from a backup",
        rule="R-restored",
        needs_watch_mode=True,
        inject=hang_followed_by(_prepare_backup_restore),
    ),
    _remediation_fault(
        name="reboot-refused",
        summary="Talos refuses to reboot it",
        rule="R-refused",
        inject=hang_followed_by(on_new_machine(faults.set_reboot_fault, RebootFault.REFUSED)),
        expected_exit_code=Exit.REFUSED,
    ),
    _remediation_fault(
        name="orphan",
        summary="an orphaned control-plane machine appears",
        rule="R-foreign",
        inject=hang_followed_by(_prepare_orphan),
    ),
    _remediation_fault(
        name="hands-off",
        summary="it is annotated with skip-remediation",
        rule="R-hands-off",
        gated_exit_code=Exit.CLI_TIMEOUT,
        inject=hang_followed_by(on_new_machine(faults.annotate_machine, SKIP_REMEDIATION)),
    ),
    _remediation_fault(
        name="machine-paused",
        summary="an operator has paused it",
        rule="R-paused",
        gated_exit_code=Exit.CLI_TIMEOUT,
        inject=hang_followed_by(_prepare_new_machine_pause),
    ),
    _remediation_fault(
        name="cluster-held",
        summary="the Cluster has the hold annotation",
        rule="R-hold",
        inject=hang_followed_by(_prepare_cluster_hold),
    ),
    _remediation_fault(
        name="down-before",
        summary="it had been hanging for an hour when the run began",
        rule="R-before",
        needs_watch_mode=True,
        inject=_hang_before_the_run,
        parameters=_BUDGET_OF_TWO,
    ),
    _remediation_fault(
        name="own-node",
        summary="the run's own pod is on it",
        rule="R-own-node",
        inject=hang_until_reboot,
        parameters={"nodeName": "{newcomer}"},
    ),
    _remediation_fault(
        name="just-back",
        summary="the management API has only just recovered",
        rule="R-sight",
        inject=_hang_during_an_outage,
        expected_exit_code=Exit.DONE,
    ),
    _remediation_fault(
        name="neighbour-silent",
        summary="another machine does not answer the Talos API",
        rule="R-silence",
        inject=hang_followed_by(on_peer(faults.fail_talos_api, NoAnswerReason.UNREACHABLE)),
    ),
    _remediation_fault(
        name="wrong-machine",
        summary="another machine answers at its address",
        rule="R-identity",
        inject=hang_followed_by(on_new_machine(faults.misreport_hostname, "somebody-else")),
    ),
    _remediation_fault(
        name="maintenance",
        summary="its disk is wiped, it waits for a configuration",
        rule="R-maintenance",
        inject=hang_followed_by(on_new_machine(faults.fail_talos_api, NoAnswerReason.UNKNOWN_AUTHORITY)),
    ),
    _remediation_fault(
        name="installing",
        summary="Talos is still installing",
        rule="R-stage",
        inject=hang_followed_by(on_new_machine(faults.set_talos_stage, "installing")),
    ),
    _remediation_fault(
        name="no-infrastructure",
        summary="a reboot does not help and the provider has lost the server",
        rule="R-infrastructure",
        parameters=MAY_DELETE,
        inject=_hang_and_lose_the_server,
    ),
    _remediation_fault(
        name="lease-taken",
        summary="another run takes the Cluster's Lease",
        rule="R-withheld",
        needs_watch_mode=True,
        inject=hang_followed_by(_prepare_lease_takeover),
    ),
)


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
