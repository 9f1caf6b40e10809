"""Kubernetes watches over real sockets: an event only triggers an early poll, and a failed watch reconnects."""

import socket
from collections.abc import Callable
from urllib.parse import parse_qs, urlsplit

import pytest

from guards.kube.access import CLUSTER, MACHINE
from guards.kube.api.client import Client
from guards.kube.api.watch import Watcher
from guards.kube.rate_limit import WATCH_RATE
from tests.guards.kube.api.conftest import FakeTime
from tests.support.api.faulty import Faulty, Reply, Request, failure, reply
from tests.support.api.wire import event, page

STREAM = b"HTTP/1.1 200 OK\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n"


def chunk(data: bytes) -> bytes:
    return f"{len(data):x}\r\n".encode() + data + b"\r\n"


def stream(server: Faulty, *events: bytes, then: Callable[[], object] | None = None) -> Reply:
    """Return a reply that streams these events, idles until the client disconnects or `then`
    returns, and ends cleanly.
    """

    def send(connection: socket.socket) -> None:
        connection.sendall(STREAM + b"".join(chunk(data) for data in events))
        then() if then else server.hold(connection)
        connection.sendall(b"0\r\n\r\n")

    return send


def query(request: Request) -> dict[str, list[str]]:
    return parse_qs(urlsplit(request.path).query)


def test_watch_event_ends_wait_and_reports_changed_kind(client: Client, server: Faulty) -> None:
    server.script = [reply(200, page("a", version="10")), stream(server, event("MODIFIED"))]
    client.list(MACHINE, "default", "a=b", lambda item: item)
    client.watch([MACHINE], "default", "a=b")
    assert client.wait(5) == {MACHINE}
    assert client.wait(0) == frozenset(), "a change is told once"
    asked = query(server.seen[1])
    assert asked["resourceVersion"] == ["10"], "from the last list on: nothing is missed in between"
    assert asked["watch"] == asked["allowWatchBookmarks"] == ["true"]
    assert 300 <= int(asked["timeoutSeconds"][0]) <= 600
    assert asked["labelSelector"] == ["a=b"]


def test_watch_of_one_object_selects_it_by_name_as_rbac_requires(client: Client, server: Faulty) -> None:
    server.script = [stream(server, event("MODIFIED"))]
    client.watch_object(MACHINE, "default", "a")
    assert [kind.name for kind in client.wait(5)] == ["Machine"]
    asked = query(server.seen[0])
    assert asked["fieldSelector"] == ["metadata.name=a"]
    assert "labelSelector" not in asked


def test_watching_a_kind_twice_starts_one_watch(client: Client, server: Faulty) -> None:
    server.script = [stream(server)]
    client.watch([MACHINE], "default", "")
    client.watch([MACHINE, CLUSTER], "default", "")
    server.until(2)
    assert {request.path.split("?")[0].rsplit("/", 1)[1] for request in server.seen} == {"machines", "clusters"}


def test_bookmark_event_does_not_report_a_change(client: Client, server: Faulty) -> None:
    server.script = [stream(server, event("BOOKMARK", "40"))]
    client.watch([MACHINE], "default", "")
    server.until(1)
    assert client.wait(0.05) == frozenset()


class Scripted:
    """A test driver that runs one Watcher synchronously against the fake server and records backoff delays without
    sleeping.
    """

    def __init__(self, client: Client, server: Faulty, fake_time: FakeTime, rounds: int) -> None:
        self.changed: list[str] = []
        self.pauses: list[float] = []
        self.rounds = rounds
        self.watcher: Watcher = client._watcher(MACHINE, "default", "")
        self.watcher._mark_changed = lambda kind: self.changed.append(kind.name)  # type: ignore[method-assign]
        self.watcher._stop = self  # type: ignore[assignment]
        self.watcher.run()

    def is_set(self) -> bool:
        self.rounds -= 1
        return self.rounds < 0

    def wait(self, seconds: float) -> None:
        self.pauses.append(seconds)


