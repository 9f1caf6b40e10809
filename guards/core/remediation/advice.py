"""Decide whether and how to remediate a stuck machine: reboot first, and delete only if that did not help.

The function `candidate` finds the stuck machine, `rung` chooses between reboot and delete, and `objections` lists the
reasons that forbid the action. If any data is missing, old or ambiguous, the run waits and takes no action.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta

from guards.core.evidence import Answer, Round, Target, Unanswered
from guards.core.lease_state import Action, LeaseState, RemediationRecord, State, open_act, spent
from guards.core.model import Machine, Ready, Snapshot
from guards.core.poll import Poll, age, is_hidden
from guards.core.remediation.ladder import Rung, has_stayed_silent, is_itself, is_unreachable, rung
from guards.core.remediation.objections import Case, beside, may_come_up, objections
from guards.core.run_state import RunState
from guards.core.verdict import Finding
from guards.parameters import Scope
from guards.shared.durations import format_duration
from guards.shared.remedies import safe

PROOF_PERIOD = timedelta(minutes=5)
"""How long to wait for a requested reboot or delete to take effect.

After that, the request is assumed not to have been carried out.
"""
BOOT_TOLERANCE = timedelta(seconds=30)
"""The clock tolerance for confirming a reboot: a boot that began this long before the action may
still be its effect.
"""
UNASKED = timedelta(minutes=5)
"""The longest allowed gap between two Talos queries of the machines.

After a longer gap, the time for which a machine has been unreachable starts again from zero.
"""


@dataclass(frozen=True, slots=True)
class Order:
    """A remediation action that no rule forbids, with its target machine."""

    rung: Rung
    machine: Machine
    why: str
    """A one-line summary of the evidence that justifies the reboot or delete (invariant `named-evidence`)."""


@dataclass(frozen=True, slots=True)
class Advice:
    """The decision, at one poll, on whether to reboot or delete a stuck machine of the control plane or the workers."""

    order: Order | None = None
    findings: tuple[Finding, ...] = ()
    exhausted: bool = False
    """Whether the run has no reboot or delete left that could help. The run then ends and reports `findings`."""


NOTHING = Advice()


def suspects(snapshot: Snapshot, scope: Scope) -> tuple[Machine, ...]:
    """Return the scope's machines that are confirmed not Ready and are neither deleting nor updating."""
    return tuple(m for m in snapshot.machines_of(scope) if _is_suspect(m))


def _is_suspect(machine: Machine) -> bool:
    busy = machine.deleting_since is not None or machine.updating
    return machine.ready is not Ready.TRUE and not is_hidden(machine) and not busy


def targets(poll: Poll, scope: Scope) -> tuple[Target, ...]:
    """Return the machines whose Talos API must be queried before a remediation action in `scope`."""
    return tuple(
        Target(m.uid, m.name, m.node, m.addresses, m.scope is Scope.CONTROL_PLANE)
        for each in beside(poll, scope)
        for m in poll.snapshot.machines_of(each)
    )


def note_answers(memory: RunState, answers: Round, watched: tuple[Machine, ...], now: datetime) -> RunState:
    """Return the run state, updated with the time since which each `watched` machine has been unreachable.

    `answers` holds the latest Talos responses.
    """
    unbroken = memory.asked_at is not None and now - memory.asked_at <= UNASKED
    before = memory.silent_since if unbroken or memory.asked_at is None else {}
    silent = [m.uid for m in watched if _is_silent(m, answers)]
    return replace(memory, silent_since={uid: before.get(uid, now) for uid in silent}, asked_at=now)


def _is_silent(machine: Machine, answers: Round) -> bool:
    """Return whether both the machine's kubelet and its Talos API are unresponsive, while most other machines respond.

    If the kubelet still reports, only the route from this pod to the Talos API is broken.
    """
    return (
        machine.kubelet_silent
        and is_unreachable(answers.machines.get(machine.uid))
        and _others_answer(machine, answers)
    )


def _others_answer(machine: Machine, answers: Round) -> bool:
    """Return whether most of the other machines responded to their Talos API queries. False if none was queried.

    If they are silent too, the fault may be in this pod's network and not in `machine`.
    """
    others = [answer for uid, answer in answers.machines.items() if uid != machine.uid]
    return 2 * sum(isinstance(answer, Answer) for answer in others) > len(others)


def stuck_since(machine: Machine, poll: Poll, ledger: LeaseState) -> datetime:
    """Return the time since which a down machine counts as stuck.

    That is the latest of four events: the machine reached a new lifecycle stage, the run saw it go down, it was last
    remediated, or its Ready condition last changed.

    The Ready condition reveals a machine that recovered and failed again between two polls. If the condition has no
    timestamp, the current time is used.
    """
    acts = [act.at for act in ledger.acts if act.uid == machine.uid and not act.given_back]
    failed = poll.now - age(machine.ready_since or poll.snapshot.server_time, poll)
    return max(poll.memory.milestones[machine.uid].at, poll.memory.down_since[machine.uid], failed, *acts)


def candidate(poll: Poll, ledger: LeaseState, scope: Scope) -> Machine | None:
    """Return the scope's first machine that has been down for `stuckAfter` without any progress, or None."""
    for machine in suspects(poll.snapshot, scope):
        if poll.now - stuck_since(machine, poll, ledger) >= poll.parameters.stuck_after:
            return machine
    return None


