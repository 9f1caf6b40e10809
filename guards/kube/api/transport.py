"""One HTTP exchange with the API server, limited in time and size.

There are no retries or redirects here. Read timeouts do not limit a server that sends one byte at a time, so a timer
shuts the socket down at the deadline. A DNS lookup cannot be interrupted, so it is abandoned.

Up to three threads take part in a request:

- The caller's thread runs `_exchange`. If urllib3 needs a new connection, it calls back `_dial` for the socket, and
  then `_keep_duplicate`.
- A helper thread runs `_deliver_socket`, while `_dial` waits for its result.
- At the deadline, the timer's thread runs `_abort`. That wakes the caller, whether it is waiting in `_dial` or reading
  from the socket, and `_exchange` raises `ConnectionFailed`.
"""

import json
import socket
import ssl
import threading
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import CancelledError, Future, InvalidStateError
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from typing import Any

from urllib3 import BaseHTTPResponse, Timeout
from urllib3.exceptions import HTTPError

from guards.kube.api.endpoint import Endpoint
from guards.kube.api.sockets import create_pool_manager
from guards.kube.errors import KubeError, Unreachable
from guards.shared.urls import split_login

_CHUNK_SIZE = 65536
"""The chunk size in bytes for reading a response body."""
CERTIFICATE_FAILURE = "its certificate"
TIMEOUT_FAILURE = TimeoutError.__name__


class ConnectionFailed(Unreachable):
    """The HTTP exchange failed: no connection, a reset, a truncated body or a timeout. A read may be retried."""

    def __init__(self, text: str, kind: str = TIMEOUT_FAILURE) -> None:
        super().__init__(text)
        self.failure_kind = kind
        """`CERTIFICATE_FAILURE` or the name of the underlying error. Unlike the message, it never quotes a URL."""


class ResponseTooLarge(Unreachable):
    """The response body exceeds `Limits.body`."""


def describe_failure_kind(error: KubeError) -> str:
    """Return a few words for an error of a `Transport`, for a message that must not quote a secret URL."""
    if isinstance(error, ConnectionFailed):
        return error.failure_kind
    return "the response is too large" if isinstance(error, ResponseTooLarge) else "no valid response"


@dataclass(frozen=True, slots=True)
class Limits:
    """The time and size limits of one call, in seconds and bytes."""

    connect_seconds: float = 5
    read_seconds: float = 15
    total_seconds: float = 30
    max_body_bytes: int = 64 * 1024 * 1024
    max_attempts: int = 5
    """The maximum number of attempts of one read, within the `total` time limit."""
    objects_per_page: int | None = None
    """The number of objects per list page, or with `max_page_bytes` in the first one. None for the default."""
    max_page_bytes: int | None = None
    """The preferred maximum size in bytes of one page of a list response. None if there is no such maximum.

    A larger page is requested again with fewer objects. A page with a single object may exceed this size, up to the
    hard limit in `Limits.body`.
    """


@dataclass(frozen=True, slots=True)
class Response:
    """Status, headers and whole body of one exchange."""

    status: int
    headers: Mapping[str, str]
    body: bytes


