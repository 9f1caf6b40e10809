"""Send notifications at least once, and mark those that may be duplicates.

Each message is recorded before it is sent, and again when the receiver returns 2xx. If a pod dies between the two
records, the next pod finds an unconfirmed ID, and sends the message again as a repeat. Alerts are resent even after
Alertmanager accepts them, because it keeps them only in memory.

An unresponsive receiver costs the step only a few seconds each minute. No error quotes the receiver's URL, which is a
secret.

A step calls `Notifier.send_for_poll` as it polls. When it ends, it calls `flush_before_suspension` if the Workflow is
about to be suspended, or `send_result` if the run is over. The Workflow's exit handler calls `send_final_notification`,
in case no step has delivered the result.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from functools import partial
from pathlib import Path

from guards.core.checkpoint import extract_persisted_state
from guards.core.lease_state import LeaseState, has_run_ended
from guards.core.notifications.active_run import current_notifications
from guards.core.notifications.message import Message, had_nothing_to_do, result_message
from guards.core.poll import Poll
from guards.core.verdict import Result, Verdict
from guards.kube.api.endpoint import Endpoint
from guards.kube.api.exchange import Limits, describe_failure_kind
from guards.kube.api.proxies import is_supported_proxy
from guards.kube.errors import KubeError
from guards.kube.ports import Clock
from guards.output.journal import Journal
from guards.parameters import Notify, Parameters
from guards.runner.receivers import HttpRequest, build_ping_request, build_request
from guards.runner.session import LeaseSession
from guards.shared.files import may_exist

SEND_TIMEOUT_SECONDS = 5.0
RESEND_INTERVAL = timedelta(minutes=1)
"""How long all sending pauses after a failed delivery. It is also the interval at which alerts are refreshed."""
_DELIVERY_TIMEOUT = timedelta(minutes=1)  # for how long a run's final message is retried
_FINAL_RETRY_SECONDS = 10.0

_MAX_RESPONSE_BYTES = 1024 * 1024


@dataclass(frozen=True)
class Receiver:
    """A notification receiver, whose URL is in a mounted Secret that may change or be missing."""

    form: Notify  # such as Slack; it determines the format of the request
    secret: str  # the Secret's `namespace/name`, for error messages
    folder: Path  # has the Secret's keys as files: `url`, and optionally `key` for signing and `proxy`

    def send(self, message: Message) -> str | None:
        """Send the message. Return None if its delivery is confirmed, otherwise the reason why not."""
        url = SecretUrl(
            service_name=self.form,
            secret_name=self.secret,
            mount_path=self.folder,
            timeout_seconds=SEND_TIMEOUT_SECONDS,
        )
        return url.send("POST", partial(build_request, self.form, message=message))


class Notifier:
    """Sends one step's notifications, and records their delivery in the Lease."""

    def __init__(self, clock: Clock, journal: Journal, receiver: Receiver, session: LeaseSession) -> None:
        self._clock = clock
        self._journal = journal
        self._receiver = receiver
        self._session = session
        self._paused_until: datetime | None = None  # after a failed delivery
        self._last_error: str | None = None  # kept so that the same one is not logged every minute
        self._sent_at: dict[str, datetime] = {}  # when this pod last sent each message, by its ID

    def send_for_poll(self, poll: Poll, verdict: Verdict, priority_messages: Iterable[Message] = ()) -> Poll:
        """Send `priority_messages` and then this poll's notifications. Return the poll with the deliveries noted."""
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
        """Send the pending notifications, with retries, because a suspended run has no pod to send them later."""
        deadline = self._clock.now() + _DELIVERY_TIMEOUT
        while True:
            self._paused_until = None
            self._last_error = None
            poll = self.send_for_poll(poll, verdict)
            if self._last_error is None or self._clock.now() >= deadline:
                return poll
            self._clock.wait(_FINAL_RETRY_SECONDS)
            self._session.renew_and_store(poll)

    def send_result(self, poll: Poll, result: Result) -> None:
        """Send the notification with the run's result, if this step ended the run and recorded that in the Lease.

        Otherwise the Workflow's final `report` step sends it.
        """
        if not has_run_ended(self._session.lock.lease_state, self._session.parameters.workflow_uid):
            return
        if had_nothing_to_do(result, poll.run_state):
            return
        self._deliver(poll, result_message(poll.parameters, result, poll.now, poll.run_state, poll))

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
        if not _loses_messages(self._receiver):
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


