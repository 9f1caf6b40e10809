"""Connection helpers, tested without a machine: parsing an HTTP/2 server's first bytes, and enforcing timeouts."""

import asyncio
import socket
import ssl

import pytest

from guards.talos.client import _runner
from guards.talos.connection import (
    Connection,
    NotHttp2,
    TalosTimeouts,
    _connect_socket,
    has_complete_greeting,
    with_timeout,
)

SETTINGS = bytes.fromhex("00000c 04 00 00000000 f0f000000001 000300000064")
"""A SETTINGS frame with two settings: an unknown one, and the maximum number of concurrent streams."""


@pytest.mark.parametrize("length", range(len(SETTINGS)))
def test_server_is_recognized_as_http2_only_after_its_first_settings_frame_has_fully_arrived(length: int) -> None:
    assert has_complete_greeting(SETTINGS[:length]) is False
    assert has_complete_greeting(SETTINGS + SETTINGS[:length]) is True, "what follows it is not part of it"


@pytest.mark.parametrize(
    ("header", "greeting"),
    [
        ("000000 04 00 00000000", True),
        ("000000 04 02 00000000", True),  # a flag without a meaning is ignored (RFC 9113, 4.1)
        ("000000 04 01 00000000", False),
        ("000000 04 03 00000000", False),
        ("000000 05 00 00000000", False),
        ("000000 04 00 00000001", False),
        ("000000 04 00 01000000", False),
        ("000005 04 00 00000000", False),
        ("004002 04 00 00000000", False),  # 16,386 bytes: above the default maximum frame size
        ("010002 04 00 00000000", False),
    ],
)
def test_only_a_valid_settings_frame_on_stream_0_is_accepted_as_the_http2_server_preface(
    header: str, greeting: bool
) -> None:
    said = bytes.fromhex(header)
    if greeting:
        assert has_complete_greeting(said) is True
        return
    with pytest.raises(NotHttp2) as caught:
        has_complete_greeting(said + b"x" * 40)
    assert str(caught.value) == f"not an HTTP/2 server, it begins with {said + b'x' * 31!r}"


def test_timeout_is_raised_even_if_the_task_swallows_cancellation() -> None:
    cancelled = []

    async def stubborn() -> None:
        try:
            await asyncio.Event().wait()
        except asyncio.CancelledError:
            cancelled.append(True)

    async def limited() -> None:
        with pytest.raises(TimeoutError, match=r"^no complete response within 0\.00123 s$"):
            await with_timeout(0.001234, stubborn())
        await asyncio.sleep(0)

    asyncio.run(limited())
    assert cancelled == [True], "what nobody waits for any more does not go on"


def test_timeout_wrapper_passes_on_the_result_or_exception_of_a_coroutine_that_finishes_in_time() -> None:
    async def work(result: int) -> int:
        return 6 // result

    assert asyncio.run(with_timeout(60, work(2))) == 3
    with pytest.raises(ZeroDivisionError):
        asyncio.run(with_timeout(60, work(0)))


def test_socket_is_non_blocking_and_matches_the_ip_version_of_its_address() -> None:
    """The test uses asyncio's debug mode, which rejects blocking sockets.

    With a blocking socket, one powered-off machine would delay all other queries.
    """
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        asyncio.run(_connect_socket("127.0.0.1", port), debug=True).close()
    (error,) = asyncio.run(_refused("::1", port))
    assert isinstance(error, OSError)
    assert not isinstance(error, socket.gaierror), "whether there is IPv6 here or not, the address fits"


async def _refused(address: str, port: int) -> tuple[socket.socket | BaseException]:
    return await asyncio.gather(_connect_socket(address, port), return_exceptions=True)


@pytest.mark.thorough
def test_http2_authority_is_the_machines_address_and_port() -> None:
    async def made() -> Connection:
        return Connection("10.0.0.1", 50000, ssl.create_default_context(), TalosTimeouts())

    assert asyncio.run(made())._authority == "10.0.0.1:50000"


def test_talos_clients_event_loop_does_not_log_transport_errors(caplog: pytest.LogCaptureFixture) -> None:
    """By default, asyncio would log a fatal transport error with a traceback."""
    with _runner() as runner:
        runner.get_loop().call_exception_handler({"message": "Fatal error on transport"})
    assert caplog.records == []
