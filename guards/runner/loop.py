"""The main loop of a step: poll, decide, log and wait until a verdict ends the step.

`decide` only computes a *verdict*, which says what to do at this poll and has an `exit` code if the step is over. The
effects belong to other objects: the `Poller` reads the cluster, the `Session` keeps the run state, the `Gatekeeper`
writes permits, the `Drainer` moves pods, the `FreedHostTracker` reboots freed hosts, and the `Remediator` acts on stuck
machines. Watch mode has no gatekeeper, drainer or host tracker, so the phases skip their parts.

A `Poll` is the input of one pass: a snapshot of the cluster, and the run state that is remembered from earlier passes.
A *round* is the group of Argo steps that shows one machine's replacement and runs its hooks.
"""

from collections.abc import Callable
from dataclasses import replace
from datetime import timedelta
from typing import TYPE_CHECKING

from guards.core.advice.reports.certificates import describe_due_expiry
from guards.core.gate.queries import workload_queries
from guards.core.model import Snapshot
from guards.core.notifications.active_run import attention_messages
from guards.core.poll import Poll
from guards.core.rollout.advance import build_poll
from guards.core.rollout.decide import decide
from guards.core.rollout.rounds import needs_current_preconditions, with_rounds, with_rounds_ended
from guards.core.rollout.rules.waiting import with_waits
from guards.core.rollout.tracking.lost_quorum import result_heeding_quorum
from guards.core.run_state import RunState
from guards.core.verdict import Result, Verdict
from guards.exits import Exit
from guards.runner.announcer import Announcer, Forecaster
from guards.runner.freed_hosts import FreedHostTracker, HostRebooter
from guards.runner.gatekeeper import Gatekeeper
from guards.runner.notifier import Notifier
from guards.runner.own_workflow import OwnWorkflowReader
from guards.runner.poller import Poller
from guards.runner.session import LeaseSession, Session

if TYPE_CHECKING:
    from guards.runner.drainer import Drainer
    from guards.runner.remediator import Remediator


def supervise(
    poller: Poller,
    first_snapshot: Snapshot,
    session: Session,
    remediator: Remediator | None = None,
    notifier: Notifier | None = None,
) -> Result:
    """Monitor the step's control plane or workers until the rollout completes or a safety rule ends the step."""
    run_state = session.begin(first_snapshot)
    snapshot = first_snapshot
    phases = _Phases(poller, session, remediator, notifier)
    while True:
        poll = phases.update_state(run_state, snapshot)
        if poller.adopt_means(poll) or phases.needs_fresh_preconditions(poll):
            run_state = poll.run_state
            snapshot = poller.poll(full_read=True)
            continue
        poll = phases.read_nodes_to_drain(poll)
        poll = phases.schedule_hooks_and_waits(poll)
        phases.log_machine_changes(poll)
        verdict = decide(poll, session.scope)
        verdict = phases.end_if_workflow_has_finished(poll, verdict)

        verdict = phases.write_permits(poll, verdict)
        poll, verdict = phases.drain(poll, verdict)
        poll, verdict = phases.reboot_or_remediate(poll, verdict)
        if verdict.exit is not None:  # only now, because each of the three phases above can end the step
            return phases.revoke_and_end(poll, verdict)

        phases.store_and_log(poll, verdict)
        poll = phases.notify(poll, verdict)
        run_state = poll.run_state
        snapshot = phases.wait_and_read(poll, verdict)


