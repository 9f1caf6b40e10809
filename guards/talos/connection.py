"""A grpclib channel to one Talos machine. It never reconnects, and sends nothing before the server's HTTP/2 greeting.

Without reconnects, no request is sent twice, and all responses come from the same machine even if a virtual address
moves.

The greeting is the first proof that the machine belongs to this cluster and accepts the client, because in TLS 1.3 the
client finishes the handshake before its certificate is checked. Data sent earlier would turn a rejection into a plain
connection reset.
"""

import asyncio
import socket
import ssl
from collections.abc import Coroutine
from dataclasses import dataclass
from types import TracebackType
from typing import Any

from grpclib.client import Channel, Handler
from grpclib.protocol import H2Protocol
from h2.exceptions import ProtocolError

from guards.talos.ports import MACHINE_QUERY_SECONDS

# The phases of opening a connection, as error messages name them.
CONNECT = "connect"
HANDSHAKE = "TLS handshake"
GREETING = "HTTP/2 greeting"

_FRAME_HEADER_BYTES = 9  # of HTTP/2 (RFC 9113, 4.1)
_SETTINGS_FRAME_TYPE = 4
_ACK_FLAG = 1
_MAX_FRAME_BYTES = 16_384  # a server may send larger frames only if the client allows it (RFC 9113, 4.2)


@dataclass(frozen=True, slots=True)
class TalosTimeouts:
    """Timeouts for the Talos API, in seconds."""

    connect_seconds: float = 3  # for the TCP connection to one address
    handshake_seconds: float = 3  # for the TLS handshake and the HTTP/2 greeting after it
    call_seconds: float = 4  # for one API call
    per_machine_seconds: float = MACHINE_QUERY_SECONDS  # for all its addresses in parallel, and for one reboot request
    all_machines_seconds: float = 10  # for one round of queries


class RequestNotSent(ConnectionResetError):
    """The connection was lost before this request could be sent."""


class NotHttp2(Exception):
    """The data after the TLS handshake is not an HTTP/2 server greeting. The message shows what was received."""


class Connection(Channel):
    """A single-use connection to one machine. Enter it with `async with`, and await `open()` before any request."""

    def __init__(self, address: str, port: int, tls: ssl.SSLContext, limits: TalosTimeouts) -> None:
        super().__init__(address, port, ssl=tls)
        self.address = address
        self.port = port
        self.limits = limits
        self.operation = CONNECT  # the current connection phase or API call, for error messages
        self._http2 = _GreetingProtocol(Handler(), self._config, self._h2_config)
        self._opened = False

    @property
    def disconnect_error(self) -> BaseException | None:
        """The error with which the machine or the network ended the connection, or None."""
        return self._http2.lost

    @property
    def server_certificate(self) -> bytes | None:
        """The server's certificate in DER form, verified or not. None until the handshake has finished."""
        return self._http2.certificate

    async def open(self) -> None:
        """Connect, and await the server's greeting. Raises socket and TLS errors, TimeoutError or NotHttp2."""
        await self.__connect__()

    async def _create_connection(self) -> H2Protocol:
        """Override the private hook with which grpclib connects and reconnects, so that it works only once."""
        if self._opened:
            raise RequestNotSent("the connection was lost")
        self._opened = True
        plain = await with_timeout(self.limits.connect_seconds, _connect_socket(self.address, self.port))
        self.operation = HANDSHAKE
        await with_timeout(self.limits.handshake_seconds, self._handshake(plain))
        return self._http2

    async def _handshake(self, plain: socket.socket) -> None:
        loop = asyncio.get_running_loop()
        await loop.create_connection(lambda: self._http2, sock=plain, ssl=self._ssl, server_hostname=self.address)
        self.operation = GREETING
        await self._http2.greeted

    async def __aenter__(self) -> Connection:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._http2.abort()
        self.close()


async def _connect_socket(address: str, port: int) -> socket.socket:
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    # asyncio sets TCP_NODELAY only if the protocol is named; without it each call waits 40 ms for a delayed ACK.
    plain = socket.socket(family, proto=socket.IPPROTO_TCP)
    try:
        plain.setblocking(False)
        await asyncio.get_running_loop().sock_connect(plain, (address, port))
    except BaseException:
        plain.close()
        raise
    return plain


class _GreetingProtocol(H2Protocol):
    """grpclib's HTTP/2 protocol, started only after the server's greeting has arrived."""

    lost: BaseException | None = None
    certificate: bytes | None = None
    _transport: asyncio.Transport | None = None
    _greeting = b""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport
        self.certificate = transport.get_extra_info("ssl_object").getpeercert(binary_form=True)
        self.greeted = asyncio.get_running_loop().create_future()

    def data_received(self, data: bytes) -> None:
        try:
            if self.greeted.done():
                self._process(data)
            else:
                self._receive_greeting(data)
        except (NotHttp2, ProtocolError) as error:
            self.lost = error
            self.abort()

    def _receive_greeting(self, data: bytes) -> None:
        self._greeting += data
        if has_complete_greeting(self._greeting):
            assert self._transport is not None
            super().connection_made(self._transport)  # sends our own greeting
            self._process(self._greeting)
            self.greeted.set_result(None)

    def _process(self, data: bytes) -> None:
        """Process received data as grpclib does, but without swallowing ProtocolError."""
        events = self.connection.feed(data)
        self.connection.flush()
        for event in events:
            self.processor.process(event)
        self.connection.flush()

    def connection_lost(self, exc: BaseException | None) -> None:
        self.lost = self.lost or exc
        if self.greeted.done():
            super().connection_lost(exc)
        else:
            self.greeted.set_exception(self.lost or ConnectionResetError("the connection ended"))

    def abort(self) -> None:
        if self._transport is not None:
            self._transport.abort()


def has_complete_greeting(data: bytes) -> bool:
    """Return whether `data` starts with a complete HTTP/2 server greeting (a SETTINGS frame).

    Raise NotHttp2 if it starts with anything else.
    """
    if len(data) < _FRAME_HEADER_BYTES:
        return False
    length = int.from_bytes(data[:3])
    kind = data[3]
    flags = data[4]
    stream = int.from_bytes(data[5:9])
    # A SETTINGS frame belongs to stream 0, and has 6 bytes for each setting (RFC 9113, 6.5).
    has_valid_length = length <= _MAX_FRAME_BYTES and length % 6 == 0
    is_initial_settings = kind == _SETTINGS_FRAME_TYPE and not flags & _ACK_FLAG and stream == 0
    if not (has_valid_length and is_initial_settings):
        raise NotHttp2(f"not an HTTP/2 server, it begins with {data[:40]!r}")
    return len(data) >= _FRAME_HEADER_BYTES + length


async def with_timeout[T](seconds: float, work: Coroutine[Any, Any, T]) -> T:
    """Return the coroutine's result, or raise TimeoutError after `seconds` even if it ignores cancellation.

    asyncio.timeout is unsuitable: grpclib cancels its own task and swallows that, which breaks the cancellation count.
    """
    task = asyncio.ensure_future(work)
    try:
        await asyncio.wait({task}, timeout=seconds)
        if not task.done():
            raise TimeoutError(f"no complete response within {seconds:.3g} s")
        return task.result()
    finally:
        task.cancel()
