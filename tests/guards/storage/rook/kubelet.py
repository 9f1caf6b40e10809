"""A stand-in for the kubelet's exec endpoint, to which the real API server forwards WebSockets."""

import base64
import hashlib
import json
import ssl
import subprocess
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

from websocket import ABNF

Answer = Callable[[Sequence[str]], Iterator[bytes]]
"""Yields the frames that answer a command."""


def frame(channel: int, data: bytes) -> bytes:
    return ABNF(1, 0, 0, 0, ABNF.OPCODE_BINARY, 0, bytes([channel]) + data).format()


def process(command: Sequence[str]) -> Iterator[bytes]:
    """Run a command to its end, even if the client hangs up, as a container runtime does."""
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, check=False)
    code = done.returncode if done.returncode >= 0 else 128 - done.returncode
    failure = {"status": "Failure", "details": {"causes": [{"reason": "ExitCode", "message": str(code)}]}}
    for channel, data in ((1, done.stdout), (2, done.stderr)):
        yield from (frame(channel, data[at : at + 32_768]) for at in range(0, len(data) + 1, 32_768))
    yield frame(3, json.dumps(failure if code else {"status": "Success"}).encode())


@contextmanager
def kubelet(certificate: Path, key: Path, answer: Answer) -> Iterator[int]:
    """Serve on loopback, and yield the port."""

    class Exec(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self) -> None:
            nonce = self.headers["Sec-WebSocket-Key"] + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"
            self.send_response(101)
            self.send_header("Upgrade", "websocket")
            self.send_header("Connection", "Upgrade")
            self.send_header("Sec-WebSocket-Protocol", "v4.channel.k8s.io")
            digest = hashlib.sha1(nonce.encode(), usedforsecurity=False).digest()
            self.send_header("Sec-WebSocket-Accept", base64.b64encode(digest).decode())
            self.end_headers()
            self.close_connection = True
            with suppress(OSError):
                for each in answer(parse_qs(urlsplit(self.path).query)["command"]):
                    self.wfile.write(each)
                self.wfile.write(ABNF(1, 0, 0, 0, ABNF.OPCODE_CLOSE, 0, b"\x03\xe8").format())

        def log_message(self, *_: object) -> None:
            pass

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    with ThreadingHTTPServer(("127.0.0.1", 0), Exec) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield server.server_port
        finally:
            server.shutdown()
