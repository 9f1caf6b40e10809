"""Look for stuck machines at each poll, and reboot or delete one if the rules allow it.

`decide_remediation` chooses the action, and `RemediationExecutor` confirms it on fresh evidence. If a check raises
`ActionWithheld`, nothing is sent, and the next poll decides afresh.

The action is recorded in the Lease before it is sent. If the pod dies in between, the next one knows that a request may
be out, and does not repeat it. Later polls look for its effect, such as a new boot time. No other action starts
meanwhile.

An *order* names the machine and the action to take. A *record* is that action's entry in the Lease. The *evidence* is a
snapshot of the cluster together with the machines' `answers` from the Talos API.
"""

from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta

from guards.core.evidence import TalosAnswer, TalosAnswers
from guards.core.lease_state import (
    Action,
    ActionState,
    RemediationRecord,
    find_unconfirmed_remediation,
    with_remediation,
    with_remediation_state,
    without_remediation,
)
from guards.core.model import Machine, Pool, Snapshot
from guards.core.poll import Poll
from guards.core.remediation.credential import unusable_credential_reason
from guards.core.remediation.decide import RemediationOrder, decide_remediation, find_down_machines, list_talos_targets
from guards.core.remediation.invariants import InvariantViolated, assert_action_is_safe, is_evidence_too_old
from guards.core.remediation.proof import determine_action_state
from guards.core.remediation.silence import record_unreachable_machines
from guards.core.rollout.advance import build_poll
from guards.core.run_state import RunState, record_action_as_progress
from guards.core.verdict import Finding, Verdict
from guards.core.wording.commands import store_talosconfig_remedy
from guards.exits import Exit
from guards.kube.access import MACHINE, WORKFLOW
from guards.kube.argo.shutdowns import not_rolling_reason
from guards.kube.capi.events import emit_remediation_event
from guards.kube.capi.marks import recheck_before_remediation
from guards.kube.errors import Conflict, Forbidden, Invalid, KubeError
from guards.kube.lease.lock import LeaseLost
from guards.kube.ports import Clock, ManagementCluster
from guards.output.journal import Journal
from guards.parameters import Parameters, Scope
from guards.probes.prober import SLOW_EVALUATION
from guards.runner.session import LeaseSession
from guards.talos.ports import (
    BadCredential,
    Channel,
    NoCredential,
    OutcomeUnknown,
    RequestRejected,
    TalosError,
    TalosMachines,
)

_TALOS_QUERY_INTERVAL = timedelta(seconds=10)  # at least, while a machine is down, however often the cluster changes


