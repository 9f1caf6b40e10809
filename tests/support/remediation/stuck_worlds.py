"""Builders of remediation inputs: one machine stuck for two hours, all others provably healthy, and
small variations.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from datetime import datetime
from functools import cache

from guards.core.evidence import EtcdMemberInfo, EtcdView, FailedQuery, TalosAnswer, TalosAnswers
from guards.core.lease_state import Action, ActionState, LeaseState, RemediationRecord, with_remediation
from guards.core.model import Machine, Snapshot
from guards.core.poll import Poll
from guards.core.remediation.decide import RemediationOrder, decide_remediation
from guards.core.remediation.invariants import InvariantViolated, assert_action_is_safe
from guards.core.remediation.ladder import EscalationStep
from guards.core.remediation.objections import RemediationCase, find_action_objections
from guards.core.remediation.silence import record_unreachable_machines
from guards.core.rollout.advance import build_poll
from guards.core.run_state import RunState
from guards.core.verdict import Finding
from guards.parameters import Parameters, Scope
from tests.support.core.builders import CP, NOON, after, down, machine, parameters, snapshot

HOUR = 3600


def plant(scope: Scope, count: int = 3) -> tuple[Machine, ...]:
    """Return the healthy machines of a scope. The first is the one that will be stuck."""
    letter = "cp" if scope is CP else "w"
    return tuple(
        machine(f"{letter}-{n}", addresses=(f"10.0.{0 if scope is CP else 1}.{n}",), created_at=after(-3 * HOUR))
        for n in range(1, count + 1)
    )


def answer(one: Machine, booted: datetime, at: datetime = NOON) -> TalosAnswer:
    return TalosAnswer(
        (*one.addresses, "10.0.0.99")[0], one.node_name, "v1.12.4", int(booted.timestamp()), at - booted, "running"
    )


def etcd_of(machines: tuple[Machine, ...]) -> dict[str, EtcdView | FailedQuery]:
    members = tuple(
        EtcdMemberInfo(100 + n, one.node_name, False, (f"https://{one.addresses[0]}:2380",))
        for n, one in enumerate(machines)
    )
    return {one.uid: EtcdView(100 + n, 101, False, (), (), members) for n, one in enumerate(machines)}


@dataclass(frozen=True)
class Stuck:
    """All inputs of a remediation decision about one stuck machine."""

    scope: Scope
    before: RunState
    """The run state from all polls before the last."""
    snapshot: Snapshot
    answers: TalosAnswers
    lease_state: LeaseState
    parameters: Parameters

    @property
    def target(self) -> Machine:
        return self.snapshot.machines_in_scope(self.scope)[0]

    @property
    def others(self) -> tuple[Machine, ...]:
        return self.snapshot.machines_in_scope(self.scope)[1:]

    @property
    def run_state(self) -> RunState:
        """The run state updated with the last poll and the last Talos API responses."""
        folded = build_poll(self.before, self.snapshot, self.parameters).run_state
        return record_unreachable_machines(
            folded, self.answers, self.snapshot.machines_in_scope(self.scope), self.snapshot.taken_at
        )

    def order(self) -> RemediationOrder | None:
        """Return the remediation action that these inputs lead to, or None."""
        return decide_remediation(self.poll(), self.lease_state, self.scope, self.answers).order

    def poll(self, run_state: RunState | None = None) -> Poll:
        """Return the last Poll, with its own run state or the given one."""
        return Poll(self.snapshot, run_state or self.run_state, self.parameters)

    def objections(self, rung: EscalationStep, run_state: RunState | None = None) -> list[Finding]:
        """Return the findings that forbid this remediation step (reboot or delete) on the stuck machine."""
        poll = self.poll(run_state)
        return list(find_action_objections(RemediationCase(self.target, rung, poll, self.lease_state, self.answers)))

    def against(self, rung: EscalationStep, run_state: RunState | None = None) -> set[str]:
        """Return the IDs of the rules that forbid this remediation step (reboot or delete) on the stuck machine."""
        return {finding.rule for finding in self.objections(rung, run_state)}

    def violated(self, rung: EscalationStep, run_state: RunState | None = None) -> str:
        """Return the error from the safety check that runs just before the reboot or delete call.

        Empty if the check passes.
        """
        order = RemediationOrder(rung, self.target, "stuck since 10:00, seen at 12:00")
        lease_state = with_remediation(
            self.lease_state, _act(rung.action, self.target, self.snapshot.taken_at, rung.boot_time)
        )
        try:
            assert_action_is_safe(order, self.poll(run_state), self.answers, lease_state)
        except InvariantViolated as error:
            return str(error)
        return ""

    def with_machine(self, number: int, **changes: object) -> Stuck:
        """Return a copy in which machine `number` of the scope has these changes at the last poll.

        Number 0 is the stuck machine.
        """
        wanted = self.snapshot.machines_in_scope(self.scope)[number].uid
        machines = tuple(
            replace(m, **changes) if m.uid == wanted else m  # type: ignore[arg-type]
            for m in self.snapshot.machines
        )
        return replace(self, snapshot=replace(self.snapshot, machines=machines))

    def with_answer(self, number: int, told: TalosAnswer | FailedQuery | None) -> Stuck:
        uid = self.snapshot.machines_in_scope(self.scope)[number].uid
        return replace(self, answers=replace(self.answers, machines=_put(self.answers.machines, uid, told)))

    def with_etcd(self, number: int, told: EtcdView | FailedQuery | None) -> Stuck:
        uid = self.snapshot.machines_in_scope(self.scope)[number].uid
        return replace(self, answers=replace(self.answers, etcd=_put(self.answers.etcd, uid, told)))

    def with_cluster(self, **changes: object) -> Stuck:
        cluster = replace(self.snapshot.cluster, **changes)  # type: ignore[arg-type]
        return replace(self, snapshot=replace(self.snapshot, cluster=cluster))


def _put(rows: Mapping[str, object], uid: str, told: object) -> dict[str, object]:  # type: ignore[misc]
    kept = {key: row for key, row in rows.items() if key != uid}
    return kept if told is None else {**kept, uid: told}


def rung(action: Action) -> EscalationStep:
    return EscalationStep(action, "", int(booted(action).timestamp()) if action is Action.REBOOT else 0)


def booted(action: Action) -> datetime:
    """Return the stuck machine's boot time: long ago if `action` is a reboot, or that of the earlier, unsuccessful
    reboot if it is a delete.
    """
    return after(-2.5 * HOUR) if action is Action.REBOOT else after(-89 * 60)


@cache
def stuck(scope: Scope, action: Action, **changes: object) -> Stuck:
    """Return the inputs that lead to this remediation action."""
    told = parameters(**{"maxRemediations": "3", "nodeName": "management-1", "scope": str(scope), **changes})
    well = plant(scope)
    ill = down(well[0].name, addresses=well[0].addresses, created_at=well[0].created_at, ready_since=after(-2 * HOUR))
    machines = (ill, *well[1:])

    def round_at(at: datetime) -> TalosAnswers:
        answers = {one.uid: answer(one, after(-3 * HOUR), at) for one in well[1:]}
        answers[ill.uid] = answer(ill, booted(action), at)
        return TalosAnswers(at, answers, etcd_of(machines) if scope is CP else {})

    run_state = build_poll(RunState(started_at=after(-3 * HOUR)), snapshot(*well, at=after(-3 * HOUR)), told).run_state
    for second in (-2 * HOUR, -2 * HOUR + 30, *range(-600, 0, 30)):
        run_state = build_poll(run_state, snapshot(*machines, at=after(second)), told).run_state
        run_state = record_unreachable_machines(run_state, round_at(after(second)), machines, after(second))
    sent = after(-90 * 60)
    rebooted = replace(_act(Action.REBOOT, ill, sent, int(after(-150 * 60).timestamp())), state=ActionState.PROVEN)
    acts = () if action is Action.REBOOT else (rebooted,)
    return Stuck(scope, run_state, snapshot(*machines), round_at(NOON), LeaseState(remediations=acts), told)


def _act(action: Action, target: Machine, at: datetime, boot_time: int) -> RemediationRecord:
    return RemediationRecord(
        action, target.name, target.uid, at, "run-1", f"uid-{target.scope}", 1, ActionState.INTENDED, boot_time
    )
