"""The servers that a lab needs outside its clusters. They listen in the network namespace of engine.sh."""

import json
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from socketserver import BaseRequestHandler, BaseServer, UDPServer

from ci.cluster.kind import docker
from tests.system.nodes.lab import Kubectl, Object, execute, log

NAME_SERVER = "192.0.2.53"
"""The address that engine.sh gives to its own namespace, and writes into resolv.conf."""
DNS_HEADER_BYTES = 12
NO_SUCH_NAME = b"\x81\x83"
"""The flags of a recursive resolver's NXDOMAIN."""


@contextmanager
def serving(server: BaseServer) -> Iterator[None]:
    with server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield
        finally:
            server.shutdown()


@contextmanager
def upstream_resolver() -> Iterator[None]:
    """Answer "no such name" to whatever the Nodes' resolver, which is Docker's, forwards."""

    class Handler(BaseRequestHandler):
        def handle(self) -> None:
            query, connection = self.request
            end_of_question = query.index(0, DNS_HEADER_BYTES) + 5  # the name's last byte, its type and its class
            header = query[:2] + NO_SUCH_NAME + query[4:6] + bytes(6)
            connection.sendto(header + query[DNS_HEADER_BYTES:end_of_question], self.client_address)

    with serving(UDPServer((NAME_SERVER, 53), Handler)):
        yield


@contextmanager
def webhook_receiver(argo: Kubectl) -> Iterator[list[Object]]:
    """Store a receiver's URL in Argo's namespace, and yield the list to which it appends each notification."""
    received: list[Object] = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            message = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            log(f"notification {message['event']}: {message['title']}: {message['text']}")
            received.append(message)
            self.send_response(204)
            self.end_headers()

        def log_message(self, *_: object) -> None:
            pass

    gateway = execute("docker", "inspect", "--format={{.NetworkSettings.Networks.kind.Gateway}}", docker.NODE).strip()
    server = HTTPServer((gateway, 0), Handler)
    with serving(server):
        argo.secret("capi-rollout-notify", {"url": f"http://{gateway}:{server.server_port}/"})
        yield received
