"""Carry out the decision to reboot or delete a stuck machine.

First recheck the evidence, confirm that this run holds the Lease, and record the intended action. Then send the request
once, and verify its effect.

An `Order` is the decision for one machine, and its `rung` is the stage of the escalation: a reboot or a delete. An
*act* is the record of such an action in the Lease. A `Round` has the machines' answers to one set of Talos API queries.
"""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from datetime import datetime, timedelta

from guards.core.evidence import Answer, Round
from guards.core.lease_state import Action, RemediationRecord, State, open_act, settled, with_act, withdrawn
from guards.core.model import Pool, Snapshot
from guards.core.poll import Poll
from guards.core.remediation.advice import Order, advise, suspects, targets
from guards.core.remediation.credential import unusable
from guards.core.remediation.invariants import Violated, assert_before_act, too_old
from guards.core.remediation.proof import proof_of
from guards.core.remediation.silence import note_answers
from guards.core.rollout.advance import advance
from guards.core.run_state import RunState, acted
from guards.core.verdict import Finding, Verdict
from guards.exits import Exit
from guards.kube.access import MACHINE, WORKFLOW
from guards.kube.argo.run_status import why_not_rolling
from guards.kube.capi.events import announce
from guards.kube.capi.marks import why_not_now
from guards.kube.errors import Conflict, Forbidden, Invalid, KubeError
from guards.kube.lease.lock import Lost
from guards.kube.ports import Clock, ManagementCluster
from guards.output.journal import Journal
from guards.parameters import Parameters, Scope
from guards.probes.prober import SLOW
from guards.runner.session import LeaseSession
from guards.talos.ports import BadCredential, Channel, NoCredential, Refused, TalosError, TalosMachines, Unproven

ASK_EVERY = timedelta(seconds=10)
"""The minimum interval between Talos API queries while a machine is down, however often the cluster changes."""


class Withheld(Exception):
    """Raised when a remediation action is withheld, before anything was done. The message is the reason."""


