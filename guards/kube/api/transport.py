"""One HTTP exchange with the API server, limited in time and size.

There are no retries or redirects here. Read timeouts do not limit a server that sends one byte at a time, so an
alarm aborts the request at its deadline.

A request that is sending or reading wakes up when another thread shuts its socket down. A DNS lookup cannot be
interrupted, so connecting takes place in a helper thread, which an aborted request abandons.
"""

import json
import socket
import ssl
import threading
import weakref
from collections.abc import Callable, Iterator
from concurrent.futures import CancelledError, Future, InvalidStateError
from contextlib import contextmanager, suppress
from dataclasses import dataclass

from urllib3 import BaseHTTPResponse, Timeout
from urllib3.exceptions import HTTPError

from guards.kube.api.alarm import Alarm
from guards.kube.api.endpoint import Endpoint
from guards.kube.api.exchange import (
    CERTIFICATE_FAILURE,
    ConnectionFailed,
    Limits,
    Response,
    ResponseTooLarge,
)
from guards.kube.api.sockets import create_pool_manager
from guards.kube.errors import Unreachable
from guards.shared.urls import split_login

_CHUNK_SIZE = 65536  # bytes


@dataclass(frozen=True, slots=True, repr=False)  # the headers hold credentials
class _Request:
    method: str
    url: str
    headers: dict[str, str]
    body: object = None


class Transport:
    """Connections of one thread to one API server. Another thread may call `close`."""

    def __init__(self, endpoint: Endpoint, limits: Limits) -> None:
        self.endpoint = endpoint
        self._limits = limits
        self._aborter = _RequestAborter()
        self._alarm = Alarm(self._aborter.abort)
        self._pools = create_pool_manager(endpoint, on_open=self._aborter.track_socket, dial=self._aborter.dial)
        weakref.finalize(self, self._aborter.release_socket)  # if `close` is never called; urllib3 does the same

    def send(self, method: str, url: str, headers: dict[str, str], body: object = None, *, seconds: float) -> Response:
        """Send one request and return its complete response within `seconds`, regardless of the status."""
        read_seconds = min(self._limits.read_seconds, seconds)
        with self._exchange(_Request(method, url, headers, body), read_seconds, total_seconds=seconds) as response:
            content = b"" if method == "HEAD" else self._read_body(response)
            return Response(response.status, response.headers, content)

    @contextmanager
    def stream(
        self, url: str, headers: dict[str, str], *, seconds: float
    ) -> Iterator[tuple[Response, Iterator[bytes]]]:
        """Send a GET that may stream for at most `seconds`. Yield the response without its body, and the chunks."""
        with self._exchange(_Request("GET", url, headers), read_seconds=seconds, total_seconds=seconds) as response:
            chunks = iter(lambda: response.read1(_CHUNK_SIZE), b"")
            yield Response(response.status, response.headers, b""), chunks

    def close(self) -> None:
        """Close all connections, aborting a request that another thread is waiting for."""
        self._alarm.close()  # first, so that a request which loses its alarm is aborted
        self._aborter.abort()
        self._pools.clear()
        self._aborter.release_socket()

    @contextmanager
    def _exchange(self, request: _Request, read_seconds: float, total_seconds: float) -> Iterator[BaseHTTPResponse]:
        """Send a request and yield its response, then clean up. Raise ConnectionFailed for any network error."""
        self._aborter.is_aborted = False
        self._alarm.set(total_seconds)
        response: BaseHTTPResponse | None = None
        try:
            connect_seconds = min(self._limits.connect_seconds, total_seconds)
            response = self._open(request, Timeout(connect=connect_seconds, read=read_seconds))
            yield response
        except (HTTPError, OSError) as error:
            if not self._aborter.is_aborted:
                kind, detail = _describe_root_cause(error)
                raise ConnectionFailed(f"{kind}: {detail}{self._proxy_suffix()}", kind) from error
        finally:
            self._alarm.clear()
            self._release(response)

        if self._aborter.is_aborted:
            # An abort does not always raise: if it cuts off the headers, http.client reports an empty response.
            raise ConnectionFailed(f"no complete response within {total_seconds:.0f}s{self._proxy_suffix()}")

    def _release(self, response: BaseHTTPResponse | None) -> None:
        """Close a response. Unless it was read to its end, also drop the connection, which cannot be reused."""
        if response is not None and response.closed:  # `closed` means that the body has been consumed
            response.close()
            return

        self._aborter.disconnect()
        if response is not None:
            response.close()
        self._aborter.release_socket()

    def _proxy_suffix(self) -> str:
        """Return an error suffix that names the proxy, if any. A proxy from the environment is easily overlooked."""
        if not self.endpoint.proxy_url:
            return ""
        url, _login = split_login(self.endpoint.proxy_url)
        return f", through proxy {url}"

    def _open(self, request: _Request, timeout: Timeout) -> BaseHTTPResponse:
        text = None if request.body is None else json.dumps(request.body)
        options = {"retries": False, "preload_content": False}  # without retries, redirects are not followed
        return self._pools.urlopen(
            request.method, request.url, body=text, headers=request.headers, timeout=timeout, **options
        )

    def _read_body(self, response: BaseHTTPResponse) -> bytes:
        """Read the whole body of a response. Raise ResponseTooLarge as soon as it exceeds the size limit."""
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


