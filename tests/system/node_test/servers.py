"""An API server's and two DNS servers' answers to the node test. `network` runs this file in its router's namespace."""

import ipaddress
import json
import socket
import ssl
import struct
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

API_NAME = b"\x0akubernetes\x07default\x03svc\x07cluster\x05local\x00"
SLICES = "/apis/discovery.k8s.io/v1/namespaces/capi-rollout-node-test/endpointslices?"


def family(address):
    return socket.AF_INET6 if ":" in address else socket.AF_INET


def serve_dns(address, known_name):
    """Answer a query for `known_name` with a PTR record, and any other with NXDOMAIN."""
    server = socket.socket(family(address), socket.SOCK_DGRAM)
    server.bind((address, 53))
    known = b"".join(bytes([len(label)]) + label for label in known_name.encode().split(b".")) + b"\0\0\x0c\0\x01"

    def answer():
        while True:
            query, sender = server.recvfrom(512)
            found = query[12:] == known
            record = struct.pack("!HHHIH", 0xC00C, 12, 1, 30, len(API_NAME)) + API_NAME if found else b""
            header = query[:2] + struct.pack("!HHHHH", 0x8180 if found else 0x8183, 1, found, 0, 0)
            server.sendto(header + query[12:] + record, sender)

    threading.Thread(target=answer, daemon=True).start()


def build_api(address, folder, token):
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            if self.headers["Authorization"] != f"Bearer {token}":
                return self.send_error(401)
            if self.path == "/api":
                body = {"kind": "APIVersions", "versions": ["v1"]}
            elif self.path.startswith(SLICES):
                endpoints = json.loads((folder / "endpoints.json").read_text())
                body = {"kind": "EndpointSliceList", "metadata": {}, "items": [{"endpoints": endpoints}]}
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
    folder, token, api, dns, resolver = sys.argv[1:]
    serve_dns(dns, ipaddress.ip_address(api).reverse_pointer)
    serve_dns(resolver, "example.org")
    server = build_api(api, Path(folder), token)
    print("ready", flush=True)
    server.serve_forever()
