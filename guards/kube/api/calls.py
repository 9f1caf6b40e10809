"""Send calls to the API server, with credentials, time limits and retries.

A read is retried within the call's time limit, and none starts during the server's Retry-After period. A write is sent
exactly once and is never retried at this or any lower layer. Any response other than a clear success or rejection
leaves its outcome unknown, which the error states.
"""

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from datetime import timedelta
from typing import TypeVar

from guards.kube.api import answers
from guards.kube.api.clock import ServerClock
from guards.kube.api.endpoint import Connection
from guards.kube.api.retry import Budget, pause, retry_after
from guards.kube.api.transport import ConnectionFailed, Limits, Response, TooLarge, Transport
from guards.kube.errors import KubeError, Unreachable
from guards.kube.ports import Object

T = TypeVar("T")
Body = Object | list[Object]
"""The body of a write. In a PATCH, a mapping is a merge patch and a list is a JSON patch."""

SHORTEST_SECRET = 8
"""The minimum length in bytes of a credential that is redacted.

Real credentials are longer, and redacting a shorter string would also hide ordinary text.
"""

_USER_AGENT = "capi-rollout"


class Calls:
    """Sends requests to one API server.

    Each calling thread has its own connection. Once `stop` is set, nothing is sent.
    """

    def __init__(
        self,
        connection: Connection,
        limits: Limits,
        sleep: Callable[[float], object],
        clock: ServerClock,
        stop: threading.Event,
    ) -> None:
        self.connection = connection
        self.clock = clock
        self.stop = stop
        self._limits = limits
        self._sleep = sleep
        self._per_thread = threading.local()
        self._transports: set[Transport] = set()
        self._back_off_until = float("-inf")
        """The time (`clock.monotonic`) until which the server has asked clients to back off with Retry-After."""

    def budget(self) -> Budget:
        return Budget(self._limits.total, self.clock.monotonic)

    def read(
        self,
        path: str,
        action: str,
        *,
        body: Object | None = None,
        budget: Budget | None = None,
        passes: frozenset[int] = frozenset(),
    ) -> Response:
        """Send an idempotent request, and retry transient failures until the time or the attempts run out.

        The request is a GET. If `body` is given, it is a POST that stores nothing, such as an access review. An HTTP
        error raises an exception, but the status codes listed in `passes` are returned to the caller.
        """
        method = "GET" if body is None else "POST"
        budget = budget or self.budget()
        renewed = False
        for attempt in range(self._limits.tries + 1):  # one more, in case the last attempt renews the credentials
            requested_delay: float | None = None
            self._back_off(action, budget.left())
            try:
                answer = self._read_once(method, path, body, budget)
            except ConnectionFailed as broken:
                error: KubeError = ConnectionFailed(f"{action}: {self.connection.server}: {broken}", broken.kind)
            except TooLarge as large:
                raise TooLarge(f"{action}: {self.connection.server}: {large}") from large
            except Unreachable as final:
                raise Unreachable(f"{action}: {self.connection.server}: {final}") from final
            else:
                if answer.status == 401 and not renewed:
                    renewed = True
                    self.connection.renew()
                    continue
                if answer.status not in answers.TRANSIENT:
                    return answer if answer.status in passes else answers.success(answer, action)
                requested_delay = retry_after(answer.headers)
                error = answers.failure(answer, action)
            delay = pause(attempt) if requested_delay is None else requested_delay
            if attempt >= self._limits.tries - 1 or delay >= budget.left():
                break
            self._sleep(delay)
        raise error

    def write(self, method: str, path: str, body: Body, action: str, stored: Callable[[Response, str], T]) -> T:
        """Send a write request exactly once, without retries.

        The function `stored` turns a 2xx response into the return value. It raises Unreachable if the response is not
        the expected one.
        """
        unknown_outcome = f"{action}: whether it was done is unknown"
        try:
            answer = self._exchange(method, path, body, self.budget())
        except Unreachable as error:
            raise Unreachable(f"{unknown_outcome}: {self.connection.server}: {error}") from error
        if 200 <= answer.status < 300:
            return stored(answer, unknown_outcome)
        if answer.status == 401:
            self.connection.renew()  # for the next call; this one is not repeated
        raise answers.refusal(answer, action, unknown_outcome)

    @contextmanager
    def stream(self, path: str, *, seconds: float) -> "Iterator[tuple[Response, Iterator[bytes]]]":
        """Send a GET and yield the response with an iterator over its body chunks.

        The whole request times out after `seconds`.
        """
        self._back_off(path, seconds)
        with self._transport().stream(self._url(path), self._headers(), seconds=seconds) as (answer, pieces):
            self._record_retry_after(answer)
            if answer.status == 401:
                self.connection.renew()
            yield answer, pieces

    def close(self) -> None:
        """Abort all calls, including those that other threads are waiting for."""
        self.stop.set()
        for transport in tuple(self._transports):
            transport.close()

    def _back_off(self, action: str, longest: float) -> None:
        """Sleep until the Retry-After period from any earlier response ends.

        Raise Unreachable if that exceeds `longest`.
        """
        left = self._back_off_until - self.clock.monotonic()
        if left <= 0:
            return
        if left >= longest:
            until = self.clock.now() + timedelta(seconds=left)
            raise Unreachable(
                f"{action}: {self.connection.server} asked clients to back off until {until:%H:%M:%S} UTC"
            )
        self._sleep(left)

    def _record_retry_after(self, answer: Response) -> None:
        requested_delay = retry_after(answer.headers) if answer.status in answers.TRANSIENT else None
        if requested_delay is not None:
            self._back_off_until = max(self._back_off_until, self.clock.monotonic() + requested_delay)

    def _read_once(self, method: str, path: str, body: Object | None, budget: Budget) -> Response:
        """Send one read request, and update the estimate of the API server's time from the response's `Date` header."""
        sent = self.clock.monotonic()
        answer = self._exchange(method, path, body, budget)
        if answer.status < 500:  # a 5xx may come from a proxy, which has its own clock
            self.clock.observe(answer.headers.get("Date"), sent)
        return answer

    def _exchange(self, method: str, path: str, body: Body | None, budget: Budget) -> Response:
        transport = self._transport()
        headers = self._headers()  # before the checks below, because a credential plugin can be slow
        if method == "PATCH":
            headers["Content-Type"] = f"application/{'json' if isinstance(body, list) else 'merge'}-patch+json"
        if self.stop.is_set():
            raise Unreachable("this client is closed")
        left = budget.left()
        if left <= 0:
            raise ConnectionFailed(f"no answer within {self._limits.total:.0f}s")
        answer = transport.send(method, self._url(path), headers, body, seconds=left)
        self._record_retry_after(answer)
        # Some proxies repeat the whole request in their error page.
        secret = headers.get("Authorization", "").split(" ")[-1].encode()
        if len(secret) < SHORTEST_SECRET:
            return answer
        return replace(answer, body=answer.body.replace(secret, b"(credential)"))

    def _transport(self) -> Transport:
        """Return this thread's connection.

        Replace it if the endpoint was reloaded, since its certificates may differ.
        """
        transport: Transport | None = getattr(self._per_thread, "transport", None)
        if transport is not None and transport.endpoint is self.connection.endpoint:
            return transport
        if transport is not None:
            transport.close()
            self._transports.discard(transport)
        transport = self._per_thread.transport = Transport(self.connection.endpoint, self._limits)
        self._transports.add(transport)
        return transport

    def _url(self, path: str) -> str:
        return self.connection.server.rstrip("/") + path

    def _headers(self) -> dict[str, str]:
        # As in client-go. Without the wildcard, a Service behind the proxy refuses to answer in plain text.
        headers = {"Accept": "application/json, */*", "User-Agent": _USER_AGENT, "Content-Type": "application/json"}
        credential = self.connection.authorization()
        if credential:
            headers["Authorization"] = credential
        return headers
