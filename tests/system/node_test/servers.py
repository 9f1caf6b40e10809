"""The API servers and name servers of the node test. `network` runs this file in its router's namespace."""

import ipaddress
import json
import socket
import ssl
import struct
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

API_NAME = b"\x0akubernetes\x07default\x03svc\x07cluster\x05local\x00"
SILENT_UPSTREAM_SECONDS, NEGATIVE_CACHE_SECONDS = 2.05, 10
SLICES = "/apis/discovery.k8s.io/v1/namespaces/capi-rollout-node-test/endpointslices?"


def family(address):
    return socket.AF_INET6 if ":" in address else socket.AF_INET


def serve_dns(address, api_address=None, *, has_silent_upstream=False):
    """Answer a query for the API server's Service with `api_address`, if it is given, and any other with NXDOMAIN.

    With a silent first upstream server, an answer that is not cached comes as late as from Talos' host DNS.
    """
    server = socket.socket(family(address), socket.SOCK_DGRAM)
    server.bind((address, 53))
    packed = ipaddress.ip_address(api_address).packed if api_address else b""
    record_type = 1 if len(packed) == 4 else 28
    cached_until = 0.0

    def answer(query, sender):
        nonlocal cached_until
        if has_silent_upstream and time.monotonic() > cached_until:
            time.sleep(SILENT_UPSTREAM_SECONDS)  # noqa: TID251 - a real process
            cached_until = time.monotonic() + NEGATIVE_CACHE_SECONDS
        found = bool(packed) and query[12:] == API_NAME + struct.pack("!HH", record_type, 1)
        record = struct.pack("!HHHIH", 0xC00C, record_type, 1, 30, len(packed)) + packed if found else b""
        header = query[:2] + struct.pack("!HHHHH", 0x8180 if found else 0x8183, 1, found, 0, 0)
        server.sendto(header + query[12:] + record, sender)

    def receive():
        while True:
            threading.Thread(target=answer, args=server.recvfrom(512), daemon=True).start()

    threading.Thread(target=receive, daemon=True).start()


def build_api(address, folder, token):
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            if self.headers["Authorization"] != f"Bearer {token}":
                return self.send_error(401)
            if self.path == "/api":
                body = {"kind": "APIVersions", "versions": ["v1"]}
            elif self.path.startswith(SLICES):
                slices = json.loads((folder / "slices.json").read_text())
                body = {"kind": "EndpointSliceList", "metadata": {}, "items": slices}
            else:
                return self.send_error(403)
            content = json.dumps(body).encode()
            self.send_response(200)
            self.send_header("Content-Length", str(len(content)))
            self.end_headers()
            return self.wfile.write(content)

    class Server(ThreadingHTTPServer):
        address_family = family(address)
        request_queue_size = 128

        def server_bind(self):
            self.socket.bind(self.server_address)  # without the base class's reverse lookup

    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(folder / "api.pem")
    server = Server((address, 443), Handler)
    server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
    return server


if __name__ == "__main__":
    folder, token, api, other_api, dns, resolver, slow_resolver = sys.argv[1:]
    serve_dns(dns, api)
    serve_dns(resolver)
    serve_dns(slow_resolver, has_silent_upstream=True)
    threading.Thread(target=build_api(other_api, Path(folder), "of-another-issuer").serve_forever, daemon=True).start()
    server = build_api(api, Path(folder), token)
    print("ready", flush=True)
    server.serve_forever()
