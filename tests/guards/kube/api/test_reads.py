"""Retries and deadlines of API reads: which failures are retried, how often, and which are fatal."""

import socket
from collections.abc import Callable
from contextlib import closing, suppress
from dataclasses import replace
from typing import Any

import pytest

from guards.kube.access import MACHINE
from guards.kube.api.client import Client
from guards.kube.api.exchange import Limits
from guards.kube.errors import Unreachable
from tests.guards.kube.api.conftest import PATIENT, FakeTime, connection_to
from tests.support.api.faulty import Faulty, Reply, failure, reply, reset
from tests.support.api.wire import names, page, truncated

CHUNKED = b"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nTransfer-Encoding: chunked\r\n\r\n"


@pytest.mark.parametrize("status", [429, 500, 502, 503, 504])
def test_read_is_retried_with_backoff_on_429_and_5xx(
    client: Client, server: Faulty, fake_time: FakeTime, status: int
) -> None:
    server.script = [failure(status, "later"), failure(status, "later"), reply(200, page("a"))]
    assert names(client) == ["a"]
    assert len(server.seen) == 3
    assert 0.1 <= fake_time.slept[0] <= 0.2 <= fake_time.slept[1] <= 0.4


def test_error_after_the_last_retry_quotes_the_server_message_without_control_characters(
    client: Client, server: Faulty
) -> None:
    server.script = [failure(503, "the storage is \x1b[31mdown")]
    with pytest.raises(Unreachable, match=r"HTTP 503: the storage is  \[31mdown"):
        names(client)
    assert len(server.seen) == PATIENT.max_attempts


# Retry-After


@pytest.mark.parametrize(
    ("header", "seconds"),
    [("0", 0), ("1", 1), ("7", 7), ("Tue, 24 Nov 2026 12:00:09 GMT", 9), ("Tue, 24 Nov 2026 11:00:00 GMT", 0)],
)
def test_client_waits_for_the_time_in_the_retry_after_header_before_it_retries_a_read(
    client: Client, server: Faulty, fake_time: FakeTime, header: str, seconds: float
) -> None:
    busy = failure(429, "busy", Retry_After=header, Date="Tue, 24 Nov 2026 12:00:00 GMT")
    server.script = [busy, reply(200, page("a"))]
    assert names(client) == ["a"]
    assert fake_time.slept == [seconds]


@pytest.mark.parametrize("header", ["3600", "99999999999999999999", "Wed, 25 Nov 2026 12:00:00 GMT"])
def test_read_fails_at_once_if_the_retry_after_header_exceeds_the_deadline(
    client: Client, server: Faulty, fake_time: FakeTime, header: str
) -> None:
    server.script = [failure(429, "busy", Retry_After=header, Date="Tue, 24 Nov 2026 12:00:00 GMT")]
    with pytest.raises(Unreachable, match="busy"):
        names(client)
    assert (len(server.seen), fake_time.slept) == (1, [])


def test_retry_after_also_delays_later_calls(client: Client, server: Faulty, fake_time: FakeTime) -> None:
    """Check that a Retry-After header received by one call delays every later call to that server."""
    client.served_version(MACHINE)
    server.script = [failure(429, "busy", Retry_After="45"), reply(200, page("a"))]
    with pytest.raises(Unreachable, match="busy"):
        client.create(MACHINE, "default", {"metadata": {"name": "a"}})
    with pytest.raises(Unreachable, match=r"list machines.*asked clients to back off until \d\d:\d\d:\d\d UTC"):
        names(client)
    assert (len(server.seen), fake_time.slept) == (1, [])
    fake_time.sleep(20)
    assert names(client) == ["a"]
    assert fake_time.slept == [20, 25]


def test_watch_honours_retry_after(client: Client, server: Faulty, fake_time: FakeTime) -> None:
    server.script = [failure(503, "busy", Retry_After="25"), reply(200, page("a"))]
    with client._calls.stream("/watch", seconds=300) as (answer, _):
        assert answer.status == 503
    with client._calls.stream("/watch", seconds=300) as (answer, _):
        assert answer.status == 200
    assert fake_time.slept == [25]


@pytest.mark.parametrize("header", ["soon", "-1", "1e9", "²", "Tue, 24 Nov 2026"])
def test_invalid_retry_after_is_ignored(client: Client, server: Faulty, fake_time: FakeTime, header: str) -> None:
    server.script = [failure(429, "busy", Retry_After=header.encode().decode("latin-1")), reply(200, page("a"))]
    assert names(client) == ["a"]
    assert fake_time.slept[0] <= 0.2


# connections


def garbage(connection: socket.socket) -> None:
    connection.sendall(b"SSH-2.0-OpenSSH_9.2\r\n")


BREAKS: dict[str, Callable[[Faulty], Reply]] = {
    "reset": lambda _: reset,
    "truncated": lambda _: truncated,
    "closed": lambda _: lambda _: None,
    "no HTTP": lambda _: garbage,
    "too many headers": lambda server: server.endlessly(b"X-A: b\r\n", first=b"HTTP/1.1 200 OK\r\n"),
    "a header without end": lambda server: server.endlessly(b"x" * 4096, first=b"HTTP/1.1 200 OK\r\nX-A: "),
    "broken chunks": lambda _: CHUNKED + b"zz\r\n",
}


