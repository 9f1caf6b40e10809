"""Tests that the SQL client acknowledges only confirmed commits, using a loopback server with canned replies."""

import socket
import struct
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager

import pytest

from tests.system.nodes.client import Unavailable
from tests.system.nodes.sql import Rows


def message(kind: bytes, body: bytes) -> bytes:
    return kind + struct.pack("!I", len(body) + 4) + body


def row(*columns: str) -> bytes:
    values = b"".join(struct.pack("!I", len(each)) + each.encode() for each in columns)
    return message(b"D", struct.pack("!H", len(columns)) + values)


READY, INSERTED = message(b"Z", b"I"), message(b"C", b"INSERT 0 1\0")


@contextmanager
def server(reply: bytes) -> Iterator[tuple[str, int]]:
    """Yield the address of a server that accepts one login, answers one statement and hangs up."""

    def serve() -> None:
        with listener.accept()[0] as connection:
            for each in (message(b"R", bytes(4)) + READY, reply):
                connection.recv(1000)
                connection.sendall(each)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        thread = threading.Thread(target=serve, daemon=True)
        thread.start()
        yield listener.getsockname()
        thread.join()


def test_rows_are_read_back_by_key() -> None:
    with server(row("a", "one") + row("bb", "") + READY) as address, closing(Rows(lambda: [address])) as rows:
        assert rows.read() == {"a": "one", "bb": ""}


@pytest.mark.parametrize(
    "reply",
    [
        pytest.param(message(b"E", b"Mread-only transaction\0\0") + READY, id="error"),
        pytest.param(
            message(b"N", b"Mcanceling wait for synchronous replication\0\0") + INSERTED + READY, id="warning"
        ),
        pytest.param(INSERTED, id="hangs up"),
    ],
)
def test_an_unconfirmed_commit_fails_and_the_next_goes_to_another_address(reply: bytes) -> None:
    with server(reply) as first, server(INSERTED + READY) as second, closing(Rows(lambda: [first, second])) as rows:
        with pytest.raises(Unavailable):
            rows.put("a", "b")
        rows.put("a", "b")
