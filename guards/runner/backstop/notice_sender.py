"""Send the notices of the periodic `backstop` step to each Cluster's notification receiver.

Each delivery is recorded in the Cluster's Lease, so that the step does not repeat a notice every time it runs.
"""

from collections.abc import Callable
from dataclasses import dataclass, field, replace

from guards.core.poll import Poll
from guards.core.request_record import RequestRecord
from guards.core.requests import notices
from guards.core.requests.notices import BackstopNotice
from guards.core.rollout.messages.notifications import backstop_message
from guards.exits import Exit
from guards.kube.lease.requests import update_request_record
from guards.kube.ports import ManagementCluster
from guards.parameters import Parameters
from guards.runner.backstop.reports import BackstopReport
from guards.runner.notifier import Receiver
from guards.shared import sentences


@dataclass
class NoticeSender:
    """Sends the notices of one pass over all Clusters."""

    api: ManagementCluster
    find_receiver: Callable[[Parameters], Receiver | None]
    _receiver_errors: dict[str, str] = field(default_factory=dict)
    """The error of each receiver that has failed in this pass, by the name of its Secret.

    Such a receiver is not tried again, because one timeout for each Cluster would add up in a large fleet.
    """

    def send_if_due(self, poll: Poll, record: RequestRecord, notice: BackstopNotice) -> BackstopReport:
        """Send a notice to the Cluster's receiver if it is due, record the delivery, and return the log line."""
        parameters = poll.parameters
        now = poll.snapshot.server_time
        report = BackstopReport(sentences.format_findings(notice.findings), is_noteworthy=True)
        if not notices.is_notice_due(notice, record, now):
            return report
        receiver = self.find_receiver(parameters)
        if receiver is None:
            return replace(report, has_unsent_alert=not notice.is_deliberate)

        run_name = record.request.submission.name if record.request else ""
        # Only another attempt to send the same notice has the same ID.
        last_sent_at = max(record.notified_at_by_topic.values(), default=None)
        key = f"{notice.topic} {notice.causes} {record.waiting_since} {last_sent_at} {now:%F}"
        message = backstop_message(poll, run_name, key, notice.findings, is_urgent=not notice.is_deliberate)

        problem = self._receiver_errors.get(parameters.notify_secret)
        if not problem:
            problem = receiver.send(message)
        if problem:
            self._receiver_errors[parameters.notify_secret] = problem
            return BackstopReport(f"notification not sent: {problem}; {report.message}", Exit.UNREACHABLE)
        update_request_record(self.api, parameters, lambda stored: notices.with_delivery(stored, notice, now))
        return report
