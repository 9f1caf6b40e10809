"""Run a command in a pod, through the API server's WebSocket."""

import json
import socket
import ssl
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from http import HTTPStatus
from urllib.parse import quote, urlencode, urlsplit

import websocket

from guards.kube.api.clock import monotonic_seconds
from guards.kube.api.endpoint import Endpoint
from guards.kube.api.sockets import tls_context
from guards.kube.errors import Forbidden, Unreachable

# The channels of the exec protocol, `v4.channel.k8s.io`.
_STDOUT = b"\1"
_STDERR = b"\2"
_STATUS = b"\3"

_MAX_QUOTED_LENGTH = 300


@dataclass(frozen=True, slots=True)
class Container:
    namespace: str
    pod_name: str
    name: str


@dataclass(frozen=True, slots=True)
class CommandResult:
    """The exit code, standard output and standard error of a command."""

    exit_code: int
    stdout: str
    stderr: str


def exec_in_container(
    endpoint: Endpoint, container: Container, command: Sequence[str], seconds: float
) -> CommandResult:
    """Return how a command ended. Raise KubeError if that is not known after `seconds`: it may then still run."""
    subject = f"exec in pod {container.namespace}/{container.pod_name}"
    query = urlencode({"container": container.name, "stdout": "true", "stderr": "true", "command": command}, doseq=True)
    path = f"/api/v1/namespaces/{quote(container.namespace)}/pods/{quote(container.pod_name)}/exec?{query}"

    deadline = monotonic_seconds() + seconds
    try:
        with ExitStack() as stack:
            stream = _open(endpoint, path, seconds)
            stack.callback(stream.shutdown)  # `close` would wait for the other side
            channels = _receive(stream, deadline, subject)
    except websocket.WebSocketBadStatusException as error:
        if error.status_code in (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN):
            raise Forbidden(f"{subject}: HTTP {error.status_code}") from error
        raise Unreachable(f"{subject}: HTTP {error.status_code}") from error
    except (TimeoutError, websocket.WebSocketTimeoutException) as error:
        raise Unreachable(f"{subject}: no result within {seconds:.0f}s") from error
    except (OSError, websocket.WebSocketException) as error:
        raise Unreachable(f"{subject}: {error}") from error

    return CommandResult(_parse_exit_code(channels[_STATUS], subject), channels[_STDOUT], channels[_STDERR])


def _receive(stream: websocket.WebSocket, deadline: float, subject: str) -> dict[bytes, str]:
    """Return the text of each channel, once the command's status has arrived."""
    channels = {channel: bytearray() for channel in (_STDOUT, _STDERR, _STATUS)}
    while not channels[_STATUS]:
        seconds_left = deadline - monotonic_seconds()
        if seconds_left <= 0:
            raise TimeoutError
        stream.settimeout(seconds_left)

        opcode, frame = stream.recv_data(control_frame=True)  # pings must not extend the deadline
        if opcode == websocket.ABNF.OPCODE_CLOSE:
            raise Unreachable(f"{subject}: the connection ended before the command did")
        if opcode == websocket.ABNF.OPCODE_BINARY:
            channel, payload = frame[:1], frame[1:]
            if channel in channels:
                channels[channel] += payload
    return {channel: data.decode(errors="replace") for channel, data in channels.items()}


def _open(endpoint: Endpoint, path: str, seconds: float) -> websocket.WebSocket:
    """Connect directly, as the steps' clients do. With a socket of its own, the library would use HTTPS_PROXY."""
    server = urlsplit(endpoint.url)
    context = tls_context(endpoint, ssl.CERT_REQUIRED)
    if endpoint.cert_file:
        context.load_cert_chain(endpoint.cert_file, endpoint.key_file)
    with socket.create_connection((server.hostname, server.port or 443), seconds) as tcp_socket:
        tls_socket = context.wrap_socket(tcp_socket, server_hostname=endpoint.server_name or server.hostname)

    authorization = endpoint.get_auth_header()
    return websocket.create_connection(
        f"wss://{server.netloc}{server.path.rstrip('/')}{path}",
        seconds,
        socket=tls_socket,
        header={"Authorization": authorization} if authorization else {},
        subprotocols=["v4.channel.k8s.io"],
        suppress_origin=True,
        redirect_limit=0,
    )


def _parse_exit_code(text: str, subject: str) -> int:
    """Return the exit code in the Status object that ends an exec. Raise Unreachable if it has none."""
    try:
        status = json.loads(text)
        if status["status"] == "Success":
            return 0
        causes = status["details"]["causes"]
        exit_cause = next(cause for cause in causes if cause["reason"] == "ExitCode")
        return int(exit_cause["message"])
    except (ValueError, LookupError, TypeError, StopIteration) as error:
        raise Unreachable(f"{subject}: the command did not run: {text[:_MAX_QUOTED_LENGTH]}") from error
