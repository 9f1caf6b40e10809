"""Send calls to the API server, with credentials, time limits and retries.

A read is retried within the call's time limit, and none starts during the server's Retry-After period. A write is sent
exactly once and is never retried at this or any lower layer. Any response other than a clear success or rejection
leaves its outcome unknown, which the error states.
"""

import random
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from datetime import timedelta
from itertools import count
from typing import TYPE_CHECKING

from guards.kube.api import answers
from guards.kube.api.clock import ServerClock, parse_http_date
from guards.kube.api.endpoint import Connection
from guards.kube.api.exchange import ConnectionFailed, Limits, Response, ResponseTooLarge
from guards.kube.errors import KubeError, Unreachable
from guards.kube.ports import Object

if TYPE_CHECKING:
    from guards.kube.api.transport import Transport

Body = Object | list[Object]
"""The body of a write. In a PATCH, a mapping is a merge patch and a list is a JSON patch."""

_MIN_SECRET_BYTES = 8  # real credentials are longer, and redacting a shorter string would also hide ordinary text

_USER_AGENT = "capi-rollout"

_MAX_RETRY_AFTER_SECONDS = 60.0  # a longer Retry-After is capped at this
_MAX_DOUBLINGS = 30  # only avoids overflow: a retry delay is capped far earlier


class Deadline:
    """The time limit in seconds of one call, across all its attempts and pages."""

    def __init__(self, total_seconds: float, monotonic: Callable[[], float]) -> None:
        self._monotonic = monotonic
        self._end = monotonic() + total_seconds

    def seconds_left(self) -> float:
        return max(0.0, self._end - self._monotonic())


