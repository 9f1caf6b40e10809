"""Remediation escalation: choose a stuck machine's next action (reboot, then delete), or report why none is left."""

from collections.abc import Iterable
from dataclasses import dataclass

from guards.core.evidence import Answer, NoAnswer, Round, Unanswered, same_host
from guards.core.gate import commands
from guards.core.lease_state import REFUSALS, Action, LeaseState, State, act_on, refusals
from guards.core.model import Machine, Snapshot
from guards.core.poll import Poll
from guards.core.remediation.quorum import is_member
from guards.core.verdict import Finding
from guards.parameters import Remediate, Scope
from guards.shared.durations import format_duration
from guards.shared.remedies import inspection


@dataclass(frozen=True, slots=True)
class Rung:
    """The next remediation action in the escalation from reboot to delete."""

    action: Action
    reason: str
    """The reason why the machine is to be deleted. Empty if the action is a reboot."""
    boot_time: int = 0
    """The machine's boot time before the reboot, in Unix seconds."""


def rung(machine: Machine, poll: Poll, ledger: LeaseState, answers: Round) -> Rung | Finding:
    """Return the next remediation action (reboot or delete) for a stuck machine.

    If this run has nothing left to try, return a Finding that explains why.
    """
    deleted, rebooted = (act_on(ledger, machine.uid, action) for action in (Action.DELETE, Action.REBOOT))
    if deleted is not None:
        return _exhausted(machine, poll, f"{deleted}: it is not repeated")
    if rebooted is None:
        return _reboot(machine, poll, ledger, answers)
    if rebooted.state not in (State.PROVEN, State.NOT_BACK):
        return _exhausted(machine, poll, f"{rebooted}: it is not repeated")
    return _delete(machine, poll, answers, f"{rebooted} did not fix it")


def _reboot(machine: Machine, poll: Poll, ledger: LeaseState, answers: Round) -> Rung | Finding:
    """Return the remediation action for a stuck machine that has not been rebooted yet.

    This is normally a reboot. If the machine's Talos API has stayed unreachable, escalate to deleting it, if allowed.
    """
    refused = refusals(ledger, machine.uid)
    if len(refused) >= REFUSALS:
        reason_why = f"Talos has refused {len(refused)} reboots (the last at {refused[-1].at:%H:%M:%S} UTC)"
        return _exhausted(machine, poll, reason_why)
    own = answers.machines.get(machine.uid)
    if isinstance(own, Answer):
        return Rung(Action.REBOOT, "", own.boot_time)
    if not is_unreachable(own) or not has_stayed_silent(machine, poll):
        return Rung(Action.REBOOT, "")
    silent = format_duration(poll.now - poll.memory.silent_since[machine.uid])
    return _delete(machine, poll, answers, f"cannot be rebooted: unreachable for {silent}")


def has_stayed_silent(machine: Machine, poll: Poll) -> bool:
    """Return whether every Talos API query has found the machine unreachable for at least `stuckAfter`.

    A machine that is unreachable for less time may just be restarting, or be in a state where a reboot or delete is
    unsafe.
    """
    since = poll.memory.silent_since.get(machine.uid)
    return since is not None and poll.now - since >= poll.parameters.stuck_after


def _delete(machine: Machine, poll: Poll, answers: Round, reason: str) -> Rung | Finding:
    if poll.parameters.remediate is Remediate.REBOOT:
        return _exhausted(machine, poll, f"{reason}, and remediate is reboot, so it is not deleted")
    outdated = [*machine.outdated, *_unknown(machine, poll.snapshot)]
    if outdated and not left_etcd(machine, poll.snapshot, answers):
        return _exhausted(
            machine,
            poll,
            f"{reason}, and it is outdated ({outdated[0]}): its replacement might be built from the old "
            "template again, so its controller must replace it",
        )
    return Rung(Action.DELETE, reason)


def _unknown(machine: Machine, snapshot: Snapshot) -> list[str]:
    """Return the reasons why the run cannot tell whether the machine is up to date.

    Remediation treats a machine with any such reason as outdated.
    """
    pools = [pool for pool in snapshot.pools_of(machine.scope) if pool.name == machine.pool]
    return [why for pool in pools for why in pool.unknown] if pools else ["its pool is not known"]


def left_etcd(machine: Machine, snapshot: Snapshot, answers: Round) -> bool:
    """Return whether a control-plane machine is proven to have left etcd.

    Remediation normally does not delete an outdated machine, but it may delete one that has left etcd.
    """
    if machine.scope is not Scope.CONTROL_PLANE:
        return False
    others = [m for m in snapshot.machines_of(Scope.CONTROL_PLANE) if m.uid != machine.uid]
    return is_member(machine, others, answers.etcd, answers.machines) is False


def _exhausted(machine: Machine, poll: Poll, why: str) -> Finding:
    check = inspection(f"check {machine.name}", commands.describe_machines(poll, machine))
    return Finding("R-ladder", why, remedies=(check,))


def is_unreachable(answer: Answer | Unanswered | None) -> bool:
    """Return whether the machine was queried and could not be reached over the network.

    A wrong certificate or a denied request means that a host responded. A machine that was not queried, for lack of an
    address or a credential, does not count either.
    """
    return isinstance(answer, Unanswered) and answer.why is NoAnswer.UNREACHABLE


def is_itself(machine: Machine, answer: Answer, everybody: Iterable[Machine]) -> bool:
    """Return whether the response came from this machine.

    The hostname must match its Node or, if it has no Node yet, must not match any other machine's.
    """
    if machine.node:
        return same_host(machine.node, answer.hostname)
    return not any(same_host(other.node, answer.hostname) for other in everybody)


def is_maintenance(answer: Answer | Unanswered | None) -> bool:
    """Return whether the machine appears to be in Talos maintenance mode, because its certificate is not from the
    cluster's CA.

    Either the machine was wiped, or its address now belongs to an unrelated machine.
    """
    return isinstance(answer, Unanswered) and answer.why is NoAnswer.UNKNOWN_AUTHORITY
