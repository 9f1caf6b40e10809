"""Tests that a Talos API connection opens only after the server's first HTTP/2 frame, never reconnects, and records why
it ended.
"""

import asyncio
import ssl
from collections.abc import Awaitable, Callable
from contextlib import suppress

import pytest

from guards.talos.connection import CONNECT, GREETING, HANDSHAKE, Connection, NotHttp2, RequestNotSent, TalosTimeouts
from guards.talos.talosconfig import validate_talosconfig
from tests.guards.talos.test_greeting import SETTINGS
from tests.guards.talos.test_talosconfig import FILE
from tests.support.talos.apid import context
from tests.support.talos.pki import NOW, Authority, talosconfig

HOME = "127.0.0.1"
StreamBehavior = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]
ClientCall = Callable[[Connection], Awaitable[None]]
PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
"""The connection preface of every HTTP/2 client (RFC 9113, 3.4)."""


def connected(
    authority: Authority, act: StreamBehavior, poll: ClientCall, tls: bool = True, limits: TalosTimeouts | None = None
) -> Connection:
    """Open a test server whose handler is `act`, run `poll` on a client connection to it, and return the connection."""
    ours = validate_talosconfig(FILE, talosconfig(authority).encode(), NOW).ssl_context
    its: ssl.SSLContext | None = context(authority.machine(HOME), authority) if tls else None

    async def both() -> Connection:
        ended = asyncio.Event()

        async def served(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            with suppress(OSError):
                await act(reader, writer)
            writer.transport.abort()
            ended.set()

        async with await asyncio.start_server(served, HOME, 0, ssl=its) as server:
            port = server.sockets[0].getsockname()[1]
            async with Connection(HOME, port, ours, limits or TalosTimeouts(30, 30, 30, 30, 30)) as connection:
                assert (connection.operation, connection.disconnect_error, connection.server_certificate) == (
                    CONNECT,
                    None,
                    None,
                )
                await poll(connection)
            await ended.wait()
            return connection

    return asyncio.run(asyncio.wait_for(both(), 60))


async def silent(reader: asyncio.StreamReader, _writer: asyncio.StreamWriter) -> None:
    await reader.read()


@pytest.mark.thorough
def test_client_sends_preface_only_after_the_servers_settings_frame(authority: Authority) -> None:
    heard: list[bytes] = []

    async def greet(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        for part in (SETTINGS[:4], SETTINGS[4:]):
            assert not reader._buffer  # type: ignore[attr-defined]
            writer.write(part)
            await writer.drain()
            await asyncio.sleep(0)
        heard.append(await reader.readexactly(len(PREFACE)))
        await reader.read()

    async def poll(connection: Connection) -> None:
        await connection.open()
        while not heard:
            await asyncio.sleep(0)

    connection = connected(authority, greet, poll)
    assert heard == [PREFACE]
    assert (connection.operation, connection.disconnect_error) == (GREETING, None)
    assert isinstance(connection.server_certificate, bytes)


@pytest.mark.thorough
def test_lost_connection_is_never_reopened(authority: Authority) -> None:
    """A lost connection is not reopened, because another machine may have taken over the address by then."""

    async def poll(connection: Connection) -> None:
        for error, text in (
            (ConnectionResetError, "^the connection ended$"),
            (RequestNotSent, "^the connection was lost$"),
        ):
            with pytest.raises(error, match=text):
                await connection.open()

    async def go(_reader: asyncio.StreamReader, _writer: asyncio.StreamWriter) -> None:
        pass

    connected(authority, go, poll)


@pytest.mark.thorough
def test_non_http2_greeting_is_recorded_as_cause_of_connection_loss(authority: Authority) -> None:
    async def http_1(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"HTTP/1.1 400 Bad Request\r\n\r\n")
        await reader.read()

    async def poll(connection: Connection) -> None:
        with pytest.raises(NotHttp2, match="not an HTTP/2 server"):
            await connection.open()

    assert isinstance(connected(authority, http_1, poll).disconnect_error, NotHttp2)


@pytest.mark.thorough
def test_connecting_to_a_server_that_never_responds_fails_after_the_handshake_timeout(authority: Authority) -> None:
    async def poll(connection: Connection) -> None:
        with pytest.raises(TimeoutError, match=r"^no complete response within 0\.1 s$"):
            await connection.open()

    limits = TalosTimeouts(connect_seconds=30, handshake_seconds=0.1)
    assert connected(authority, silent, poll, tls=False, limits=limits).operation == HANDSHAKE
