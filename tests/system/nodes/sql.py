"""A store for `client.Writer` that speaks PostgreSQL's wire protocol itself, with only the standard library."""

import socket
import struct
from collections.abc import Callable, Sequence

from tests.system.nodes.client import TIMEOUT, Unavailable

Row = list[str]
PROTOCOL = 3 << 16


class Session:
    """A connection to the database `app`, which must trust the user `app`."""

    def __init__(self, address: tuple[str, int]) -> None:
        self._socket = socket.create_connection(address, TIMEOUT)
        self._started = False

    def execute(self, statement: str) -> list[Row]:
        """Return the rows once the server has committed the statement and is ready for the next."""
        if not self._started:
            self._exchange(b"", struct.pack("!I", PROTOCOL) + b"user\0app\0database\0app\0\0")
            self._started = True
        return self._exchange(b"Q", statement.encode() + b"\0")

    def _exchange(self, kind: bytes, body: bytes) -> list[Row]:
        self._socket.sendall(kind + struct.pack("!I", len(body) + 4) + body)
        rows = []
        while True:
            kind, size = struct.unpack("!cI", self._receive(5))
            body = self._receive(size - 4)
            match kind:
                case b"Z":
                    return rows
                case b"D":
                    rows.append(_columns(body))
                case b"E" | b"N":  # a commit that no replica has confirmed can succeed with a warning
                    raise ConnectionError(body.replace(b"\0", b" ").decode())

    def _receive(self, size: int) -> bytes:
        received = b""
        while len(received) < size:
            if not (more := self._socket.recv(size - len(received))):
                raise ConnectionError("the server closed the connection")
            received += more
        return received

    def close(self) -> None:
        self._socket.close()


def _columns(row: bytes) -> Row:
    found, rest = [], row[2:]
    while rest:
        end = 4 + int.from_bytes(rest[:4])
        found.append(rest[4:end].decode())
        rest = rest[end:]
    return found


class Rows:
    """A test store that commits each value as a row. After a failure, it connects to the next address."""

    def __init__(self, addresses: Callable[[], Sequence[tuple[str, int]]]) -> None:
        self._addresses = addresses
        self._session: Session | None = None
        self._failures = 0

    def execute(self, statement: str) -> list[Row]:
        try:
            if not self._session:
                addresses = self._addresses()
                self._session = Session(addresses[self._failures % len(addresses)])
            return self._session.execute(statement)
        except OSError as error:
            self._failures += 1
            self.close()
            raise Unavailable(f"{statement}: {error!r}") from error

    def create(self) -> None:
        self.execute("CREATE TABLE written (key text PRIMARY KEY, value text NOT NULL)")

    def put(self, key: str, value: str) -> None:
        self.execute(f"INSERT INTO written VALUES ('{key}', '{value}')")

    def read(self) -> dict[str, str]:
        return dict(self.execute("SELECT key, value FROM written"))

    def close(self) -> None:
        if self._session:
            self._session.close()
        self._session = None