class Transport:
    """Connections of one thread to one API server. Another thread may call `close`."""

    def __init__(self, endpoint: Endpoint, limits: Limits) -> None:
        self.endpoint = endpoint
        self._limits = limits
        self._pools = create_pool_manager(endpoint, self._keep_duplicate, self._dial)
        self._pending_socket: Future[socket.socket] = Future()
        """The result of the latest attempt to connect. Cancelling it releases the thread that waits for it."""
        self._duplicate_socket: socket.socket | None = None
        """A second file descriptor for the current connection, through which another thread can shut it down."""
        self._aborted = False

    def send(self, method: str, url: str, headers: dict[str, str], body: Any = None, *, seconds: float) -> Response:
        """Send one request and return its complete response within `seconds`, regardless of the status."""
        read_timeout = min(self._limits.read_seconds, seconds)
        request = partial(self._request, method, url, headers, body)
        with self._exchange(request, read=read_timeout, total=seconds) as response:
            content = b"" if method == "HEAD" else self._read_body(response)
            return Response(response.status, response.headers, content)

    @contextmanager
    def stream(
        self, url: str, headers: dict[str, str], *, seconds: float
    ) -> "Iterator[tuple[Response, Iterator[bytes]]]":
        """Send a GET request that may stream for at most `seconds`.

        Yield a pair: the response without its body, and an iterator over the body's chunks.
        """
        request = partial(self._request, "GET", url, headers, None)
        with self._exchange(request, read=seconds, total=seconds) as response:
            chunks = iter(lambda: response.read1(_CHUNK_SIZE), b"")
            yield Response(response.status, response.headers, b""), chunks

    def close(self) -> None:
        """Close all connections, aborting a request that another thread is waiting for."""
        self._abort()
        self._pools.clear()
        if self._duplicate_socket is not None:
            self._duplicate_socket.close()

    @contextmanager
    def _exchange(self, request: Callable[[Timeout], BaseHTTPResponse], *, read: float, total: float) -> Iterator[Any]:
        """Send a request and yield its response, then clean up. Raise ConnectionFailed for any network error.

        `read` is the timeout of each socket read, and `total` that of the whole exchange, both in seconds.
        """
        self._aborted = False
        timer = threading.Timer(total, self._abort)
        timer.daemon = True
        timer.start()

        response: Any = None
        try:
            connect_timeout = min(self._limits.connect_seconds, total)
            response = request(Timeout(connect=connect_timeout, read=read))
            yield response
        except (HTTPError, OSError) as error:
            if not self._aborted:
                kind, detail = _describe_root_cause(error)
                raise ConnectionFailed(f"{kind}: {detail}{self._proxy_suffix()}", kind) from error
        finally:
            timer.cancel()
            self._release(response)

        if self._aborted:
            # An abort does not always raise: if it cuts off the headers, http.client reports an empty response.
            raise ConnectionFailed(f"no complete response within {total:.0f}s{self._proxy_suffix()}")

    def _release(self, response: BaseHTTPResponse | None) -> None:
        """Close a response. Unless it was read to its end, also drop the connection, which cannot be reused."""
        if response is not None and response.closed:
            response.close()
            return

        self._shut_down_socket()
        if response is not None:
            response.close()
        self._close_duplicate()

    def _proxy_suffix(self) -> str:
        """Return an error suffix that names the proxy, if any. A proxy from the environment is easily overlooked."""
        if not self.endpoint.proxy_url:
            return ""
        url, _login = split_login(self.endpoint.proxy_url)
        return f", through proxy {url}"

    def _request(self, method: str, url: str, headers: dict[str, str], body: Any, timeout: Timeout) -> BaseHTTPResponse:
        text = None if body is None else json.dumps(body)
        options = {"retries": False, "preload_content": False}  # without retries, redirects are not followed
        return self._pools.urlopen(method, url, body=text, headers=headers, timeout=timeout, **options)

    def _read_body(self, response: Any) -> bytes:
        """Read the whole body of a response. Raise TooLarge as soon as it exceeds the size limit."""
        encoding = response.headers.get("Content-Encoding", "identity")
        if encoding != "identity":
            raise Unreachable(f"the answer is encoded as {encoding!r:.60}, which was not asked for")

        chunks = []
        size = 0
        while chunk := response.read(_CHUNK_SIZE):
            size += len(chunk)
            if size > self._limits.max_body_bytes:
                raise ResponseTooLarge(f"the answer is longer than {self._limits.max_body_bytes} bytes")
            chunks.append(chunk)
        return b"".join(chunks)

    def _dial(self, connect: Callable[[], socket.socket]) -> socket.socket:
        """Resolve the host name and connect in another thread, and return the socket.

        Raise TimeoutError if the request's deadline passes first, or if `close` is called.
        """
        pending_socket: Future[socket.socket] = Future()
        self._pending_socket = pending_socket
        if self._aborted:
            raise TimeoutError
        threading.Thread(target=_deliver_socket, args=(connect, pending_socket), daemon=True).start()
        try:
            return pending_socket.result()
        except CancelledError:
            raise TimeoutError from None

    def _keep_duplicate(self, connection: socket.socket) -> None:
        """Keep a duplicate of a new socket, so that the connection can be shut down at the deadline.

        The original cannot be used for that, because TLS takes it over. Shutting down the duplicate ends the same
        connection.
        """
        if self._duplicate_socket is not None:
            self._duplicate_socket.close()
        self._duplicate_socket = connection.dup()
        if self._aborted:  # the abort came before there was a socket to shut down
            self._abort()

    def _abort(self) -> None:
        """Interrupt the current request, whether it is still connecting or already reading."""
        self._aborted = True
        self._pending_socket.cancel()
        self._shut_down_socket()

    def _close_duplicate(self) -> None:
        """Close the duplicate of the socket that is kept for aborting the request at its deadline.

        The connection stays open as long as the duplicate does. A server that keeps sending would fill the buffer and
        never notice that the client has gone.
        """
        duplicate, self._duplicate_socket = self._duplicate_socket, None
        if duplicate is not None:
            duplicate.close()

    def _shut_down_socket(self) -> None:
        """Disconnect from the server by shutting the socket down.

        Just closing the socket would not be enough, because this object holds a second file descriptor for it.
        """
        if self._duplicate_socket is not None:
            with suppress(OSError):  # closed already
                self._duplicate_socket.shutdown(socket.SHUT_RDWR)


def _deliver_socket(connect: Callable[[], socket.socket], pending_socket: Future[socket.socket]) -> None:
    """Open a socket and pass it, or the error, to `pending_socket`. Close the socket after an abort."""
    try:
        connection = connect()
    except Exception as error:
        with suppress(InvalidStateError):  # the request was aborted, so nobody waits for the error
            pending_socket.set_exception(error)
        return
    try:
        pending_socket.set_result(connection)
    except InvalidStateError:
        connection.close()


def _describe_root_cause(error: BaseException) -> tuple[str, str]:
    """Return the kind and the message of the innermost error, as in ProtocolError('…', ConnectionResetError(…))."""
    while (inner := error.__cause__ or error.__context__) is not None:
        error = inner
    if isinstance(error, ssl.SSLCertVerificationError):  # its reason is only that verification failed
        return CERTIFICATE_FAILURE, f"{error.verify_message}, expected a valid one of this cluster's authority"
    text = getattr(error, "reason", None) or getattr(error, "strerror", None) or error
    return type(error).__name__, str(text)
