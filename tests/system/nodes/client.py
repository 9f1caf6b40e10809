"""A client that writes throughout a rollout, and afterwards reads back every acknowledged write.

It uses only the standard library, so it cannot share a fault with the product.
"""

import base64
import http.client
import json
import ssl
import threading
import time
import uuid
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from itertools import pairwise
from typing import Any, Protocol, Self

TIMEOUT = 3
"""Seconds until a request counts as failed. The next one opens a new connection."""


class Unavailable(Exception):
    """A request failed. If it was a write, it may or may not be stored."""


class Server:
    """A JSON client for one server, over one persistent HTTP connection. Each thread needs its own instance."""

    def __init__(self, address: str, tls: ssl.SSLContext | None = None, timeout: float = TIMEOUT) -> None:
        self._connection = (
            http.client.HTTPSConnection(address, timeout=timeout, context=tls)
            if tls
            else http.client.HTTPConnection(address, timeout=timeout)
        )

    def call(self, path: str, body: object = None) -> Any:
        """POST the body, or GET without one."""
        method, data = ("GET", None) if body is None else ("POST", json.dumps(body))
        try:
            self._connection.request(method, path, data, {"Content-Type": "application/json"})
            response = self._connection.getresponse()
            content = response.read()
            if response.status < 300:
                return json.loads(content)
            cause = f"{response.status} {content[:200]!r}"
        except (OSError, http.client.HTTPException, ValueError) as error:
            cause = repr(error)
        self.close()
        raise Unavailable(f"{method} {self._connection.host}{path}: {cause}")

    def close(self) -> None:
        self._connection.close()


class Servers:
    """JSON clients for all members of a cluster, whose addresses are looked up again on each use."""

    def __init__(self, addresses: Callable[[], Iterable[str]], tls: ssl.SSLContext | None = None) -> None:
        self._addresses, self._tls = addresses, tls
        self._known: dict[str, Server] = {}

    def current(self) -> list[Server]:
        return [self._known.setdefault(each, Server(each, self._tls)) for each in self._addresses()]

    def answers(self, path: str, body: object) -> list[Any]:
        """Return the answer of each member that responds."""
        found = []
        for server in self.current():
            with suppress(Unavailable):
                found.append(server.call(path, body))
        return found

    def close(self) -> None:
        for server in self._known.values():
            server.close()


class Store(Protocol):
    def put(self, key: str, value: str) -> None: ...
    def read(self) -> Mapping[str, str]: ...
    def close(self) -> None: ...


class ConfigMaps:
    """A test store that writes each value as a new ConfigMap through the Kubernetes API."""

    PATH = "/api/v1/namespaces/default/configmaps"

    def __init__(self, server: Server) -> None:
        self._server = server
        self._label = uuid.uuid4().hex

    def put(self, key: str, value: str) -> None:
        self._server.call(self.PATH, {"metadata": {"name": key, "labels": {"w": self._label}}, "data": {"v": value}})

    def read(self) -> dict[str, str]:
        items = self._server.call(f"{self.PATH}?labelSelector=w={self._label}")["items"]
        return {each["metadata"]["name"]: each["data"]["v"] for each in items}

    def close(self) -> None:
        self._server.close()


class EtcdKeys:
    """A test store that writes each value as an etcd key.

    Reading needs no quorum: a write counts as lost only if no member has it.
    """

    def __init__(self, members: Servers, prefix: str = "w") -> None:
        self._members, self._prefix = members, prefix
        self._failures = 0

    def put(self, key: str, value: str) -> None:
        members = self._members.current()
        if not members:
            raise Unavailable("etcd has no member")
        try:
            body = {"key": _encode(f"{self._prefix}/{key}"), "value": _encode(value)}
            members[self._failures % len(members)].call("/v3/kv/put", body)
        except Unavailable:
            self._failures += 1
            raise

    def read(self) -> dict[str, str]:
        query = {"key": _encode(f"{self._prefix}/"), "range_end": _encode(f"{self._prefix}0"), "serializable": True}
        pairs = (each for answer in self._members.answers("/v3/kv/range", query) for each in answer.get("kvs", ()))
        return {_decode(each["key"]).partition("/")[2]: _decode(each["value"]) for each in pairs}

    def close(self) -> None:
        self._members.close()


def _encode(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def _decode(text: str) -> str:
    return base64.b64decode(text).decode()


def voters(members: Servers) -> int:
    """Return how many voting members of etcd respond and have a leader."""
    answers = members.answers("/v3/maintenance/status", {})
    return len({each["header"]["member_id"] for each in answers if each.get("leader") and not each.get("isLearner")})


class Repeated:
    """Calls `step` in a thread for the duration of a `with` block. An error in the thread is raised at its end."""

    def __init__(self, pause: float) -> None:
        self._pause = pause
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._repeat, daemon=True)
        self._error: Exception | None = None

    def step(self) -> None:
        raise NotImplementedError

    def _repeat(self) -> None:
        try:
            while not self._stop.is_set():
                with suppress(Unavailable):
                    self.step()
                self._stop.wait(self._pause)
        except Exception as error:
            self._error = error

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        self._thread.join()
        if self._error:
            raise self._error


class Gauge(Repeated):
    """A background thread that samples a measurement about once a second."""

    def __init__(self, measure: Callable[[], int]) -> None:
        super().__init__(pause=1)
        self._measure = measure
        self.samples: list[int] = []

    def step(self) -> None:
        self.samples.append(self._measure())


class Writer(Repeated):
    """A background thread that writes a random value to a store under a new key, up to twice a second."""

    def __init__(self, store: Store, clock: Callable[[], float] = time.monotonic) -> None:
        super().__init__(pause=0.5)
        self._store, self._clock = store, clock
        self.acknowledged: dict[str, str] = {}
        self._times: list[float] = []

    def step(self) -> None:
        key, value = uuid.uuid4().hex, uuid.uuid4().hex
        self._store.put(key, value)
        self.acknowledged[key] = value
        self._times.append(self._clock())

    def __enter__(self) -> Self:
        self._times.append(self._clock())
        return super().__enter__()

    def __exit__(self, *error: object) -> None:
        super().__exit__(*error)
        self._times.append(self._clock())

    def lost(self) -> list[str]:
        """Return the acknowledged keys that are missing or have another value."""
        found = self._store.read()
        return [key for key, value in self.acknowledged.items() if found.get(key) != value]

    def longest_gap(self) -> float:
        """Return the longest time without an acknowledged write, including before the first and after the last."""
        return max(later - earlier for earlier, later in pairwise(self._times))
