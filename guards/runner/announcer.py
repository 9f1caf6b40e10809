"""Announce a poll's results in the step's log and the Cluster's Events, without repeating earlier ones.

A long rollout can exceed the run's deadline, or the size limit of its Workflow object. Both can be estimated early, so
the `Forecaster` warns the operator before the run reaches the limit, also with a notification.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field

from guards.core.advice.reports.forecast import deadline_warnings, workflow_size_warnings
from guards.core.notifications.message import Message, forecast_message
from guards.core.poll import Poll
from guards.core.rollout.messages import log_lines
from guards.core.rollout.messages.machine_events import MachineObservation, machine_change_events, observe_machines
from guards.core.rollout.rules.waiting import active_time
from guards.core.verdict import Finding, Verdict
from guards.kube.capi.events import emit_wait_event
from guards.output.journal import Journal
from guards.runner.notifier import Notifier
from guards.runner.poller import Poller
from guards.runner.session import Session


@dataclass
class Announcer:
    """Reports the polls of one step, and remembers what it has already reported."""

    poller: Poller
    _previous_machines: dict[str, MachineObservation] | None = None  # None before the first poll
    _announced_ids: set[str] = field(default_factory=set)

    def log_machine_changes(self, poll: Poll) -> None:
        machines = observe_machines(poll)
        events = machine_change_events(poll.now, self._previous_machines, machines)
        self._previous_machines = machines
        self.poller.journal.record_events(
            events, poll.run_state.tally.replaced_count, poll.run_state.updates.updated_in_place_count
        )

    def log_verdict(self, poll: Poll, verdict: Verdict) -> None:
        self.poller.journal.log_new_lines(poll.now, *log_lines.verdict_lines(verdict))
        self.poller.journal.write_progress(*log_lines.weighted_progress(poll))

    def create_events(self, poll: Poll, messages: Iterable[Message]) -> None:
        """Create an Event on the Cluster for each message that this pod has not announced yet."""
        for message in messages:
            if message.id not in self._announced_ids:
                emit_wait_event(self.poller.observer.cluster, self.poller.clock, poll, message)
                self._announced_ids.add(message.id)


@dataclass
class Forecaster:
    """Warns about the limits that one step's run is expected to reach."""

    journal: Journal
    session: Session
    notifier: Notifier | None
    _logged_keys: set[str] = field(default_factory=set)
    _findings: list[Finding] = field(default_factory=list)

    def warn_about_limits(self, poll: Poll) -> Poll:
        """Announce each limit once. Call it before the gatekeeper, which may grant a permit at the first poll."""
        deadline = poll.parameters.deadline or self.session.argo_deadline
        self._findings = [
            *deadline_warnings(poll, deadline, active_time(poll)),
            *workflow_size_warnings(poll, poll.run_state.tally.replaced_count),
        ]

        unannounced = [finding for finding in self._findings if finding.key not in self._logged_keys]
        for finding in unannounced:
            self._logged_keys.add(finding.key)
            self.journal.log_line(poll.now, finding)
            # Deliveries are recorded in the Lease. At the first poll it still has the previous run's state, so store
            # ours first.
            self.session.renew_and_store(poll)
        return self._send(poll, unannounced)

    def resend_notifications(self, poll: Poll) -> Poll:
        """Retry or refresh the forecast's notifications.

        Call it after the poll's other notifications, because a failed delivery pauses all deliveries for a minute.
        """
        return self._send(poll, self._findings)

    def _send(self, poll: Poll, findings: list[Finding]) -> Poll:
        if self.notifier is None:
            return poll
        return self.notifier.send_pending(poll, [forecast_message(poll, finding) for finding in findings])