@dataclass
class Remediator:
    """Performs remediation for one step, with at most one action per poll. Not thread-safe."""

    cluster: ManagementCluster
    clock: Clock
    journal: Journal
    talos: TalosMachines
    session: LeaseSession
    relist: Callable[[], Snapshot]  # relists all kinds in a single attempt; raises KubeError
    _evidence: EvidenceReader = field(init=False)
    _executor: RemediationExecutor = field(init=False)
    _blocking_findings: tuple[Finding, ...] = ()  # why the last poll took no action, for the message of a timeout

    def __post_init__(self) -> None:
        self._evidence = EvidenceReader(self.clock, self.talos, self.session.scope, self.relist)
        self._executor = RemediationExecutor(self.cluster, self.clock, self.talos, self.session, self._evidence)

    def after_poll(self, poll: Poll, verdict: Verdict) -> tuple[Poll, Verdict]:
        """Remediate a stuck machine if that is allowed, and return the updated poll and verdict.

        The verdict reports the action or the reasons against it, and fails the run if no action is left.
        """
        if reason := credential_problem(self.talos, self.clock.now(), self.session.parameters):
            return self._report_disabled(poll, verdict, reason)
        if verdict.exit is Exit.TIMED_OUT and self._blocking_findings:
            return poll, verdict.with_findings(*self._blocking_findings)
        down_machines = find_down_machines(poll.snapshot, self.session.scope)
        if verdict.exit is not None or not self._has_work(down_machines):
            self._blocking_findings = ()
            return poll, verdict
        return self._decide_and_act(poll, verdict, down_machines)

    def _decide_and_act(self, poll: Poll, verdict: Verdict, down_machines: tuple[Machine, ...]) -> tuple[Poll, Verdict]:
        answers = self._evidence.recent_answers(poll)
        run_state = record_unreachable_machines(poll.run_state, answers, down_machines, poll.now)
        poll = replace(poll, run_state=run_state)
        self._update_pending_action(poll, answers)
        advice = decide_remediation(poll, self.session.lock.lease_state, self.session.scope, answers)
        findings = advice.findings
        if advice.order is not None:
            poll, finding = self._executor.attempt(advice.order, poll)
            findings = (finding,)

        self._blocking_findings = findings
        if advice.is_exhausted:
            main_cause = replace(findings[0], subject=str(self.session.scope))
            return poll, verdict.with_failure(Exit.REFUSED, main_cause, *findings[1:])
        return poll, replace(verdict, findings=(*verdict.findings, *findings))

    def _has_work(self, down_machines: Collection[Machine]) -> bool:
        """Return whether a machine is down, or the effect of an earlier action is not confirmed yet."""
        if down_machines:
            return True
        return find_unconfirmed_remediation(self.session.lock.lease_state) is not None

    def _report_disabled(self, poll: Poll, verdict: Verdict, why: str) -> tuple[Poll, Verdict]:
        """Add a note to the verdict that remediation is disabled because the Talos credential is unusable.

        No machine is contacted. The note does not affect the step's exit code.
        """
        self._evidence.last_answers = None
        self._blocking_findings = ()
        no_answers = TalosAnswers(poll.now, {}, {})
        poll = replace(poll, run_state=record_unreachable_machines(poll.run_state, no_answers, (), poll.now))
        finding = Finding(
            "credential", f"remediation is disabled: {why}", remedies=(store_talosconfig_remedy(poll.parameters),)
        )
        if verdict.exit is not None:
            return poll, verdict.with_findings(finding)
        self._update_pending_action(poll, no_answers)
        return poll, replace(verdict, findings=(*verdict.findings, finding))

    def _update_pending_action(self, poll: Poll, answers: TalosAnswers) -> None:
        """Check whether the pending reboot or delete has taken effect, and store its new state in the Lease.

        An earlier pod may have sent the action.
        """
        lease_state = self.session.lock.lease_state
        record = find_unconfirmed_remediation(lease_state)
        if record is None or not self.session.lock.is_held:
            return
        state = determine_action_state(record, poll, answers)
        if state is record.state:
            return
        is_stored = self.session.store(with_remediation_state(lease_state, record, state))
        if is_stored:
            self.journal.log_line(poll.now, Finding("act", str(replace(record, state=state))))


@dataclass
class EvidenceReader:
    """Queries the machines for one step, and keeps their latest answers."""

    clock: Clock
    talos: TalosMachines
    scope: Scope
    relist: Callable[[], Snapshot]  # relists all kinds in a single attempt; raises KubeError
    last_answers: TalosAnswers | None = None

    def recent_answers(self, poll: Poll) -> TalosAnswers:
        if self.last_answers is None or poll.now - self.last_answers.begun_at >= _TALOS_QUERY_INTERVAL:
            self.last_answers = self.talos.ask(list_talos_targets(poll, self.scope))
        return self.last_answers

    def read_fresh(self, poll: Poll) -> tuple[Snapshot, TalosAnswers]:
        """Ask the machines, and reread the cluster."""
        self.last_answers = self.talos.ask(list_talos_targets(poll, self.scope))
        began_at = self.clock.now()
        snapshot = self.relist()
        if snapshot.taken_at - began_at > SLOW_EVALUATION:
            # Reading the cluster was slow. Query Talos again, or its answers would be too old to act on.
            self.last_answers = self.talos.ask(list_talos_targets(poll, self.scope))
        return snapshot, self.last_answers


class ActionWithheld(Exception):
    """Raised when a remediation action is withheld, before anything was done. The message is the reason."""