def _describe_root_cause(error: BaseException) -> tuple[str, str]:
    """Return the kind and the message of the innermost error, as in ProtocolError('…', ConnectionResetError(…))."""
    while (inner := error.__cause__ or error.__context__) is not None:
        error = inner
    if isinstance(error, ssl.SSLCertVerificationError):  # its reason is only that verification failed
        return CERTIFICATE_FAILURE, f"{error.verify_message}, expected a valid one of this cluster's authority"
    text = getattr(error, "reason", None) or getattr(error, "strerror", None) or error
    return type(error).__name__, str(text)


class _RequestAborter:
    """Aborts the current request on one connection. Every new socket must pass through `dial` and `track_socket`."""

    def __init__(self) -> None:
        self._pending_socket: Future[socket.socket] = Future()
        """The result of the latest attempt to connect. Cancelling it releases the thread that waits for it."""
        self._duplicate_socket: socket.socket | None = None
        """A second file descriptor for the current connection, through which another thread can shut it down."""
        self.is_aborted = False

    def dial(self, connect: Callable[[], socket.socket]) -> socket.socket:
        """Resolve the host name and connect in another thread. Raise TimeoutError if the request is aborted first."""
        pending_socket: Future[socket.socket] = Future()
        self._pending_socket = pending_socket
        if self.is_aborted:
            raise TimeoutError
        threading.Thread(target=_deliver_socket, args=(connect, pending_socket), daemon=True).start()
        try:
            return pending_socket.result()
        except CancelledError:
            raise TimeoutError from None

    def track_socket(self, connection: socket.socket) -> None:
        """Keep a duplicate of a new socket, so that the connection can be shut down at the deadline.

        The original cannot be used for that, because TLS takes it over.
        """
        self.release_socket()
        self._duplicate_socket = connection.dup()
        if self.is_aborted:  # the abort came before there was a socket to shut down
            self.abort()

    def abort(self) -> None:
        """Interrupt the current request, whether it is still connecting or already reading."""
        self.is_aborted = True
        self._pending_socket.cancel()
        self.disconnect()

    def release_socket(self) -> None:
        """Close the duplicate socket.

        The connection stays open as long as the duplicate does. A server that keeps sending would fill the buffer and
        never notice that the client has gone.
        """
        duplicate, self._duplicate_socket = self._duplicate_socket, None
        if duplicate is not None:
            duplicate.close()

    def disconnect(self) -> None:
        """Shut the socket down. Closing it would not end the connection, because of the duplicate."""
        duplicate = self._duplicate_socket  # read once, because another thread may release it
        if duplicate is not None:
            with suppress(OSError):  # closed already
                duplicate.shutdown(socket.SHUT_RDWR)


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