class _Phases:
    """The phases of a poll, in the order in which `supervise` calls them.

    A phase that returns a poll has added to its run state. Its snapshot stays the same.
    """

    def __init__(
        self, poller: Poller, session: Session, remediator: Remediator | None, notifier: Notifier | None
    ) -> None:
        self._poller = poller
        self._session = session
        self._remediator = remediator
        self._notifier = notifier
        self._forecaster = Forecaster(poller.journal, session, notifier)
        self._announcer = Announcer(poller)
        # Only a gated run in a Workflow manages permits and hosts.
        self._gatekeeper: Gatekeeper | None = None
        self._host_tracker: FreedHostTracker | None = None
        self._drainer: Drainer | None = None
        self._workflow_reader: OwnWorkflowReader | None = None
        if isinstance(session, LeaseSession) and session.parameters.enforce:
            cluster = poller.observer.cluster
            self._gatekeeper = Gatekeeper(cluster, poller.clock, poller.journal, session)
            rebooter = HostRebooter(
                cluster, poller.clock, poller.journal, session, poller.prober, poller.read_without_probes
            )
            self._host_tracker = FreedHostTracker(cluster, poller.clock, session, rebooter)
            self._workflow_reader = self._gatekeeper.workflow_reader
            if poller.prober and session.parameters.drains_nodes:
                from guards.runner.drainer import Drainer  # so that other steps never load it

                self._drainer = Drainer(session, poller.prober.tools.secrets, poller.journal)
        elif isinstance(session, LeaseSession):
            self._workflow_reader = OwnWorkflowReader(poller.observer.cluster, session)

    def update_state(self, run_state: RunState, snapshot: Snapshot) -> Poll:
        """Update the run state from the snapshot, the Lease and the run's Workflow."""
        observer = self._poller.observer
        if self._drainer is not None:  # a Node without a reading holds its machine
            snapshot = replace(snapshot, drain_readings={})
        poll = build_poll(self._session.with_inherited_copies(run_state), snapshot, observer.parameters)
        poll = self._forecaster.warn_about_limits(poll)
        if poll.run_state.progress.last_progress_by_scope != run_state.progress.last_progress_by_scope:
            # Polls are rate-limited in case objects change constantly. Real progress lifts that limit.
            observer.rate_limiter.reset()
        if self._gatekeeper is not None:
            poll = self._gatekeeper.with_workflow_state(poll)
            poll = self._gatekeeper.workflow_reader.with_queued_runs(poll)
        return poll

    def needs_fresh_preconditions(self, poll: Poll) -> bool:
        """Return whether hooks are about to start, which they must not do on cached preconditions."""
        if self._gatekeeper is None or not self._poller.prober:
            return False
        return needs_current_preconditions(poll, self._session.scope)

    def read_nodes_to_drain(self, poll: Poll) -> Poll:
        return self._drainer.with_readings(poll) if self._drainer else poll

    def schedule_hooks_and_waits(self, poll: Poll) -> Poll:
        """Record which hooks are due, how far the freed hosts have come, and what the run waits for."""
        if self._gatekeeper is not None:
            poll = with_rounds(poll, self._session.scope)
        if self._host_tracker is not None:
            poll = self._host_tracker.track_hosts(poll)
        return with_waits(poll, self._session.scope)

    def log_machine_changes(self, poll: Poll) -> None:
        self._announcer.log_machine_changes(poll)

    def end_if_workflow_has_finished(self, poll: Poll, verdict: Verdict) -> Verdict:
        if self._workflow_reader is None:
            return verdict
        return self._workflow_reader.end_if_finished(poll, verdict)

    def write_permits(self, poll: Poll, verdict: Verdict) -> Verdict:
        """Grant, renew and revoke permits. No other phase grants one."""
        if self._gatekeeper is None:
            return verdict
        return self._gatekeeper.write_permits(poll, verdict)

    def drain(self, poll: Poll, verdict: Verdict) -> tuple[Poll, Verdict]:
        """Drain the next Node if Cluster API would not, and uncordon the Nodes that stay."""
        return self._drainer.after_poll(poll, verdict) if self._drainer else (poll, verdict)

    def reboot_or_remediate(self, poll: Poll, verdict: Verdict) -> tuple[Poll, Verdict]:
        """Reboot the freed hosts that are due, and reboot or delete a stuck machine."""
        if self._host_tracker is not None:
            poll, verdict = self._host_tracker.reboot_due_hosts(poll, verdict)
        if self._remediator is not None:
            poll, verdict = self._remediator.after_poll(poll, verdict)
        return poll, verdict

    def revoke_and_end(self, poll: Poll, verdict: Verdict) -> Result:
        """Revoke the remaining permits, end the open rounds, and return the step's result."""
        if self._gatekeeper is not None:
            verdict = self._gatekeeper.finish(poll, verdict)
        if self._drainer is not None:
            poll = self._drainer.finish(poll)
        last_poll = with_rounds_ended(poll, verdict.message)
        self._session.renew_and_store(last_poll)
        self._announcer.log_verdict(poll, verdict)
        return end_step(verdict, self._session, last_poll, self._notifier)

    def store_and_log(self, poll: Poll, verdict: Verdict) -> None:
        """Store the run state in the Lease, where the rounds' pods read which hooks to start."""
        self._session.renew_and_store(poll)
        self._announcer.log_verdict(poll, verdict)

    def notify(self, poll: Poll, verdict: Verdict) -> Poll:
        """Create Events, send notifications, and record which of those were delivered."""
        self._announcer.create_events(poll, attention_messages(poll, verdict, self._session.scope))
        if self._notifier is None:
            return poll
        poll = self._notifier.send_for_poll(poll, verdict)
        return self._forecaster.resend_notifications(poll)

    def wait_and_read(self, poll: Poll, verdict: Verdict) -> Snapshot:
        """Sleep until the next poll is due or an object changes, and return the next snapshot."""
        sleep_until_next_poll(self._poller, self._session, poll, verdict.max_poll_interval)
        kinds_for_renewal = self._gatekeeper.renewal.kinds_to_relist() if self._gatekeeper else frozenset()
        return self._poller.poll(full_read=verdict.needs_relist, extra_kinds=kinds_for_renewal)


def end_step(verdict: Verdict, session: Session, poll: Poll, notifier: Notifier | None) -> Result:
    """Store the verdict that ends a step, notify, and return its result."""
    exit_code = Exit(verdict.exit or Exit.DONE)
    result = Result(
        exit_code, verdict.message, seen_at=poll.now, commands=verdict.pause_commands, causes=verdict.causes
    )
    result = replace(result, notes=verdict.notes).noting(session.remediation_summary())

    if wait := verdict.suspending_wait:
        if notifier:
            poll = notifier.flush_before_suspension(poll, verdict)
        session.suspend(poll, wait)
        resume_in = wait.until - poll.snapshot.server_time if wait.until else None
        return replace(result, suspension=wait, resume_in=resume_in)

    result = session.with_start_advice(poll, result_heeding_quorum(poll, result)).noting(describe_due_expiry(poll))
    lease_warning = session.finish(poll, result)
    result = result.noting(lease_warning)
    if notifier is not None:
        notifier.send_result(poll, result)
    return result


def sleep_until_next_poll(
    poller: Poller, session: Session, poll: Poll, period: timedelta, should_wake: Callable[[], bool] = lambda: False
) -> None:
    """Sleep for `period`, or until a watched Kubernetes object changes, and keep renewing the Lease meanwhile.

    Also return early if `should_wake()` is true after a renewal. The workloads that the next poll needs are read during
    the sleep.
    """
    if poller.workload_source:
        poller.workload_source.ask(workload_queries(poll))

    time_left = period
    while time_left > timedelta(0):
        interval = min(time_left, session.renew_every)
        has_object_changed = poller.wait(interval)
        if has_object_changed:
            return
        time_left -= interval
        session.renew_and_store(poll)
        if time_left > timedelta(0) and should_wake():
            return