def proof_of(act: RemediationRecord, poll: Poll, answers: Round) -> State:
    """Check whether this poll shows that a reboot or delete took effect, and return the action's new state, such as
    PROVEN.
    """
    now = poll.now
    machine = next((m for m in poll.snapshot.machines if m.uid == act.uid), None)
    own = answers.machines.get(act.uid)
    if act.action is Action.DELETE:
        if machine is None or machine.deleting_since is not None:
            return State.PROVEN
        return State.UNPROVEN if now - act.at >= PROOF_PERIOD else act.state
    if machine is None:
        return State.UNPROVEN
    if isinstance(own, Answer) and is_itself(machine, own, poll.snapshot.machines):
        if _has_booted_since(act, own, answers.begun_at):
            return State.PROVEN
        if now - act.at >= PROOF_PERIOD:
            return State.UNPROVEN
    return State.NOT_BACK if has_stayed_silent(machine, poll) else act.state


def _has_booted_since(act: RemediationRecord, own: Answer, asked_at: datetime) -> bool:
    """Return whether the machine has rebooted since the remediation action. Its boot time and its uptime must both show
    it.

    The boot time alone is not enough, because setting a clock shifts it. So the uptime must also be lower than it was
    at the time of the action.
    """
    since, before = act.at - BOOT_TOLERANCE, datetime.fromtimestamp(act.boot_time, UTC)
    booted = datetime.fromtimestamp(own.boot_time, UTC)
    return min(booted, asked_at - own.up_for) >= since and own.up_for < act.at - before


def advise(poll: Poll, ledger: LeaseState, scope: Scope, answers: Round) -> Advice:
    """Decide whether to reboot or delete a stuck machine, given a poll and the machines' Talos API responses.

    The caller must first update the run state with this poll and these responses.
    """
    pending = open_act(ledger)
    if pending is not None:
        return Advice(findings=(Finding("act", f"{pending}: waiting for confirmation"),))
    stuck = candidate(poll, ledger, scope)
    if stuck is None:
        return NOTHING

    def against(*findings: Finding, exhausted: bool) -> Advice:
        return Advice(findings=tuple(_about(stuck, poll, ledger, one) for one in findings), exhausted=exhausted)

    ends = stuck.uid not in poll.memory.down_before or not _goes_on(poll, scope)
    next_rung = rung(stuck, poll, ledger, answers)
    if isinstance(next_rung, Finding):
        return against(next_rung, exhausted=ends)
    case = Case(stuck, next_rung, poll, ledger, answers)
    over = list(_budget(poll, ledger))
    if over and not may_come_up(case):
        return against(*over, exhausted=ends)
    if forbidden := list(objections(case)) or over:
        return against(*forbidden, exhausted=False)
    return Advice(Order(next_rung, stuck, evidence(case)))


def _goes_on(poll: Poll, scope: Scope) -> bool:
    """Return whether the rollout of the control plane or workers (`scope`) made progress within the `stuckAfter`
    timeout.

    One stuck machine need not stop a rollout: if the budget allows two to be down, the others can still be replaced.
    """
    return poll.now - poll.memory.progress[scope].at < poll.parameters.stuck_after


def _budget(poll: Poll, ledger: LeaseState) -> Iterator[Finding]:
    gone, allowed = spent(ledger, poll.snapshot), poll.parameters.max_remediations
    if len(gone) >= allowed:
        acts = "; ".join(str(act) for act in gone[-3:])
        yield Finding(
            "R-budget",
            f"maxRemediations is {allowed} per generation and in 24 h, {len(gone)} done ({acts})",
            remedies=(safe("repair the stuck machine manually"),),
        )


def _about(machine: Machine, poll: Poll, ledger: LeaseState, finding: Finding) -> Finding:
    since = stuck_since(machine, poll, ledger)
    return Finding(
        finding.rule,
        f"Machine {machine.name} has been stuck since {since:%H:%M:%S} UTC (last: {_last(machine, poll.memory)}), "
        f"not remediated: {finding.text}",
        remedies=finding.remedies,
    )


def _last(machine: Machine, memory: RunState) -> str:
    return str(memory.milestones[machine.uid].rank)


def evidence(case: Case) -> str:
    """Return one line with the evidence that justifies a reboot or delete.

    It gives how long the machine has been stuck, how it and its peers responded, its UID and resourceVersion, and the
    time of the poll.
    """
    machine, own, memory, now = case.machine, case.own, case.poll.memory, case.poll.now
    since = format_duration(now - stuck_since(machine, case.poll, case.ledger))
    talos = f"stage {own.stage}, booted at {_instant(own.boot_time)}" if isinstance(own, Answer) else "no answer"
    machines, etcd = case.answers.machines, case.answers.etcd
    others = [uid for uid, answer in machines.items() if uid != machine.uid and isinstance(answer, Answer)]
    members = [uid for uid, view in etcd.items() if uid != machine.uid and not isinstance(view, Unanswered)]
    quorum = f", etcd confirmed by {len(members)} members" if members else ""
    before = f"{case.rung.reason}; " if case.rung.reason else ""
    if case.deletion and case.deletion.endless_drain:
        before += "its drain has no timeout (nodeDrainTimeoutSeconds); "
    return (
        f"{before}no progress for {since} (last: {_last(machine, memory)}), Talos: {talos}; {len(others)} others "
        f"available and answering{quorum}; UID {machine.uid}, resourceVersion {machine.resource_version}, seen at "
        f"{now:%H:%M:%S} UTC"
    )


def _instant(unix: int) -> str:
    return f"{datetime.fromtimestamp(unix, UTC):%Y-%m-%d %H:%M:%S} UTC"