def test_the_next_watch_begins_at_the_last_bookmark(client: Client, server: Faulty, fake_time: FakeTime) -> None:
    server.script = [
        reply(200, page(version="10")),
        stream(server, event("BOOKMARK", "25"), then=lambda: fake_time.sleep(300)),
        stream(server, then=lambda: fake_time.sleep(300)),
    ]
    client.list(MACHINE, "default", "", lambda item: item)
    ran = Scripted(client, server, fake_time, rounds=2)
    assert [query(request).get("resourceVersion") for request in server.seen[1:]] == [["10"], ["25"]]
    assert (ran.changed, ran.pauses) == ([], []), "an end after five minutes is in good order: no gap, no pause"


@pytest.mark.parametrize("gone", ["status", "event"])
def test_410_triggers_relist_and_watch_without_resource_version(
    client: Client, server: Faulty, fake_time: FakeTime, gone: str
) -> None:
    expired = failure(410, "too old") if gone == "status" else stream(server, event("ERROR", code=410))
    server.script = [reply(200, page(version="10")), expired, stream(server, then=lambda: fake_time.sleep(300))]
    client.list(MACHINE, "default", "", lambda item: item)
    if gone == "event":
        server.script[1] = stream(server, event("ERROR", code=410), then=lambda: None)
    ran = Scripted(client, server, fake_time, rounds=2)
    assert [query(request).get("resourceVersion") for request in server.seen[1:]] == [["10"], None]
    assert "Machine" in ran.changed


@pytest.mark.parametrize("fault", [failure(500, "x"), failure(403, "no"), lambda _: None, reply(200, b"{")])
def test_failed_watch_is_retried_with_back_off_until_it_reconnects(
    client: Client, server: Faulty, fake_time: FakeTime, fault: Reply
) -> None:
    server.script = [fault] * 8 + [stream(server, then=lambda: fake_time.sleep(300))]
    ran = Scripted(client, server, fake_time, rounds=9)
    assert ran.changed[-1:] == ["Machine"], "whatever happened in the gap was not seen"
    assert len(ran.pauses) == 8
    assert 0.5 <= ran.pauses[0] <= 1
    assert all(15 <= seconds <= 30 for seconds in ran.pauses[5:])


@pytest.mark.thorough
def test_repeatedly_closed_watches_restart_at_most_twice_a_minute(
    client: Client, server: Faulty, fake_time: FakeTime
) -> None:
    """Check that watch restarts are rate-limited behind a simulated proxy with a six-second idle timeout."""
    server.script = [stream(server, then=lambda: fake_time.sleep(6))]
    began, (at_once, a_minute) = fake_time.at, WATCH_RATE
    ran = Scripted(client, server, fake_time, rounds=30)
    assert (len(server.seen), ran.pauses) == (30, [])
    assert fake_time.at - began >= (30 - at_once) / a_minute * 60


def test_401_on_watch_reloads_credentials(client: Client, server: Faulty, fake_time: FakeTime) -> None:
    renewed: list[int] = []
    client.connection.reload_credentials = lambda: renewed.append(1)  # type: ignore[method-assign]
    server.script = [failure(401, "Unauthorized"), stream(server, then=lambda: fake_time.sleep(300))]
    Scripted(client, server, fake_time, rounds=2)
    assert renewed == [1]


def test_client_keeps_a_watch_open_past_its_timeout_seconds_until_the_api_server_ends_it(
    client: Client, server: Faulty, fake_time: FakeTime, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Check that the client lets the API server end a watch.

    If it disconnected right at the timeout, it would treat every end as missed events.
    """
    monkeypatch.setattr("guards.kube.api.watch.TIMEOUT_RANGE_SECONDS", (0, 0))
    server.script = [stream(server, then=lambda: fake_time.sleep(300))]
    ran = Scripted(client, server, fake_time, rounds=2)
    assert query(server.seen[0])["timeoutSeconds"] == ["0"]
    assert (ran.changed, ran.pauses) == ([], [])
