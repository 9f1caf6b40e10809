"""Send notifications at least once, and mark those that may be duplicates.

Each message is recorded before it is sent, and again when the receiver returns 2xx. Alerts are resent even after
Alertmanager accepts them, because it keeps them only in memory.

An unresponsive receiver costs the step only a few seconds each minute. Errors are never logged in full, because the
receiver's URL is a secret.

If a pod dies between the two records, the next pod finds an unconfirmed ID, and sends the message again as a repeat.

A step calls `Notifier.send_for_poll` as it polls. When it ends, it calls `flush_before_suspension` if the Workflow is
about to be suspended, or `send_result` if the run is over.
"""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from functools import partial
from pathlib import Path

from guards.core.checkpoint import extract_persisted_state
from guards.core.lease_state import has_run_ended
from guards.core.poll import Poll
from guards.core.rollout.messages.active_run import current_notifications
from guards.core.rollout.messages.notifications import Message, result_message
from guards.core.rollout.messages.step_status import describe_up_to_date
from guards.core.verdict import Result, Verdict
from guards.kube.ports import Clock
from guards.output.journal import Journal
from guards.parameters import Notify
from guards.runner.receivers import build_request
from guards.runner.secret_url import SecretUrl
from guards.runner.session import LeaseSession

SEND_TIMEOUT_SECONDS = 5.0
"""The timeout in seconds for sending one message."""
RESEND_INTERVAL = timedelta(minutes=1)
"""How long all sending pauses after a failed delivery. It is also the interval at which alerts are refreshed."""
DELIVERY_TIMEOUT = timedelta(minutes=1)
"""The time for which a run's final message is retried."""
FINAL_RETRY_SECONDS = 10.0
"""The seconds between two attempts to send a run's final message."""


@dataclass(frozen=True)
class Receiver:
    """A notification receiver, whose URL is in a mounted Secret that may change or be missing."""

    form: Notify
    """The type of receiver, such as Slack, which determines the format of the request."""
    secret: str
    """The Secret's `namespace/name`, for error messages."""
    folder: Path
    """The folder with the Secret's keys as files: `url`, and optionally `key` for signing and `proxy`."""

    def send(self, message: Message) -> str | None:
        """Send the message. Return None if its delivery is confirmed, otherwise the reason why not."""
        url = SecretUrl(
            service_name=self.form,
            secret_name=self.secret,
            mount_path=self.folder,
            timeout_seconds=SEND_TIMEOUT_SECONDS,
        )
        return url.send("POST", partial(build_request, self.form, message=message))


def loses_messages(receiver: Receiver) -> bool:
    """Return whether the receiver loses accepted messages when it restarts, as Alertmanager does.

    False for a custom receiver that has only a `send` method and no `form` attribute.
    """
    return getattr(receiver, "form", None) is Notify.ALERTMANAGER


class Notifier:
    """Sends one step's notifications, and records their delivery in the Lease."""

    def __init__(self, clock: Clock, journal: Journal, receiver: Receiver, session: LeaseSession) -> None:
        self._clock = clock
        self._journal = journal
        self._receiver = receiver
        self._session = session
        self._paused_until: datetime | None = None
        """The end of the pause that follows a failed delivery."""
        self._last_error: str | None = None
        """The last delivery error, kept so that the same one is not logged every minute."""
        self._sent_at: dict[str, datetime] = {}
        """The time at which this pod last sent each message, by message ID."""

    def send_for_poll(self, poll: Poll, verdict: Verdict, priority_messages: Iterable[Message] = ()) -> Poll:
        """Send the messages in `priority_messages`, and then the notifications that this poll gives rise to.

        Return the poll with a run state that records which were delivered.
        """
        remediations = self._session.lock.lease_state.remediations
        messages = current_notifications(poll, verdict, self._session.scope, remediations)
        return self.send_pending(poll, (*priority_messages, *messages))

    def send_pending(self, poll: Poll, messages: Iterable[Message]) -> Poll:
        """Send those of the messages that have not been delivered, and return the poll with the deliveries noted."""
        for message in messages:
            if self._paused_until is not None and poll.now < self._paused_until:
                break
            poll = self._deliver(poll, message)
        return poll

    def flush_before_suspension(self, poll: Poll, verdict: Verdict) -> Poll:
        """Send the pending notifications before the Workflow is suspended.

        A failed delivery is retried for up to DELIVERY_TIMEOUT, because a suspended run has no pod that could send it
        later.
        """
        deadline = self._clock.now() + DELIVERY_TIMEOUT
        while True:
            self._paused_until = None
            self._last_error = None
            poll = self.send_for_poll(poll, verdict)
            if self._last_error is None or self._clock.now() >= deadline:
                return poll
            self._clock.wait(FINAL_RETRY_SECONDS)
            self._session.renew_and_store(poll)

    def send_result(self, poll: Poll, result: Result) -> None:
        """Send the notification with the run's result, if this step ended the run and recorded that in the Lease.

        Otherwise the Workflow's final `report` step sends it.
        """
        if not has_run_ended(self._session.lock.lease_state, self._session.parameters.workflow_uid):
            return
        # The state of the last step's machines says little about the whole run, so keep only the notes that follow it.
        notes = result.sentence.removeprefix(describe_up_to_date(poll, self._session.scope)).removeprefix("; ")
        message = result_message(poll.parameters, replace(result, sentence=notes), poll.now, poll.run_state, poll)
        self._deliver(poll, message)

    def _deliver(self, poll: Poll, message: Message) -> Poll:
        """Send one message unless it is already confirmed, and return the poll with the attempt recorded."""
        confirmed_by_id = poll.run_state.notification_delivery
        if confirmed_by_id.get(message.id):
            self._refresh_alert(poll.now, message)
            return poll

        was_attempted = message.id in confirmed_by_id
        self._sent_at[message.id] = poll.now
        poll = self._record_delivery(poll, message, is_confirmed=False)
        error = self._receiver.send(replace(message, repeat=was_attempted))
        if error and error != self._last_error:
            self._journal.log_line(self._clock.now(), f"notification “{message.title}” was not sent: {error}")
        self._last_error = error

        if error is None:
            return self._record_delivery(poll, message, is_confirmed=True)
        self._paused_until = poll.now + RESEND_INTERVAL
        return poll

    def _refresh_alert(self, now: datetime, message: Message) -> None:
        """Resend a still active alert to Alertmanager once a minute, without recording that in the Lease."""
        if not loses_messages(self._receiver):
            return
        last_sent_at = self._sent_at.get(message.id)
        if last_sent_at is not None and now - last_sent_at < RESEND_INTERVAL:
            return

        self._sent_at[message.id] = now
        error = self._receiver.send(message)
        if error:
            self._paused_until = now + RESEND_INTERVAL
            if error != self._last_error:
                self._journal.log_line(self._clock.now(), f"alert “{message.title}” was not refreshed: {error}")
        self._last_error = error

    def _record_delivery(self, poll: Poll, message: Message, *, is_confirmed: bool) -> Poll:
        """Note the message in the run state, and store that at once if this run holds the Lease."""
        confirmed_by_id = {**poll.run_state.notification_delivery, message.id: is_confirmed}
        run_state = replace(poll.run_state, notification_delivery=confirmed_by_id)
        lock = self._session.lock
        if lock.is_held:
            lease_state = replace(lock.lease_state, run_state=extract_persisted_state(run_state))
            self._session.store(lease_state)
        return replace(poll, run_state=run_state)
