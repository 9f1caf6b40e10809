"""Announce that a run will not finish its rollout, in the log and as a notification.

A long rollout can exceed the run's deadline, or the size limit of its Workflow object. Both can be estimated early, so
the operator is warned before the run reaches the limit.
"""

from dataclasses import dataclass, field

from guards.core.poll import Poll
from guards.core.rollout.messages.forecast import deadline_warnings, workflow_size_warnings
from guards.core.rollout.messages.notifications import forecast_message
from guards.core.rollout.rules.wait_clock import active_time
from guards.core.verdict import Finding
from guards.output.journal import Journal
from guards.runner.notifier import Notifier
from guards.runner.session import Session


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
            *workflow_size_warnings(poll, poll.run_state.replaced_count),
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