@dataclass
class Remediator:
    """Performs remediation for one step, with at most one action per poll. Not thread-safe."""

    cluster: ManagementCluster
    clock: Clock
    journal: Journal
    talos: TalosMachines
    session: LeaseSession
    relist: Callable[[], Snapshot]
    """A function that relists all kinds in a single attempt. Raises KubeError."""
    _answers: Round | None = None
    _objections: tuple[Finding, ...] = ()
    """The findings that forbade an action at the last poll, for the status message of a run that times out."""

    @property
    def parameters(self) -> Parameters:
        return self.session.parameters

    @property
    def step(self) -> Scope:
        return self.session.step

    def after_poll(self, poll: Poll, verdict: Verdict) -> tuple[Poll, Verdict]:
        """Remediate a stuck machine if that is allowed, and return the updated poll and verdict.

        The verdict reports the action or the reasons against it, and fails the run if no action is left.
        """
        if reason := credential_problem(self.talos, self.clock.now(), self.parameters):
            return self._report_disabled(poll, verdict, reason)
        if verdict.exit is Exit.TIMED_OUT and self._objections:
            return poll, verdict.adding(*self._objections)
        suspect_machines = suspects(poll.snapshot, self.step)
        if verdict.exit is not None or not (suspect_machines or open_act(self.session.fence.lease_state)):
            self._objections = ()
            return poll, verdict

        answers = self._query_machines(poll)
        poll = replace(poll, run_state=note_answers(poll.run_state, answers, suspect_machines, poll.now))
        self._update_pending_action(poll, answers)
        advice = advise(poll, self.session.fence.lease_state, self.step, answers)
        findings = advice.findings
        if advice.order is not None:
            poll, finding = self._attempt(advice.order, poll)
            findings = (finding,)

        self._objections = findings
        if advice.exhausted:
            return poll, verdict.failing(Exit.REFUSED, replace(findings[0], subject=str(self.step)), *findings[1:])
        return poll, replace(verdict, findings=(*verdict.findings, *findings))

    def _report_disabled(self, poll: Poll, verdict: Verdict, why: str) -> tuple[Poll, Verdict]:
        """Add a note to the verdict that remediation is disabled because the Talos credential is unusable.

        No machine is contacted. The note does not affect the step's exit code.
        """
        self._answers = None
        self._objections = ()
        no_answers = Round(poll.now, {}, {})
        poll = replace(poll, run_state=note_answers(poll.run_state, no_answers, (), poll.now))
        finding = Finding("credential", f"remediation is disabled: {why}")
        if verdict.exit is not None:
            return poll, verdict.adding(finding)
        self._update_pending_action(poll, no_answers)
        return poll, replace(verdict, findings=(*verdict.findings, finding))

    def _query_machines(self, poll: Poll) -> Round:
        if self._answers is None or poll.now - self._answers.begun_at >= ASK_EVERY:
            self._answers = self.talos.ask(targets(poll, self.step))
        return self._answers

    def _update_pending_action(self, poll: Poll, answers: Round) -> None:
        """Check whether the pending reboot or delete has taken effect, and store its new state in the Lease.

        An earlier pod may have sent the action.
        """
        lease_state = self.session.fence.lease_state
        act = open_act(lease_state)
        if act is None or not self.session.fence.held:
            return
        state = proof_of(act, poll, answers)
        if state is not act.state and self.session.store(settled(lease_state, act, state)):
            self.journal.line(poll.now, Finding("act", str(replace(act, state=state))))

    def _attempt(self, order: Order, poll: Poll) -> tuple[Poll, Finding]:
        """Attempt one reboot or delete, and return a finding with its result or with the reason why it was not sent.

        If an error occurs before the request is sent, nothing is changed.
        """
        try:
            with self._open_channel(order) as channel:
                snapshot, answers = self._fresh_evidence(poll)
                order, snapshot = self._confirm_order(order, poll.run_state, snapshot, answers)
                fresh_poll = replace(poll, snapshot=snapshot)
                pool = next(pool for pool in snapshot.pools_of(order.machine.scope) if pool.name == order.machine.pool)

                self._require_authority(order, pool)
                act = self._record_intent(order, fresh_poll, pool)
                self._last_check(order, act, fresh_poll, answers)
                state = self._send(order, act, channel)
        except Forbidden:
            raise  # a revoked permission ends the run
        except (Withheld, KubeError, Lost, TalosError) as error:
            return poll, Finding("R-withheld", f"Machine {order.machine.name} is stuck, remediation deferred: {error}")

        run_state = acted(poll.run_state, order.machine.scope, self.clock.now(), f"our {act.action} of {act.machine}")
        lease_state = self.session.lease_state(replace(fresh_poll, run_state=run_state))
        self.session.store(settled(lease_state, act, state))

        updated_act = replace(act, state=state)
        announce(self.cluster, self.clock, self.parameters, fresh_poll.snapshot, updated_act)
        return replace(poll, run_state=run_state), Finding("act", f"{updated_act}: {order.why}")

    @contextmanager
    def _open_channel(self, order: Order) -> Iterator[Channel | None]:
        """Yield a Talos connection to the machine if the action is a reboot, or else None.

        Call this before the final safety checks. Connecting to a stuck machine is slow, and connecting after the checks
        would leave their results outdated.
        """
        if reason := credential_problem(self.talos, self.clock.now(), self.parameters):
            raise Withheld(reason)
        if order.rung.action is not Action.REBOOT:
            yield None
            return

        answer = self._answers.machines.get(order.machine.uid) if self._answers else None
        if not isinstance(answer, Answer):
            raise Withheld("it has just stopped answering")
        channel = self.talos.connect(answer)
        try:
            yield channel
        finally:
            channel.close()

    def _fresh_evidence(self, poll: Poll) -> tuple[Snapshot, Round]:
        """Ask the machines, and reread the cluster."""
        self._answers = self.talos.ask(targets(poll, self.step))
        began_at = self.clock.now()
        snapshot = self.relist()
        if snapshot.taken_at - began_at > SLOW:
            # Slow preconditions were followed by new lists. The answers must be as recent, or they would expire.
            self._answers = self.talos.ask(targets(poll, self.step))
        return snapshot, self._answers

    def _confirm_order(
        self, order: Order, run_state: RunState, snapshot: Snapshot, answers: Round
    ) -> tuple[Order, Snapshot]:
        """Confirm on fresh evidence that a planned reboot or delete is still the right action.

        Raise Withheld if the decision has changed, or if the machine has rebooted meanwhile.
        """
        poll = advance(run_state, snapshot, self.parameters)
        poll = replace(poll, run_state=note_answers(poll.run_state, answers, (order.machine,), poll.now))
        advice = advise(poll, self.session.fence.lease_state, self.step, answers)

        current = advice.order
        if current is None or (current.machine.uid, current.rung.action) != (order.machine.uid, order.rung.action):
            raise Withheld(_join_findings(advice.findings) or "it has just made progress")
        if current.rung.boot_time != order.rung.boot_time:
            raise Withheld("it has just booted by itself")
        return current, poll.snapshot

    def _require_authority(self, order: Order, pool: Pool) -> None:
        """Raise Withheld if the planned reboot or delete is no longer allowed.

        This run must still hold the Lease, and its Workflow must still be running (`lease-held`, `running-workflow`).
        The action is also cancelled by any of these changes since the last poll: a paused Cluster or pool, a
        `capi-rollout/hold` annotation, or a change to the Machine.
        """
        if self.session.why_not or not self.session.fence.confirm():
            raise Withheld(self.session.why_not or "the Lease has just been written by another process of this run")
        workflow = self.cluster.get(WORKFLOW, self.parameters.workflow_namespace, self.parameters.workflow_name)
        if reason := why_not_rolling(workflow, self.parameters, str(self.step)):
            raise Withheld(reason)
        if changed := why_not_now(self.cluster, self.parameters, order.machine, pool):
            raise Withheld(changed)

    def _record_intent(self, order: Order, poll: Poll, pool: Pool) -> RemediationRecord:
        """Record a planned reboot or delete in the Lease, and return the record.

        A reboot or delete must never be sent before it is recorded. If the record cannot be stored, raise Withheld, so
        that the request is not sent.
        """
        act = RemediationRecord(
            action=order.rung.action,
            machine=order.machine.name,
            uid=order.machine.uid,
            at=self.clock.now(),
            run=self.parameters.workflow_uid,
            pool=pool.uid,
            generation=pool.generation,
            state=State.INTENDED,
            boot_time=order.rung.boot_time,
            why=order.why,
        )
        if not self.session.store(with_act(self.session.lease_state(poll), act)):
            raise Withheld("the action could not be recorded in the Lease")
        return act

    def _last_check(self, order: Order, act: RemediationRecord, poll: Poll, answers: Round) -> None:
        """Just before a reboot or delete, check that the observed state is recent and the safety invariants hold.

        If the check fails, remove the action's advance record from the Lease, and raise. This cannot be left to a later
        pod, which would not know that the request was never sent.
        """
        if too_old(poll.snapshot, answers, self.clock.now(), self.clock.server_ahead()):
            self._withdraw(act)
            raise Withheld("the safety checks expired before the call")
        try:
            assert_before_act(order, poll, answers, self.session.fence.lease_state)
        except Violated:
            self._withdraw(act)
            raise

    def _withdraw(self, act: RemediationRecord) -> None:
        """Delete the Lease's record of a reboot or delete that was never sent.

        The write is a compare-and-swap. If it fails, the record stays and counts against the remediation budget.
        """
        self.session.store(withdrawn(self.session.fence.lease_state, act))

    def _send(self, order: Order, act: RemediationRecord, channel: Channel | None) -> State:
        """Send the reboot or delete request, and return whether it was sent, was refused or has an unknown outcome.

        The action's record stays in the Lease, even if the outcome is unknown.
        """
        try:
            if channel is not None:
                channel.reboot(self.parameters.reboot_mode)
            else:
                machine = order.machine
                namespace = self.parameters.cluster_namespace
                self.cluster.delete(MACHINE, namespace, machine.name, machine.uid, machine.resource_version)
        except Forbidden:
            self.session.store(settled(self.session.fence.lease_state, act, State.REFUSED))
            raise
        except (Refused, Conflict, Invalid):
            return State.REFUSED
        except (Unproven, KubeError):  # also NotFound: the Machine is gone, and who deleted it is not known
            return State.UNKNOWN
        return State.SENT


def credential_problem(talos: TalosMachines, now: datetime, parameters: Parameters) -> str | None:
    """Return why the Talos credential must not be used now, or None if it is usable.

    It is read each time, because the Secret can change.
    """
    try:
        return unusable(talos.credential(), now, parameters)
    except (NoCredential, BadCredential) as error:
        return str(error)


def _join_findings(findings: Iterable[Finding]) -> str:
    return "; ".join(str(finding) for finding in findings)
