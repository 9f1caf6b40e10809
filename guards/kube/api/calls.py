"""One call to the API server: as whom, within what time, and how often.

A read is tried again within the call's time; none begins while the server wants to be left alone. A write is sent
exactly once, whatever comes of it: by nothing here, and by nothing below. Every answer that is not a plain yes or no
leaves its outcome unknown, and the error says so.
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

SHORTEST_SECRET = 8
"""Bytes: what is shorter is not a credential of any cluster, and stands in every other word."""

_USER_AGENT = "capi-rollout"


class Calls:
    """Calls may come from several threads; each has its own connection. `stop`: once set, nothing more is sent."""

    def __init__(
        self,
        connection: Connection,
        limits: Limits,
        sleep: Callable[[float], object],
        clock: ServerClock,
        stop: threading.Event,
    ) -> None:
        self.connection, self.clock, self.stop = connection, clock, stop
        self._limits, self._sleep = limits, sleep
        self._own = threading.local()
        self._transports: set[Transport] = set()
        self._away_until = float("-inf")
        """The latest instant (`clock.monotonic`) before which the server does not want to be asked: Retry-After."""

    def budget(self) -> Budget:
        return Budget(self._limits.total, self.clock.monotonic)

    def read(
        self,
        path: str,
        what: str,
        *,
        body: Object | None = None,
        budget: Budget | None = None,
        passes: frozenset[int] = frozenset(),
    ) -> Response:
        """A repeatable request until it is answered with a 2xx or one of `passes`, or its time or tries are over.

        With a `body` it is a POST that stores nothing, like a review of rights.
        """
        method, budget = "GET" if body is None else "POST", budget or self.budget()
        renewed = False
        for attempt in range(self._limits.tries + 1):
            wish: float | None = None
            self._stay_away(what, budget.left())
            try:
                answer = self._timed(method, path, body, budget)
            except ConnectionFailed as broken:
                error: KubeError = ConnectionFailed(f"{what}: {self.connection.server}: {broken}")
            except TooLarge as large:
                raise TooLarge(f"{what}: {self.connection.server}: {large}") from large
            except Unreachable as final:
                raise Unreachable(f"{what}: {self.connection.server}: {final}") from final
            else:
                if answer.status == 401 and not renewed:
                    renewed = True
                    self.connection.renew()
                    continue
                if answer.status not in answers.TRANSIENT:
                    return answer if answer.status in passes else answers.success(answer, what)
                wish, error = retry_after(answer.headers), answers.failure(answer, what)
            delay = pause(attempt) if wish is None else wish
            if attempt >= self._limits.tries - 1 or delay >= budget.left():
                break
            self._sleep(delay)
        raise error

    def write(self, method: str, path: str, body: Object, what: str, stored: Callable[[Response, str], T]) -> T:
        """Send this once. `stored` reads a 2xx, and raises Unreachable when it is not what a done write answers."""
        doubt = f"{what}: whether it was done is unknown"
        try:
            answer = self._exchange(method, path, body, self.budget())
        except Unreachable as error:
            raise Unreachable(f"{doubt}: {self.connection.server}: {error}") from error
        if 200 <= answer.status < 300:
            return stored(answer, doubt)
        if answer.status == 401:
            self.connection.renew()  # for the next call; this one is not repeated
        raise answers.refusal(answer, what, doubt)

    @contextmanager
    def stream(self, path: str, *, seconds: float) -> "Iterator[tuple[Response, Iterator[bytes]]]":
        """One GET whose body arrives in pieces for at most `seconds`."""
        self._stay_away(path, seconds)
        with self._transport().stream(self._url(path), self._headers(), seconds=seconds) as (answer, pieces):
            self._heed(answer)
            if answer.status == 401:
                self.connection.renew()
            yield answer, pieces

    def close(self) -> None:
        """End all calls, also under the hands of the threads that wait for an answer."""
        self.stop.set()
        for transport in tuple(self._transports):
            transport.close()

    def _stay_away(self, what: str, longest: float) -> None:
        """Wait as long as the server has asked for, in answer to whichever call. Unreachable when that is too long."""
        left = self._away_until - self.clock.monotonic()
        if left <= 0:
            return
        if left >= longest:
            until = self.clock.now() + timedelta(seconds=left)
            raise Unreachable(f"{what}: {self.connection.server} asked clients to back off until {until:%H:%M:%S} UTC")
        self._sleep(left)

    def _heed(self, answer: Response) -> None:
        wish = retry_after(answer.headers) if answer.status in answers.TRANSIENT else None
        if wish is not None:
            self._away_until = max(self._away_until, self.clock.monotonic() + wish)

    def _timed(self, method: str, path: str, body: Object | None, budget: Budget) -> Response:
        """One exchange, whose answer also tells the time. Not for writes: what was done does not depend on a clock."""
        sent = self.clock.monotonic()
        answer = self._exchange(method, path, body, budget)
        if answer.status < 500:  # those may come from something in between, with a clock of its own
            self.clock.observe(answer.headers.get("Date"), sent)
        return answer

    def _exchange(self, method: str, path: str, body: Object | None, budget: Budget) -> Response:
        transport, headers = self._transport(), self._headers()  # a credential plugin takes its time
        if self.stop.is_set():
            raise Unreachable("this client is closed")
        left = budget.left()
        if left <= 0:
            raise ConnectionFailed(f"no answer within {self._limits.total:.0f}s")
        answer = transport.send(method, self._url(path), headers, body, seconds=left)
        self._heed(answer)
        # Some proxies repeat the whole request in their error page.
        secret = headers.get("Authorization", "").split(" ")[-1].encode()
        known = len(secret) >= SHORTEST_SECRET
        return replace(answer, body=answer.body.replace(secret, b"(credential)")) if known else answer

    def _transport(self) -> Transport:
        """This thread's connection; a new one when the endpoint was loaded again: its certificates may be others."""
        found: Transport | None = getattr(self._own, "transport", None)
        if found is not None and found.endpoint is self.connection.endpoint:
            return found
        if found is not None:
            found.close()
            self._transports.discard(found)
        made = self._own.transport = Transport(self.connection.endpoint, self._limits)
        self._transports.add(made)
        return made

    def _url(self, path: str) -> str:
        return self.connection.server.rstrip("/") + path

    def _headers(self) -> dict[str, str]:
        headers = {"Accept": "application/json", "User-Agent": _USER_AGENT, "Content-Type": "application/json"}
        credential = self.connection.authorization()
        return headers | ({"Authorization": credential} if credential else {})
