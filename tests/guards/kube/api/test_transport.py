"""The HTTP transport: each request is sent once, is limited in time and size, and fails with a one-line error."""

import json
import socket
import ssl
import threading
from collections.abc import Iterator

import pytest
from urllib3.exceptions import ProtocolError

from guards.kube.api.endpoint import Endpoint
from guards.kube.api.exchange import ConnectionFailed, Limits, Response
from guards.kube.api.transport import Transport, _describe_root_cause
from guards.kube.errors import Unreachable
from tests.support.api.faulty import Faulty, reply, reset

LIMIT = 200_000


@pytest.fixture
def transport(server: Faulty) -> Iterator[Transport]:
    made = Transport(Endpoint(server.url), Limits(max_body_bytes=LIMIT))
    yield made
    made.close()


def send(transport: Transport, method: str = "GET", body: object = None, seconds: float = 20) -> Response:
    return transport.send(method, f"{transport.endpoint.url}/a", {"X-A": "b"}, body, seconds=seconds)


def test_request_is_sent_unchanged_and_full_response_is_returned(transport: Transport, server: Faulty) -> None:
    server.script = [reply(201, b"done", X_B="c")]
    answer = send(transport, "PUT", {"a": [1]})
    assert (answer.status, answer.headers["X-B"], answer.body) == (201, "c", b"done")
    send(transport)
    put, get = server.seen
    assert (put.method, put.path, put.headers["x-a"], json.loads(put.body)) == ("PUT", "/a", "b", {"a": [1]})
    assert (get.method, get.body) == ("GET", b"")
    assert len(server.connections) == 1


def test_request_fails_if_the_response_body_is_one_byte_over_the_size_limit(
    transport: Transport, server: Faulty
) -> None:
    body = bytes(range(250)) * (LIMIT // 250)
    server.script = [reply(200, body), reply(200, body + b"x")]
    assert send(transport).body == body
    with pytest.raises(Unreachable, match=r"^the answer is longer than 200000 bytes$"):
        send(transport)


def test_endless_body_is_aborted_at_size_limit(transport: Transport, server: Faulty) -> None:
    """Check that an endless body is aborted at the size limit, because it could fill memory before the deadline."""
    server.script = [server.endlessly(b" " * 65536, first=b"HTTP/1.1 200 OK\r\nContent-Length: 999999999999\r\n\r\n")]
    with pytest.raises(Unreachable, match=r"^the answer is longer than 200000 bytes$"):
        send(transport, seconds=5)
    assert server.hung_up.wait(20)


def test_request_fails_if_the_server_sends_a_compressed_response(transport: Transport, server: Faulty) -> None:
    """A small compressed body could expand to fill all memory."""
    server.script = [reply(200, b"plain", Content_Encoding="identity"), reply(200, b"?", Content_Encoding="gzip")]
    assert send(transport).body == b"plain"
    with pytest.raises(Unreachable, match=r"^the answer is encoded as 'gzip', which was not asked for$"):
        send(transport)


def test_transport_neither_retries_nor_follows_redirects(transport: Transport, server: Faulty) -> None:
    server.script = [reply(302, b"", Location=f"{server.url}/b"), reset]
    assert send(transport).status == 302
    with pytest.raises(ConnectionFailed):
        send(transport)
    assert len(server.seen) == 2


@pytest.mark.thorough
def test_read_timeout_ends_silent_request_before_deadline(server: Faulty) -> None:
    """Check that the read timeout ends a silent request before the overall deadline, leaving time for a retry."""
    server.script = [server.hold]
    transport = Transport(Endpoint(server.url), Limits(read_seconds=0.05))
    with pytest.raises(ConnectionFailed, match=r"timed out"):
        send(transport)
    transport.close()


@pytest.mark.thorough
def test_slowly_trickling_response_fails_at_deadline(transport: Transport, server: Faulty) -> None:
    """Check that the client disconnects at the overall deadline, although each byte arrives within the read timeout."""
    server.script = [server.endlessly(b" ", first=b"HTTP/1.1 200 OK\r\nContent-Length: 9000\r\n\r\n", pause=0.01)]
    with pytest.raises(ConnectionFailed, match=r"^no complete response within 0s$|timed out"):
        send(transport, seconds=0.1)
    assert server.hung_up.wait(20)


@pytest.mark.thorough
def test_deadline_holds_after_a_request_with_a_later_one(transport: Transport, server: Faulty) -> None:
    server.script = [reply(200, b""), server.endlessly(b" ", first=b"HTTP/1.1 200 OK\r\nX-A: ", pause=0.01)]
    send(transport, seconds=600)
    with pytest.raises(ConnectionFailed, match=r"^no complete response within 0s$|timed out"):
        send(transport, seconds=0.1)


def test_requests_share_one_timer_which_ends_with_the_transport(transport: Transport, server: Faulty) -> None:
    server.script = [reply(200, b"")] * 3
    earlier_threads = set(threading.enumerate())
    timers = []
    for _ in range(3):
        send(transport, seconds=600)
        timers += [each for each in set(threading.enumerate()) - earlier_threads if isinstance(each, threading.Timer)]
    assert timers == [timers[0]] * 3
    transport.close()
    timers[0].join(20)
    assert not timers[0].is_alive()


def handshake() -> ssl.SSLError:
    error = ssl.SSLError(1, "[SSL: WRONG_VERSION_NUMBER] wrong version number (_ssl.c:1000)")
    error.reason = "WRONG_VERSION_NUMBER"
    return error


@pytest.mark.parametrize(
    ("error", "said"),
    [
        (ConnectionResetError(104, "Connection reset by peer"), "ConnectionResetError: Connection reset by peer"),
        (socket.gaierror(-3, "Temporary failure"), "gaierror: Temporary failure"),
        (TimeoutError("timed out"), "TimeoutError: timed out"),
        (handshake(), "SSLError: WRONG_VERSION_NUMBER"),
        (ProtocolError("bad chunk"), "ProtocolError: bad chunk"),
    ],
    ids=str,
)
def test_connection_error_is_described_by_innermost_cause(error: BaseException, said: str) -> None:
    assert ": ".join(_describe_root_cause(error)) == said
    raised_from, raised_meanwhile = ProtocolError("Connection broken"), ProtocolError("Connection broken")
    raised_from.__cause__, raised_meanwhile.__context__ = error, error
    assert _describe_root_cause(raised_from) == _describe_root_cause(raised_meanwhile) == _describe_root_cause(error)


@pytest.mark.thorough
def test_a_name_lookup_is_abandoned_at_the_deadline(server: Faulty, monkeypatch: pytest.MonkeyPatch) -> None:
    may_answer, answered = threading.Event(), threading.Event()
    address = ("127.0.0.1", int(server.url.rpartition(":")[2]))

    def resolve(*_: object) -> list[tuple[object, ...]]:
        may_answer.wait(20)
        answered.set()
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", address)]

    monkeypatch.setattr(socket, "getaddrinfo", resolve)
    server.on_connection = server.hold
    transport = Transport(Endpoint("http://api.invalid"), Limits())
    with pytest.raises(ConnectionFailed, match="no complete response"):
        transport.send("POST", "http://api.invalid", {}, seconds=0.05)
    assert not answered.is_set()
    may_answer.set()
    assert server.hung_up.wait(20), "the connection that comes too late is closed"
    transport.close()
