"""What an exec asks of the network libraries. `test_toolbox.py` runs it over a real WebSocket."""

import json
import ssl
from unittest.mock import ANY, MagicMock, call

import pytest
from websocket import ABNF, WebSocketBadStatusException

from guards.kube.api.endpoint import Endpoint
from guards.kube.errors import Unreachable
from guards.storage.rook import pod_exec
from guards.storage.rook.pod_exec import CommandResult, Container, exec_in_container

TOOLS = Container("ceph", "tools", "main")
ENDPOINT = Endpoint("https://api.test")
SUCCESS = (ABNF.OPCODE_BINARY, b'\3{"status": "Success"}')


class Network:
    def __init__(self) -> None:
        self.frames = [SUCCESS]
        self.seconds = 100
        self.stream = MagicMock(recv_data=self._receive)
        self.handshake = MagicMock(return_value=self.stream)
        self.connect = MagicMock()
        self.tls = MagicMock()

    def _receive(self, *, control_frame: bool) -> tuple[int, bytes]:
        assert control_frame, "the library would answer pings for ever"
        self.seconds += 1
        return self.frames.pop(0)


@pytest.fixture
def network(monkeypatch: pytest.MonkeyPatch) -> Network:
    fake = Network()
    monkeypatch.setattr("socket.create_connection", fake.connect)
    monkeypatch.setattr("websocket.create_connection", fake.handshake)
    monkeypatch.setattr(pod_exec, "tls_context", fake.tls)
    monkeypatch.setattr(pod_exec, "monotonic_seconds", lambda: fake.seconds)
    return fake


def test_token_goes_only_to_the_verified_server_and_follows_no_redirect(network) -> None:
    endpoint = Endpoint("https://api.test/clusters/X/", lambda: "Bearer token")
    assert exec_in_container(endpoint, TOOLS, ["ceph", "status"], 30) == CommandResult(0, "", "")
    wrap = network.tls.return_value.wrap_socket
    network.connect.assert_called_once_with(("api.test", 443), 30)
    network.tls.assert_called_once_with(endpoint, ssl.CERT_REQUIRED)
    wrap.assert_called_once_with(ANY, server_hostname="api.test")
    network.handshake.assert_called_once_with(
        "wss://api.test/clusters/X/api/v1/namespaces/ceph/pods/tools/exec"
        "?container=main&stdout=true&stderr=true&command=ceph&command=status",
        30,
        socket=wrap.return_value,
        header={"Authorization": "Bearer token"},
        subprotocols=["v4.channel.k8s.io"],
        suppress_origin=True,
        redirect_limit=0,
    )


def test_client_certificate_replaces_the_token(network) -> None:
    exec_in_container(Endpoint(ENDPOINT.url, cert_file="client.crt", key_file="client.key"), TOOLS, ["date"], 30)
    network.tls.return_value.load_cert_chain.assert_called_once_with("client.crt", "client.key")
    assert network.handshake.call_args.kwargs["header"] == {}


def test_only_binary_frames_of_known_channels_are_output(network) -> None:
    failure = {"status": "Failure", "details": {"causes": [{"reason": "ExitCode", "message": "3"}]}}
    frames = [b"\1a", b"\7b", b"\1\xff", b"\2c", b"\3" + json.dumps(failure).encode()]
    network.frames = [(ABNF.OPCODE_PING, b"\1ping"), *((ABNF.OPCODE_BINARY, frame) for frame in frames)]
    assert exec_in_container(ENDPOINT, TOOLS, ["date"], 30) == CommandResult(3, "a\ufffd", "c")


def test_each_read_gets_only_the_time_that_is_left(network) -> None:
    network.frames = [(ABNF.OPCODE_PING, b""), (ABNF.OPCODE_PING, b""), SUCCESS]
    with pytest.raises(Unreachable, match="ceph/tools: no result within 2s"):
        exec_in_container(ENDPOINT, TOOLS, ["date"], 2)
    assert network.stream.settimeout.call_args_list == [call(2), call(1)]


def test_server_error_is_no_denial(network) -> None:
    network.handshake.side_effect = WebSocketBadStatusException("unavailable", 503)
    with pytest.raises(Unreachable, match="HTTP 503"):
        exec_in_container(ENDPOINT, TOOLS, ["date"], 30)