class RequestSender:
    """Sends requests to one API server, over one connection per thread. Once `stop_event` is set, nothing is sent."""

    def __init__(
        self,
        connection: Connection,
        limits: Limits,
        sleep: Callable[[float], object],
        clock: ServerClock,
        stop_event: threading.Event,
    ) -> None:
        self.connection = connection
        self.clock = clock
        self.stop_event = stop_event
        self._limits = limits
        self._sleep = sleep
        self._per_thread = threading.local()
        self._transports: set[Transport] = set()
        self._back_off_until = float("-inf")  # by `clock.monotonic`: the end of the server's Retry-After period

    def new_deadline(self) -> Deadline:
        """Start the time limit of one call. A paginated list shares one limit among all its requests."""
        return Deadline(self._limits.total_seconds, self.clock.monotonic)

    def read(
        self,
        path: str,
        action: str,
        *,
        body: Object | None = None,
        deadline: Deadline | None = None,
        allowed_statuses: frozenset[int] = frozenset(),
    ) -> Response:
        """Send an idempotent request, and retry transient failures until the time or the attempts run out.

        The request is a GET. If `body` is given, it is a POST that stores nothing, such as an access review. An HTTP
        error raises an exception, but the status codes listed in `allowed_statuses` are returned to the caller.
        """
        deadline = deadline or self.new_deadline()
        has_reloaded_credentials = False
        attempts = count()
        while True:
            attempt = next(attempts)
            self._back_off(action, deadline.seconds_left())
            try:
                response = self._read_once(path, action, body, deadline)
            except ConnectionFailed as error:
                self._pause_or_raise(error, attempt, deadline)
                continue

            if response.status == 401 and not has_reloaded_credentials:  # the credentials may have expired
                has_reloaded_credentials = True
                self.connection.reload_credentials()
            elif response.status in answers.TRANSIENT_STATUSES:
                retry_after = parse_retry_after(response.headers)
                self._pause_or_raise(answers.error_from_status(response, action), attempt, deadline, retry_after)
            elif response.status in allowed_statuses:
                return response
            else:
                return answers.require_success(response, action)

    def write[T](  # noqa: PLR0913 - the last is an optional keyword
        self,
        method: str,
        path: str,
        body: Body,
        action: str,
        parse_response: Callable[[Response, str], T],
        *,
        allowed_statuses: frozenset[int] = frozenset(),
    ) -> T:
        """Send a write request exactly once, without retries.

        The function `parse_response` turns a 2xx response into the return value. It raises Unreachable if the
        response is not the expected one. It also gets the responses with one of the `allowed_statuses`.
        """
        unknown_outcome = f"{action}: whether it was done is unknown"
        try:
            response = self._exchange(method, path, body, self.new_deadline())
        except Unreachable as error:
            raise Unreachable(f"{unknown_outcome}: {self.connection.server_url}: {error}") from error

        if 200 <= response.status < 300 or response.status in allowed_statuses:
            return parse_response(response, unknown_outcome)
        if response.status == 401:
            self.connection.reload_credentials()  # for the next call; this one is not repeated
        raise answers.error_from_write(response, action, unknown_outcome)

    @contextmanager
    def stream(self, path: str, *, seconds: float) -> Iterator[tuple[Response, Iterator[bytes]]]:
        """Send a GET that times out after `seconds`, and yield the response with an iterator over its body chunks."""
        self._back_off(path, seconds)
        with self._transport().stream(self._url(path), self._headers(), seconds=seconds) as (response, chunks):
            self._record_retry_after(response)
            if response.status == 401:
                self.connection.reload_credentials()
            yield response, chunks

    def close(self) -> None:
        """Abort all calls, including those that other threads are waiting for."""
        self.stop_event.set()
        for transport in tuple(self._transports):
            transport.close()

    def _pause_or_raise(
        self, error: KubeError, attempt: int, deadline: Deadline, retry_after: float | None = None
    ) -> None:
        """Sleep before the next attempt of a read. Raise `error` if no attempt or no time is left."""
        delay = backoff_seconds(attempt) if retry_after is None else retry_after
        is_last_attempt = attempt >= self._limits.max_attempts - 1
        if is_last_attempt or delay >= deadline.seconds_left():
            raise error
        self._sleep(delay)

    def _back_off(self, action: str, max_seconds: float) -> None:
        """Sleep until any earlier response's Retry-After ends. Raise Unreachable if that exceeds `max_seconds`."""
        seconds_left = self._back_off_until - self.clock.monotonic()
        if seconds_left <= 0:
            return
        if seconds_left >= max_seconds:
            until = self.clock.now() + timedelta(seconds=seconds_left)
            raise Unreachable(
                f"{action}: {self.connection.server_url} asked clients to back off until {until:%H:%M:%S} UTC"
            )
        self._sleep(seconds_left)

    def _record_retry_after(self, response: Response) -> None:
        if response.status not in answers.TRANSIENT_STATUSES:
            return
        requested_delay = parse_retry_after(response.headers)
        if requested_delay is not None:
            self._back_off_until = max(self._back_off_until, self.clock.monotonic() + requested_delay)

    def _read_once(self, path: str, action: str, body: Object | None, deadline: Deadline) -> Response:
        """Send one read request, and update the estimate of the API server's time from the response's `Date` header."""
        method = "GET" if body is None else "POST"
        sent_at = self.clock.monotonic()
        try:
            response = self._exchange(method, path, body, deadline)
        except ConnectionFailed as failure:
            raise ConnectionFailed(f"{action}: {self.connection.server_url}: {failure}", failure.failure_kind) from None
        except ResponseTooLarge as failure:
            raise ResponseTooLarge(f"{action}: {self.connection.server_url}: {failure}") from failure
        except Unreachable as failure:
            raise Unreachable(f"{action}: {self.connection.server_url}: {failure}") from failure

        if response.status < 500:  # a 5xx may come from a proxy, which has its own clock
            self.clock.update_offset(response.headers.get("Date"), sent_at)
        return response

    def _exchange(self, method: str, path: str, body: Body | None, deadline: Deadline) -> Response:
        """Send one request with the current credentials, and return the response with those credentials redacted."""
        transport = self._transport()
        headers = self._headers()  # before the checks below, because a credential plugin can be slow
        if method == "PATCH":
            patch_type = "json" if isinstance(body, list) else "merge"
            headers["Content-Type"] = f"application/{patch_type}-patch+json"

        if self.stop_event.is_set():
            raise Unreachable("this client is closed")
        seconds_left = deadline.seconds_left()
        if seconds_left <= 0:
            raise ConnectionFailed(f"no answer within {self._limits.total_seconds:.0f}s")
        response = transport.send(method, self._url(path), headers, body, seconds=seconds_left)
        self._record_retry_after(response)
        return _redact_credential(response, headers)

    def _transport(self) -> Transport:
        """Return this thread's connection. Replace it if the endpoint was reloaded: its certificates may differ."""
        from guards.kube.api.transport import Transport  # it loads urllib3, which a simulation never needs

        transport: Transport | None = getattr(self._per_thread, "transport", None)
        if transport is not None and transport.endpoint is self.connection.endpoint:
            return transport

        if transport is not None:
            transport.close()
            self._transports.discard(transport)

        transport = Transport(self.connection.endpoint, self._limits)
        self._per_thread.transport = transport
        self._transports.add(transport)
        return transport

    def _url(self, path: str) -> str:
        return self.connection.server_url.rstrip("/") + path

    def _headers(self) -> dict[str, str]:
        # As in client-go. Without the wildcard, a Service behind the proxy refuses to answer in plain text.
        headers = {"Accept": "application/json, */*", "User-Agent": _USER_AGENT, "Content-Type": "application/json"}
        credential = self.connection.get_auth_header()
        if credential:
            headers["Authorization"] = credential
        return headers


def _redact_credential(response: Response, headers: dict[str, str]) -> Response:
    """Remove the credential in a request's `headers` from its response. Some proxies echo them in an error page."""
    secret = headers.get("Authorization", "").split(" ")[-1].encode()
    if len(secret) < _MIN_SECRET_BYTES:
        return response
    return replace(response, body=response.body.replace(secret, b"(credential)"))


def backoff_seconds(attempt: int, first: float = 0.2, cap: float = 5.0) -> float:
    """Return the seconds to wait after this attempt (from 0): exponential back-off with up to 50% jitter."""
    return min(cap, first * 2.0 ** min(attempt, _MAX_DOUBLINGS)) * random.uniform(0.5, 1.0)  # noqa: S311


def parse_retry_after(headers: Mapping[str, str]) -> float | None:
    """Return the seconds from a Retry-After header, given as a number or a date. None if it is missing or invalid."""
    header = headers.get("Retry-After")
    if header is None:
        return None
    if header.strip().isdecimal():
        return min(float(header), _MAX_RETRY_AFTER_SECONDS)

    retry_at = parse_http_date(header)
    server_time = parse_http_date(headers.get("Date"))
    if retry_at is None or server_time is None:
        return None
    return min(max(0.0, (retry_at - server_time).total_seconds()), _MAX_RETRY_AFTER_SECONDS)
