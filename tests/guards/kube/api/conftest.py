"""Fixtures for a client of the faulty API server, with a fake clock so that waits are instant."""

import threading
from collections.abc import Iterator
from datetime import UTC, datetime

import pytest

from guards.kube.api.calls import RequestSender
from guards.kube.api.client import Client
from guards.kube.api.clock import ServerClock
from guards.kube.api.endpoint import Connection, Endpoint
from guards.kube.api.exchange import Limits
from tests.support.api import canary
from tests.support.api.faulty import Faulty

PATIENT = Limits(connect_seconds=20, read_seconds=20, total_seconds=30, max_body_bytes=200_000, max_attempts=5)
"""Limits that neither a busy host nor the pauses between all tries reach."""
HASTY = Limits(connect_seconds=0.2, read_seconds=0.1, total_seconds=0.2, max_body_bytes=200_000, max_attempts=5)
"""Very short limits, only for calls that are expected to fail: a busy host might not answer in time."""

NOON = datetime(2026, 11, 24, 12, tzinfo=UTC)


class FakeTime:
    """A fake clock whose `sleep` records the duration and advances the time instantly."""

    def __init__(self) -> None:
        self.at = 1000.0
        self.slept: list[float] = []

    def monotonic(self) -> float:
        return self.at

    def sleep(self, seconds: float) -> None:
        self.slept.append(seconds)
        self.at += seconds


@pytest.fixture
def server() -> Iterator[Faulty]:
    faulty = Faulty()
    yield faulty
    faulty.close()


@pytest.fixture
def fake_time() -> FakeTime:
    return FakeTime()


@pytest.fixture
def client(server: Faulty, fake_time: FakeTime) -> Iterator[Client]:
    """Yield a client on the fake clock: sleeps are recorded, and only they use up its 30 s deadline."""
    made = Client(connection_to(server), PATIENT, fake_time.sleep, fake_time.monotonic)
    yield made
    made.close()


@pytest.fixture
def calls(server: Faulty, fake_time: FakeTime) -> Iterator[RequestSender]:
    """Yield a `RequestSender` with three attempts and a 30 s deadline, on a fake clock that starts at noon."""
    made = calls_of(connection_to(server), fake_time)
    yield made
    made.close()


@pytest.fixture
def hasty(server: Faulty) -> Iterator[Client]:
    """Yield a client with very short real-time limits and a pre-filled discovery cache."""
    made = Client(connection_to(server), HASTY)
    made._discovery._versions_by_group.update({group: tuple(versions) for group, versions in server.versions.items()})
    yield made
    made.close()


def calls_of(connection: Connection, fake_time: FakeTime) -> RequestSender:
    clock = ServerClock(fake_time.monotonic, NOON.timestamp)
    return RequestSender(
        connection, Limits(max_body_bytes=200_000, max_attempts=3), fake_time.sleep, clock, threading.Event()
    )


def connection_to(server: Faulty) -> Connection:
    return Connection("test", "default", lambda: Endpoint(server.url, lambda: f"Bearer {canary.TOKEN}"))
