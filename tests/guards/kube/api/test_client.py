"""End-to-end tests of the API client: proxies, credentials in requests, and threads."""

import socket
import threading
from pathlib import Path

import pytest

from guards.kube.access import MACHINE
from guards.kube.api.client import Client
from guards.kube.api.connect import TokenFile
from guards.kube.api.endpoint import Connection, Endpoint
from guards.kube.api.sockets import create_pool_manager
from guards.kube.api.transport import Transport
from guards.kube.errors import Forbidden, Unreachable
from tests.guards.kube.api.conftest import PATIENT, FakeTime, connection_to
from tests.support.api import canary
from tests.support.api.faulty import Faulty, failure, reply
from tests.support.api.wire import names, page


def test_client_ignores_proxy_environment_variables_if_its_endpoint_has_no_proxy(
    server: Faulty, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("HTTP_PROXY", "http_proxy", "HTTPS_PROXY", "https_proxy", "ALL_PROXY", "all_proxy"):
        monkeypatch.setenv(name, "http://127.0.0.1:1")
    client = Client(connection_to(server), PATIENT)
    assert client.served_version(MACHINE) == "v1beta2"
    client.close()


def test_request_goes_through_the_proxy_configured_for_the_endpoint(server: Faulty) -> None:
    transport, url = Transport(Endpoint("http://192.0.2.1", proxy_url=server.url), PATIENT), "http://192.0.2.1/version"
    server.script = [reply(200, {})]
    assert transport.send("GET", url, {}, seconds=PATIENT.total_seconds).status == 200
    assert server.seen[0].path == url
    transport.close()


@pytest.mark.parametrize("by_proxy", [False, True])
def test_connections_enable_tcp_keepalive(server: Faulty, by_proxy: bool) -> None:
    """Like client-go, the client enables TCP keepalive. Without it, a watch would hang after its server disappears."""
    opened: list[socket.socket] = []
    server.script = [reply(200, {})]
    endpoint = Endpoint("http://192.0.2.1", proxy_url=server.url) if by_proxy else Endpoint(server.url)
    made = create_pool_manager(endpoint, opened.append)
    assert made.request("GET", endpoint.url, retries=False).status == 200
    (connection,) = opened
    assert connection.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
    assert connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE) == 30
    assert connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)
    made.clear()


def test_api_call_times_out_if_getting_the_credentials_takes_too_long(server: Faulty, fake_time: FakeTime) -> None:
    """A credential plugin may wait for an interactive login."""

    def slow() -> str:
        fake_time.sleep(PATIENT.total_seconds)
        return f"Bearer {canary.TOKEN}"

    connection = Connection("test", "default", lambda: Endpoint(server.url, slow))
    client = Client(connection, PATIENT, fake_time.sleep, fake_time.monotonic)
    with pytest.raises(Unreachable, match="no answer within"):
        client.served_version(MACHINE)
    assert server.connections == []
    client.close()


def test_a_rotated_token_is_sent_after_a_minute_and_at_once_after_a_401(
    server: Faulty, fake_time: FakeTime, tmp_path: Path
) -> None:
    """The kubelet replaces the token file. The refresh does not depend on the wall clock."""
    file, sent = tmp_path / "token", lambda: server.seen[-1].headers["authorization"]
    file.write_text(f"{canary.TOKEN}-1")
    connection = Connection("test", "default", lambda: Endpoint(server.url, TokenFile(file, fake_time.monotonic)))
    client = Client(connection, PATIENT, fake_time.sleep, fake_time.monotonic)
    server.script = [reply(200, page())]
    for number, passed, expected in ((1, 0, 1), (2, 59, 1), (2, 1, 2)):
        file.write_text(f"{canary.TOKEN}-{number}")
        fake_time.at += passed
        names(client)
        assert sent() == f"Bearer {canary.TOKEN}-{expected}"
    file.write_text(f"{canary.TOKEN}-3")
    server.script = [failure(401, "Unauthorized"), reply(200, page("a"))]
    assert names(client) == ["a"]
    assert [request.headers["authorization"][-1] for request in server.seen] == ["1", "1", "2", "2", "3"]
    client.close()


def test_token_echoed_in_error_page_is_redacted(client: Client, server: Faulty) -> None:
    """Some proxies echo the request, which would leak the canary token."""
    server.script = [failure(403, f"denied: Authorization: Bearer {canary.TOKEN}")]
    with pytest.raises(Forbidden, match=r"denied: Authorization: Bearer \(credential\)"):
        names(client)


def test_threads_do_not_share_a_connection(server: Faulty) -> None:
    """A Lease renewal must not be blocked by a hanging read."""
    client = Client(connection_to(server), PATIENT)
    client.served_version(MACHINE)
    server.script = [server.hold, reply(200, page("a"))]
    broken: list[str] = []

    def read() -> None:
        try:
            names(client)
        except Unreachable as error:
            broken.append(str(error))

    slow = threading.Thread(target=read, daemon=True)
    slow.start()
    server.until(1)
    assert names(client) == ["a"]
    client.close()
    slow.join(20)
    assert len(broken) == 1, "closing ends a call that hangs"
    assert broken[0].endswith("this client is closed"), "and it is not tried again"


def test_setting_stop_event_blocks_further_requests(server: Faulty) -> None:
    stop = threading.Event()
    client = Client(connection_to(server), PATIENT, stop=stop)
    server.script = [reply(200, page("a"))]
    names(client)
    stop.set()
    with pytest.raises(Unreachable, match="this client is closed"):
        names(client)
    assert len(server.seen) == 1
    client.close()
