"""Look for stuck machines at each poll, and have one rebooted or deleted if the rules allow it.

`decide_remediation` chooses the action, and `RemediationExecutor` sends it. Later polls look for its effect, such as a
new boot time. No other action starts meanwhile.
"""

from collections.abc import Callable, Collection
from dataclasses import dataclass, field, replace

from guards.core.evidence import TalosAnswers
from guards.core.lease_state import find_unconfirmed_remediation, with_remediation_state
from guards.core.model import Machine, Snapshot
from guards.core.poll import Poll
from guards.core.remediation.advice import decide_remediation, find_down_machines
from guards.core.remediation.proof import determine_action_state
from guards.core.remediation.silence import record_unreachable_machines
from guards.core.verdict import Finding, Verdict
from guards.exits import Exit
from guards.kube.ports import Clock, ManagementCluster
from guards.output.journal import Journal
from guards.runner.remediation_evidence import EvidenceReader, credential_problem
from guards.runner.remediation_executor import RemediationExecutor
from guards.runner.session import LeaseSession
from guards.talos.ports import (
    TalosMachines,
)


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
    _evidence: EvidenceReader = field(init=False)
    _executor: RemediationExecutor = field(init=False)
    _blocking_findings: tuple[Finding, ...] = ()
    """The findings that forbade an action at the last poll, for the status message of a run that times out."""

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
        finding = Finding("credential", f"remediation is disabled: {why}")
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