@pytest.mark.thorough
@pytest.mark.parametrize("fault", BREAKS)
def test_a_broken_connection_is_tried_again(client: Client, server: Faulty, fault: str) -> None:
    server.script = [BREAKS[fault](server), reply(200, page("a"))]
    assert names(client) == ["a"]
    assert len(server.seen) == 2


@pytest.mark.thorough
def test_a_read_that_gets_no_answer_is_tried_again(server: Faulty, fake_time: FakeTime) -> None:
    server.script = [server.hold, reply(200, page("a"))]
    limits = replace(PATIENT, read_seconds=1)
    with closing(Client(connection_to(server), limits, fake_time.sleep, fake_time.monotonic)) as client:
        assert names(client) == ["a"]
    assert server.hung_up.wait(20)


def test_refused_connection_is_retried_then_raises_unreachable(
    client: Client, server: Faulty, fake_time: FakeTime
) -> None:
    server.close()
    with pytest.raises(Unreachable, match=r"discover cluster.x-k8s.io: http://127.*refused"):
        client.served_version(MACHINE)
    assert len(fake_time.slept) == PATIENT.max_attempts - 1


@pytest.mark.thorough
def test_unanswered_connect_times_out(server: Faulty, fake_time: FakeTime) -> None:
    """Check that connecting times out, using a listener with a full backlog as a host that drops packets."""
    with socket.create_server(("127.0.0.1", 0), backlog=0) as deaf:
        waiting = [socket.socket() for _ in range(4)]
        for each in waiting:
            each.setblocking(False)
            each.connect_ex(deaf.getsockname())
        server.url = f"http://127.0.0.1:{deaf.getsockname()[1]}"
        client = Client(
            connection_to(server), Limits(connect_seconds=0.1, max_attempts=2), fake_time.sleep, fake_time.monotonic
        )
        with pytest.raises(Unreachable, match="timed out"):
            client.served_version(MACHINE)
        assert len(fake_time.slept) == 1
        client.close()
        for each in waiting:
            each.close()


def test_dns_failure_is_retried_then_raises_unreachable(
    client: Client, server: Faulty, fake_time: FakeTime, monkeypatch: pytest.MonkeyPatch
) -> None:
    def unknown(*_: object) -> Any:
        raise socket.gaierror(socket.EAI_AGAIN, "Temporary failure in name resolution")

    monkeypatch.setattr(socket, "getaddrinfo", unknown)
    with pytest.raises(Unreachable, match="Temporary failure in name resolution"):
        client.served_version(MACHINE)
    assert len(fake_time.slept) == PATIENT.max_attempts - 1


def test_read_deadline_covers_all_attempts(client: Client, server: Faulty, fake_time: FakeTime) -> None:
    server.script = [failure(503, "later", Retry_After="13")]
    with pytest.raises(Unreachable, match="later"):
        names(client)
    assert fake_time.slept == [13, 13], "two waits fit into 30 seconds"


# responses that never end


WITHOUT_END: dict[str, Callable[[Faulty], Reply]] = {
    "nothing at all": lambda server: server.hold,
    "headers drip": lambda server: server.endlessly(b"X-A: b\r\n", first=b"HTTP/1.1 200 OK\r\n", pause=0.05),
    "a status line drips": lambda server: server.endlessly(b"HTTP/1.1 ", pause=0.05),
    "the body drips": lambda server: server.endlessly(
        b" ", first=b"HTTP/1.1 200 OK\r\nContent-Length: 9000\r\n\r\n", pause=0.05
    ),
    "chunks drip": lambda server: server.endlessly(b"1\r\n \r\n", first=CHUNKED, pause=0.05),
    "100 Continue for ever": lambda server: server.endlessly(b"HTTP/1.1 100 Continue\r\n\r\n"),
}


@pytest.mark.thorough
@pytest.mark.parametrize("fault", WITHOUT_END)
def test_never_ending_response_fails_at_deadline(hasty: Client, server: Faulty, fault: str) -> None:
    """A read timeout does not stop a server that keeps sending a little, so the client must disconnect."""
    server.script = [WITHOUT_END[fault](server)]
    cause = r"no complete response within|no answer within|timed out"
    if fault == "100 Continue for ever":  # http.client has a limit of its own, which may come first
        cause += "|more than 100 interim responses"
    with pytest.raises(Unreachable, match=cause):
        names(hasty)
    assert server.hung_up.wait(20) or not server.seen, "on a busy computer its time may be over before it has asked"


def test_endless_body_is_cut_off_at_size_limit(client: Client, server: Faulty) -> None:
    server.script = [server.endlessly(b"10000\r\n" + b" " * 65536 + b"\r\n", first=CHUNKED)]
    with pytest.raises(Unreachable, match=r"list machines.*longer than 200000 bytes"):
        names(client)
    assert server.hung_up.wait(20)
    assert len(server.seen) == 1
    assert Limits().max_body_bytes == 64 * 1024 * 1024


@pytest.mark.thorough
def test_watch_times_out_if_the_server_stops_sending_without_closing_the_connection(
    client: Client, server: Faulty
) -> None:
    """If the API server's node loses power, no packet signals it. The transport's deadline ends the watch."""

    def begin_and_hold(connection: socket.socket) -> None:
        with suppress(OSError):
            connection.sendall(CHUNKED)
        server.hold(connection)

    server.script = [begin_and_hold]
    with (
        pytest.raises(Unreachable, match=r"no complete response within|timed out"),
        client._calls.stream("/watch", seconds=0.2) as (_, pieces),
    ):
        list(pieces)
    assert server.hung_up.wait(20)
