"""Remediation escalation: choose a stuck machine's next action (reboot, then delete), or report why none is left."""

from collections.abc import Iterable
from dataclasses import dataclass

from guards.core.evidence import FailedQuery, NoAnswerReason, TalosAnswer, TalosAnswers, is_same_host
from guards.core.gate.machines.quorum import is_etcd_member
from guards.core.lease_state import (
    MAX_REFUSED_REBOOTS,
    Action,
    ActionState,
    LeaseState,
    find_refused_reboots,
    find_remediation,
)
from guards.core.model import Machine, Snapshot
from guards.core.poll import Poll
from guards.core.verdict import Finding
from guards.core.wording import commands
from guards.parameters import Remediate, Scope
from guards.shared.durations import format_duration
from guards.shared.messages.remedies import Remedy


@dataclass(frozen=True, slots=True)
class EscalationStep:
    """The next remediation action in the escalation from reboot to delete."""

    action: Action
    delete_reason: str
    """The reason why the machine is to be deleted. Empty if the action is a reboot."""
    boot_time: int = 0
    """The machine's boot time before the reboot, in Unix seconds."""


def choose_escalation_step(
    machine: Machine, poll: Poll, lease_state: LeaseState, answers: TalosAnswers
) -> EscalationStep | Finding:
    """Return the next remediation action (reboot or delete) for a stuck machine.

    If this run has nothing left to try, return a Finding that explains why.
    """
    earlier_delete = find_remediation(lease_state, machine.uid, Action.DELETE)
    if earlier_delete is not None:
        return _no_action_left(machine, poll, f"{earlier_delete}: it is not repeated")

    earlier_reboot = find_remediation(lease_state, machine.uid, Action.REBOOT)
    if earlier_reboot is None:
        return _choose_first_action(machine, poll, lease_state, answers)

    # A reboot that may never have happened is no reason to escalate.
    if earlier_reboot.state not in (ActionState.PROVEN, ActionState.NOT_BACK):
        return _no_action_left(machine, poll, f"{earlier_reboot}: it is not repeated")
    return _escalate_to_delete(machine, poll, answers, f"{earlier_reboot} did not fix it")


def _choose_first_action(
    machine: Machine, poll: Poll, lease_state: LeaseState, answers: TalosAnswers
) -> EscalationStep | Finding:
    """Return the remediation action for a stuck machine that has not been rebooted yet.

    This is normally a reboot. If the machine's Talos API has stayed unreachable, escalate to deleting it, if allowed.
    """
    refused = find_refused_reboots(lease_state, machine.uid)
    if len(refused) >= MAX_REFUSED_REBOOTS:
        reason = f"Talos has refused {len(refused)} reboots (the last at {refused[-1].recorded_at:%H:%M:%S} UTC)"
        return _no_action_left(machine, poll, reason)

    answer = answers.machines.get(machine.uid)
    if isinstance(answer, TalosAnswer):
        return EscalationStep(Action.REBOOT, delete_reason="", boot_time=answer.boot_time)
    if is_unreachable(answer) and has_stayed_unreachable(machine, poll):
        silent_for = format_duration(poll.now - poll.run_state.failures.talos_unreachable_since[machine.uid])
        return _escalate_to_delete(machine, poll, answers, f"cannot be rebooted: unreachable for {silent_for}")
    # A machine that does not answer cannot be rebooted. Propose it anyway, so that the rules say why it is forbidden.
    return EscalationStep(Action.REBOOT, delete_reason="")


def has_stayed_unreachable(machine: Machine, poll: Poll) -> bool:
    """Return whether every Talos API query has found the machine unreachable for at least `stuckAfter`.

    A machine that is unreachable for less time may just be restarting, or be in a state where a reboot or delete is
    unsafe.
    """
    since = poll.run_state.failures.talos_unreachable_since.get(machine.uid)
    return since is not None and poll.now - since >= poll.parameters.stuck_after


def _escalate_to_delete(machine: Machine, poll: Poll, answers: TalosAnswers, reason: str) -> EscalationStep | Finding:
    """Return the delete of a machine that a reboot cannot help, or why it is not deleted."""
    # A machine that is not known to be up to date counts as outdated.
    outdated = [*machine.outdated_reasons, *_why_spec_is_unknown(machine, poll.snapshot)]
    if outdated and not _has_left_etcd(machine, poll.snapshot, answers):
        risk = "its replacement might be built from the old template again, so its controller must replace it"
        return _no_action_left(machine, poll, f"{reason}, and it is outdated ({outdated[0]}): {risk}")

    if poll.parameters.remediate is Remediate.REBOOT:
        allow_deletion = Remedy(
            f"to let runs delete a stuck machine such as {machine.name}, with the data on its disks, set "
            "`parameters: {remediate: reboot-delete}`, and run install"
        )
        why = f"{reason}, and remediate is reboot, so it is not deleted"
        return _no_action_left(machine, poll, why, allow_deletion)
    return EscalationStep(Action.DELETE, reason)


def _why_spec_is_unknown(machine: Machine, snapshot: Snapshot) -> tuple[str, ...]:
    """Return the reasons why the run cannot determine whether the machine is up to date."""
    for pool in snapshot.pools_in_scope(machine.scope):
        if pool.name == machine.pool:
            return pool.unknown_state_reasons
    return ("its pool is not known",)


def _has_left_etcd(machine: Machine, snapshot: Snapshot, answers: TalosAnswers) -> bool:
    """Return whether a control-plane machine is proven to have left etcd.

    Remediation normally does not delete an outdated machine, but it may delete one that has left etcd.
    """
    if machine.scope is not Scope.CONTROL_PLANE:
        return False
    peers = [peer for peer in snapshot.machines_in_scope(Scope.CONTROL_PLANE) if peer.uid != machine.uid]
    return is_etcd_member(machine, peers, answers.etcd, answers.machines) is False  # None means that it is unknown


def _no_action_left(machine: Machine, poll: Poll, why: str, *other_remedies: Remedy) -> Finding:
    """Return the finding that remediation has nothing more to try, so that an operator must check the machine."""
    check = commands.inspect_machine_remedy(poll, machine)
    return Finding("R-ladder", why, remedies=(check, *other_remedies))


def is_unreachable(answer: TalosAnswer | FailedQuery | None) -> bool:
    """Return whether the machine was queried and could not be reached over the network.

    A wrong certificate or a denied request means that a host responded. A machine that was not queried, for lack of an
    address or a credential, does not count either.
    """
    return isinstance(answer, FailedQuery) and answer.reason is NoAnswerReason.UNREACHABLE


def is_answer_from(machine: Machine, answer: TalosAnswer, all_machines: Iterable[Machine]) -> bool:
    """Return whether the response came from this machine.

    The hostname must match its Node or, if it has no Node yet, must not match any other machine's.
    """
    if machine.node_name:
        return is_same_host(machine.node_name, answer.hostname)
    return not any(is_same_host(other.node_name, answer.hostname) for other in all_machines)


def is_in_maintenance_mode(answer: TalosAnswer | FailedQuery | None) -> bool:
    """Return whether the machine appears to be in Talos maintenance mode.

    Its certificate is not from the cluster's CA, so it was wiped, or its address now belongs to an unrelated machine.
    """
    return isinstance(answer, FailedQuery) and answer.reason is NoAnswerReason.UNKNOWN_AUTHORITY
