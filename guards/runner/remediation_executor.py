"""Send one reboot or delete for a stuck machine, after confirming the decision on fresh evidence.

The action is recorded in the Lease before it is sent. If the pod dies in between, the next one knows that a request may
be out, and does not repeat it. If a check raises `ActionWithheld`, nothing is sent, and the next poll decides afresh.

An *order* names the machine and the action to take. A *record* is that action's entry in the Lease. The *evidence* is a
snapshot of the cluster together with the machines' `answers` from the Talos API.
"""

from collections.abc import Iterable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, replace

from guards.core.evidence import TalosAnswer, TalosAnswers
from guards.core.lease_state import (
    Action,
    ActionState,
    RemediationRecord,
    with_remediation,
    with_remediation_state,
    without_remediation,
)
from guards.core.model import Machine, Pool, Snapshot
from guards.core.poll import Poll
from guards.core.remediation.advice import RemediationOrder, decide_remediation, find_down_machines
from guards.core.remediation.invariants import InvariantViolated, assert_action_is_safe, is_evidence_too_old
from guards.core.remediation.silence import record_unreachable_machines
from guards.core.rollout.advance import build_poll
from guards.core.run_state import RunState, record_action_as_progress
from guards.core.verdict import Finding
from guards.kube.access import MACHINE, WORKFLOW
from guards.kube.argo.run_status import not_rolling_reason
from guards.kube.capi.events import emit_remediation_event
from guards.kube.capi.marks import recheck_before_remediation
from guards.kube.errors import Conflict, Forbidden, Invalid, KubeError
from guards.kube.lease.lock import LeaseLost
from guards.kube.ports import Clock, ManagementCluster
from guards.parameters import Parameters
from guards.runner.remediation_evidence import EvidenceReader, credential_problem
from guards.runner.session import LeaseSession
from guards.talos.ports import (
    Channel,
    OutcomeUnknown,
    RequestRejected,
    TalosError,
    TalosMachines,
)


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
        """Raise ActionWithheld if the planned reboot or delete is no longer allowed.

        This run must still hold the Lease, and its Workflow must still be running.
        The action is also cancelled by any of these changes since the last poll: a paused Cluster or pool, a
        `capi-rollout/hold` annotation, or a change to the Machine.
        """
        if self.session.not_held_reason or not self.session.lock.confirm_unchanged():
            problem = self.session.not_held_reason or "the Lease has just been written by another process of this run"
            raise ActionWithheld(problem)
        workflow = self.cluster.get(WORKFLOW, self.parameters.workflow_namespace, self.parameters.workflow_name)
        if reason := not_rolling_reason(workflow, self.parameters, str(self.session.scope)):
            raise ActionWithheld(reason)
        if recent_change := recheck_before_remediation(self.cluster, self.parameters, order.machine, pool):
            raise ActionWithheld(recent_change)

    def _record_intent(self, order: RemediationOrder, poll: Poll, pool: Pool) -> RemediationRecord:
        """Record a planned reboot or delete in the Lease, and return the record.

        A reboot or delete must never be sent before it is recorded. If the record cannot be stored, raise
        ActionWithheld, so that the request is not sent.
        """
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
        except (RequestRejected, Conflict, Invalid):
            return ActionState.REFUSED
        except (OutcomeUnknown, KubeError):  # also NotFound: the Machine is gone, and who deleted it is not known
            return ActionState.UNKNOWN
        return ActionState.SENT


def _pool_of(machine: Machine, snapshot: Snapshot) -> Pool:
    return next(pool for pool in snapshot.pools_in_scope(machine.scope) if pool.name == machine.pool)


def _is_same_action(order: RemediationOrder, other: RemediationOrder) -> bool:
    return order.machine.uid == other.machine.uid and order.step.action == other.step.action


def _join_findings(findings: Iterable[Finding]) -> str:
    return "; ".join(str(finding) for finding in findings)
