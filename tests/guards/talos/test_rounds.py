"""Tests of querying all machines over the Talos API: the timeouts, and which failure is reported when a machine fails
at several addresses.
"""

import asyncio
import socket
import ssl
from collections.abc import Iterator
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from guards.core.evidence import FailedQuery, NoAnswerReason
from guards.talos.connection import TalosTimeouts
from guards.talos.rounds import _diagnose, _merge_failures, _result_or_failure, query_all_machines
from tests.guards.talos.conftest import target

HOME = "127.0.0.1"
LONG = TalosTimeouts(30, 30, 30, 30, 30)
ASKED = SimpleNamespace(address=HOME, operation="Version", disconnect_error=None)


@pytest.fixture
def silent() -> Iterator[socket.socket]:
    """Yield a listening socket that lets clients connect and never responds."""
    with socket.create_server((HOME, 0)) as server:
        server.setblocking(False)
        yield server


@pytest.fixture
def port(silent: socket.socket) -> int:
    return int(silent.getsockname()[1])


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("limits", "text"),
    [
        (replace(LONG, all_machines_seconds=0.1), "no complete response within 0.1 s, expected one from each machine"),
        (replace(LONG, per_machine_seconds=0.1), "127.0.0.1: TLS handshake: no complete response within 0."),
    ],
)
def test_talos_query_reports_a_silent_machine_as_unreachable_when_a_timeout_expires(
    limits: TalosTimeouts, text: str, port: int
) -> None:
    tls = ssl.create_default_context()
    wanted = [target("cp-1", HOME)]
    ((uid, found),) = asyncio.run(asyncio.wait_for(query_all_machines(wanted, tls, port, limits), 20)).items()
    assert uid == "uid-cp-1"
    for answer in found:
        assert isinstance(answer, FailedQuery)
        assert answer.reason is NoAnswerReason.UNREACHABLE
        assert answer.message.startswith(text)


@pytest.mark.thorough
def test_per_machine_timeout_aborts_both_a_hanging_talos_call_and_a_hanging_certificate_check(port: int) -> None:
    first = FailedQuery(NoAnswerReason.UNKNOWN_AUTHORITY, "first")
    connection: Any = SimpleNamespace(address=HOME, port=port, limits=LONG)
    asked: Any = ASKED

    async def both() -> tuple[object, object]:
        until = asyncio.get_running_loop().time() + 0.1
        return await asyncio.gather(
            _result_or_failure(asked, until, asyncio.sleep(60)), _diagnose(connection, until, first)
        )

    answer, looked = asyncio.run(asyncio.wait_for(both(), 20))
    assert isinstance(answer, FailedQuery)
    assert answer.reason is NoAnswerReason.UNREACHABLE
    assert looked is first, "what cannot be seen is not guessed"


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("why", "inspect_certificate"),
    [(NoAnswerReason.UNKNOWN_AUTHORITY, True), (NoAnswerReason.UNREACHABLE, False), (NoAnswerReason.DENIED, False)],
)
def test_client_opens_a_second_connection_to_inspect_the_certificate_only_after_an_unknown_ca_error(
    why: NoAnswerReason, inspect_certificate: bool, silent: socket.socket, port: int
) -> None:
    connection: Any = SimpleNamespace(address=HOME, port=port, limits=LONG)

    async def poll() -> None:
        await _diagnose(connection, asyncio.get_running_loop().time() + 0.2, FailedQuery(why, "first"))

    asyncio.run(poll())
    try:
        silent.accept()[0].close()
    except BlockingIOError:
        assert not inspect_certificate
    else:
        assert inspect_certificate


def test_most_informative_error_is_chosen_when_each_address_of_a_machine_gives_a_different_error() -> None:
    told = ("DENIED", "UNKNOWN_AUTHORITY", "BROKEN", "UNREACHABLE", "NOT_ASKED", "FOREIGN")
    silences = [FailedQuery(NoAnswerReason[name], name) for name in told]
    while silences:
        assert _merge_failures(silences[::-1]) == FailedQuery(
            silences[0].reason, "; ".join(each.message for each in silences)
        )
        silences.pop(0)