def send_final_notification(  # noqa: PLR0913 - `report` has each of these, or None
    clock: Clock,
    receiver: Receiver,
    parameters: Parameters,
    result: Result,
    lease_state: LeaseState | None,
    poll: Poll | None = None,
) -> str:
    """Send the run's result from the `report` step. Return a warning for the status message if that fails, or "".

    Nothing is sent if the run had nothing to do, or if an earlier step has delivered it. `lease_state` is None if the
    Lease is unreadable.
    """
    run_state = None  # what this run's earlier steps have stored
    if lease_state is not None and lease_state.saved_by_run_uid == parameters.workflow_uid:
        run_state = lease_state.run_state
    if had_nothing_to_do(result, run_state):
        return ""

    message = result_message(parameters, result, clock.now(), run_state, poll)
    confirmed_by_id = run_state.notification_delivery if run_state else {}
    is_confirmed = confirmed_by_id.get(message.id, False)
    may_be_duplicate = message.id in confirmed_by_id and not is_confirmed
    message = replace(message, repeat=may_be_duplicate)
    if _loses_messages(receiver) and message.urgent:
        return _send_until_deadline(clock, receiver, message, is_confirmed=is_confirmed)
    if is_confirmed:
        return ""
    return _send_until_confirmed(clock, receiver, message)


def _send_until_confirmed(clock: Clock, receiver: Receiver, message: Message) -> str:
    """Retry the message for `_DELIVERY_TIMEOUT`. Return a warning if it was never accepted."""
    deadline = clock.now() + _DELIVERY_TIMEOUT
    while True:
        error = receiver.send(message)
        if error is None:
            return ""
        if clock.now() >= deadline:
            return f"notification not sent: {error}"
        clock.wait(_FINAL_RETRY_SECONDS)
        message = replace(message, repeat=True)


def _send_until_deadline(clock: Clock, receiver: Receiver, alert: Message, *, is_confirmed: bool) -> str:
    """Keep sending the alert, even after it has been accepted. Return a warning if it never was.

    Alertmanager holds a new alert back for `group_wait`, and loses it if it restarts meanwhile. No later step could
    repeat the alert.
    """
    deadline = clock.now() + _DELIVERY_TIMEOUT
    while True:
        error = receiver.send(alert)
        if error is None:
            is_confirmed = True
        if clock.now() >= deadline:
            return "" if is_confirmed else f"notification not sent: {error}"
        clock.wait(_FINAL_RETRY_SECONDS)
        alert = replace(alert, repeat=not is_confirmed)


def _loses_messages(receiver: Receiver) -> bool:
    """Return whether the receiver loses accepted messages when it restarts, as Alertmanager does.

    False for a custom receiver that has only a `send` method and no `form` attribute.
    """
    return getattr(receiver, "form", None) is Notify.ALERTMANAGER


@dataclass(frozen=True)
class SecretUrl:
    """An HTTP endpoint whose URL is read from a mounted Secret for each request."""

    service_name: str  # for error messages, such as "slack"
    secret_name: str  # `namespace/name`, for error messages
    mount_path: Path
    timeout_seconds: float  # for one request

    def ping(self) -> str | None:
        return self.send("GET", lambda url, _: build_ping_request(url))

    def send(self, method: str, build: Callable[[str, str], HttpRequest]) -> str | None:
        """Send the request that `build(url, signing_key)` returns. Return None after a 2xx, or else the error."""
        try:
            url = self._read_file("url")
            signing_key = self._read_file("key")
            proxy_url = self._read_file("proxy")
            if not url:
                return f"Secret {self.secret_name} has no key url"
            if proxy_url and not is_supported_proxy(proxy_url):
                return f"key proxy of Secret {self.secret_name} is not a URL like http://HOST:PORT"
            return self._exchange(method, build(url, signing_key), proxy_url)
        except (OSError, ValueError) as error:  # some of these errors quote the URL
            return f"Secret {self.secret_name} holds no URL, or an invalid key ({type(error).__name__})"

    def _exchange(self, method: str, request: HttpRequest, proxy_url: str) -> str | None:
        from guards.kube.api.transport import Transport  # it loads urllib3, which a simulation never needs

        endpoint = Endpoint(request.url, proxy_url=proxy_url or None)
        timeout = self.timeout_seconds
        limits = Limits(connect_seconds=timeout, read_seconds=timeout, max_body_bytes=_MAX_RESPONSE_BYTES)
        transport = Transport(endpoint, limits)
        try:
            response = transport.send(method, request.url, request.headers, request.body or None, seconds=timeout)
        except KubeError as error:
            route = " through its proxy" if proxy_url else ""
            return f"{self.service_name} cannot be reached{route} ({describe_failure_kind(error)})"
        finally:
            transport.close()
        if 200 <= response.status < 300:
            return None
        return f"{self.service_name} answered {response.status}"

    def _read_file(self, name: str) -> str:
        path = self.mount_path / name
        return path.read_text(encoding="utf-8").strip() if may_exist(path) else ""