@dataclass
class RemediationExecutor:
    """Checks, records and sends the actions that `Remediator` has decided on."""

    cluster: ManagementCluster
    clock: Clock
    talos: TalosMachines
    session: LeaseSession
    evidence: EvidenceReader

    @property
    def parameters(self) -> Parameters:
        return self.session.parameters

    def attempt(self, order: RemediationOrder, poll: Poll) -> tuple[Poll, Finding]:
        """Attempt one reboot or delete, and return a finding with its result or with the reason why it was not sent.

        If an error occurs before the request is sent, no machine is touched.
        """
        try:
            with self._open_channel(order) as channel:
                snapshot, answers = self.evidence.read_fresh(poll)
                poll = self._update_silences(poll, snapshot, answers)
                order, snapshot = self._confirm_order(order, poll.run_state, snapshot, answers)
                fresh_poll = replace(poll, snapshot=snapshot)
                pool = _pool_of(order.machine, snapshot)

                self._require_authority(order, pool)
                record = self._record_intent(order, fresh_poll, pool)
                self._require_still_safe(order, record, fresh_poll, answers)
                action_state = self._send(order, record, channel)
        except Forbidden:
            raise  # a revoked permission ends the run
        except (ActionWithheld, KubeError, LeaseLost, TalosError) as error:
            return poll, Finding("R-withheld", f"Machine {order.machine.name} is stuck, remediation deferred: {error}")

        description = f"our {record.action} of {record.machine_name}"
        run_state = record_action_as_progress(poll.run_state, order.machine.scope, self.clock.now(), description)
        lease_state = self.session.build_lease_state(replace(fresh_poll, run_state=run_state))
        self.session.store(with_remediation_state(lease_state, record, action_state))

        updated_record = replace(record, state=action_state)
        emit_remediation_event(self.cluster, self.clock, self.parameters, fresh_poll.snapshot, updated_record)
        return replace(poll, run_state=run_state), Finding("act", f"{updated_record}: {order.evidence}")

    @contextmanager
    def _open_channel(self, order: RemediationOrder) -> Iterator[Channel | None]:
        """Yield a Talos connection to the machine if the action is a reboot, or else None.

        Call this before the final safety checks. Connecting to a stuck machine is slow, and connecting after the checks
        would leave their results outdated.
        """
        if reason := credential_problem(self.talos, self.clock.now(), self.parameters):
            raise ActionWithheld(reason)
        if order.step.action is not Action.REBOOT:
            yield None
            return

        answers = self.evidence.last_answers
        answer = answers.machines.get(order.machine.uid) if answers else None
        if not isinstance(answer, TalosAnswer):
            raise ActionWithheld("it has just stopped answering")
        with closing(self.talos.connect(answer)) as channel:
            yield channel

    def _update_silences(self, poll: Poll, snapshot: Snapshot, answers: TalosAnswers) -> Poll:
        """Return the poll with the fresh evidence on which machines are unreachable.

        The result must be kept even if the action is withheld, because a sign of life restarts the wait for a delete.
        """
        down_machines = find_down_machines(snapshot, self.session.scope)
        run_state = record_unreachable_machines(poll.run_state, answers, down_machines, snapshot.taken_at)
        return replace(poll, run_state=run_state)

    def _confirm_order(
        self, order: RemediationOrder, run_state: RunState, snapshot: Snapshot, answers: TalosAnswers
    ) -> tuple[RemediationOrder, Snapshot]:
        """Confirm on fresh evidence that a planned reboot or delete is still the right action.

        Raise ActionWithheld if the decision has changed, or if the machine has rebooted meanwhile.
        """
        poll = build_poll(run_state, snapshot, self.parameters)
        advice = decide_remediation(poll, self.session.lock.lease_state, self.session.scope, answers)

        new_order = advice.order
        if new_order is None or not _is_same_action(new_order, order):
            raise ActionWithheld(_join_findings(advice.findings) or "it has just made progress")
        if new_order.step.boot_time != order.step.boot_time:
            raise ActionWithheld("it has just booted by itself")
        return new_order, poll.snapshot

    def _require_authority(self, order: RemediationOrder, pool: Pool) -> None:
        """Raise ActionWithheld unless this run still holds the Lease, and its Workflow is still running.

        The action is also cancelled by any of these changes since the last poll: a paused Cluster or pool, a
        `capi-rollout/hold` annotation, or a change to the Machine.
        """
        if self.session.not_held_reason or not self.session.lock.confirm_unchanged():
            problem = self.session.not_held_reason or "the Lease has just been written by another process of this run"
            raise ActionWithheld(problem)
        workflow = self.cluster.get(WORKFLOW, self.parameters.workflow_namespace, self.parameters.workflow_name)
        record = self.session.lock.request_record
        if reason := not_rolling_reason(workflow, record, self.parameters, str(self.session.scope)):
            raise ActionWithheld(reason)
        if recent_change := recheck_before_remediation(self.cluster, self.parameters, order.machine, pool):
            raise ActionWithheld(recent_change)

    def _record_intent(self, order: RemediationOrder, poll: Poll, pool: Pool) -> RemediationRecord:
        """Record the action in the Lease, or raise ActionWithheld. It must never be sent before it is recorded."""
        record = RemediationRecord(
            action=order.step.action,
            machine_name=order.machine.name,
            machine_uid=order.machine.uid,
            recorded_at=self.clock.now(),
            run_uid=self.parameters.workflow_uid,
            pool_uid=pool.uid,
            pool_generation=pool.generation,
            state=ActionState.INTENDED,
            boot_time=order.step.boot_time,
            evidence=order.evidence,
        )
        if not self.session.store(with_remediation(self.session.build_lease_state(poll), record)):
            raise ActionWithheld("the action could not be recorded in the Lease")
        return record

    def _require_still_safe(
        self, order: RemediationOrder, record: RemediationRecord, poll: Poll, answers: TalosAnswers
    ) -> None:
        """Just before a reboot or delete, check that the observed state is recent and the safety invariants hold.

        If the check fails, remove the action's record from the Lease, and raise. This cannot be left to a later
        pod, which would not know that the request was never sent.
        """
        if is_evidence_too_old(poll.snapshot, answers, self.clock.now(), self.clock.server_ahead()):
            self._withdraw(record)
            raise ActionWithheld("the safety checks expired before the call")
        try:
            assert_action_is_safe(order, poll, answers, self.session.lock.lease_state)
        except InvariantViolated:
            self._withdraw(record)
            raise

    def _withdraw(self, record: RemediationRecord) -> None:
        """Delete the Lease's record of a reboot or delete that was never sent.

        The write is a compare-and-swap. If it fails, the record stays and counts against the remediation budget.
        """
        self.session.store(without_remediation(self.session.lock.lease_state, record))

    def _send(self, order: RemediationOrder, record: RemediationRecord, channel: Channel | None) -> ActionState:
        """Send the reboot or delete request, and return whether it was sent, was refused or has an unknown outcome.

        `channel` is None for a delete. The action's record stays in the Lease, even if the outcome is unknown.
        """
        try:
            if channel is not None:
                channel.reboot(self.parameters.reboot_mode)
            else:
                machine = order.machine
                namespace = self.parameters.cluster_namespace
                self.cluster.delete(MACHINE, namespace, machine.name, machine.uid, machine.resource_version)
        except Forbidden:
            self.session.store(with_remediation_state(self.session.lock.lease_state, record, ActionState.REFUSED))
            raise
        except RequestRejected, Conflict, Invalid:
            return ActionState.REFUSED
        except OutcomeUnknown, KubeError:  # also NotFound: the Machine is gone, and who deleted it is not known
            return ActionState.UNKNOWN
        return ActionState.SENT


def _pool_of(machine: Machine, snapshot: Snapshot) -> Pool:
    return next(pool for pool in snapshot.pools_in_scope(machine.scope) if pool.name == machine.pool)


def _is_same_action(order: RemediationOrder, other: RemediationOrder) -> bool:
    return order.machine.uid == other.machine.uid and order.step.action == other.step.action


def _join_findings(findings: Iterable[Finding]) -> str:
    return "; ".join(str(finding) for finding in findings)


def credential_problem(talos: TalosMachines, now: datetime, parameters: Parameters) -> str | None:
    """Return why the Talos credential must not be used now, or None if it is usable.

    It is read each time, because the Secret can change.
    """
    try:
        return unusable_credential_reason(talos.credential(), now, parameters)
    except (NoCredential, BadCredential) as error:
        return str(error)
