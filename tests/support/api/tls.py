"""Helpers that serve a fake API server over TLS."""

import ssl
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.api.faulty import Faulty, reply
from tests.support.api.wire import page
from tests.support.talos.pki import Authority, Pair

HERE, ELSEWHERE = "127.0.0.1", "127.0.0.2"


def context(pair: Pair) -> ssl.SSLContext:
    made = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    with tempfile.NamedTemporaryFile() as file:
        file.write(pair.crt + pair.key)
        file.flush()
        made.load_cert_chain(file.name)
    return made


@contextmanager
def serving(tls: ssl.SSLContext | None) -> Iterator[Faulty]:
    server = Faulty(tls)
    server.url = server.url.replace("http://", "https://")
    server.script = [reply(200, page("a"))]
    try:
        yield server
    finally:
        server.close()


def ca_file(folder: Path, authority: Authority) -> Path:
    path = folder / "ca.crt"
    path.write_bytes(authority.crt)
    return path
