"""Tests of every way in which a Talos query can fail, over real sockets.

Each failure is bounded by a timeout and is returned as a value, not raised.
"""

import socket
import threading
from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest
from grpclib.const import Status
from grpclib.exceptions import GRPCError

from guards.core.evidence import FailedQuery, NoAnswerReason, TalosAnswer
from guards.talos import cosi_pb2 as cosi
from guards.talos import talos_pb2 as talos
from guards.talos.connection import TalosTimeouts
from tests.guards.talos.conftest import PATIENT, QUICK, Lab, target
from tests.support.talos.apid import Answer as Reply
from tests.support.talos.apid import Apid, context, stat
from tests.support.talos.pki import DAY, NOW, talosconfig

HOME = "127.0.0.1"
NO_PROCESSORS = talos.SystemStat(boot_time=1, cpu_total=talos.CPUStat(idle=1))


def asked(lab: Lab, *addresses: str, limits: TalosTimeouts = PATIENT) -> FailedQuery:
    """Query a control-plane machine and return its failure, asserting that its etcd query failed in the same way."""
    found = lab.client(limits).ask([target("cp-1", *addresses or (HOME,))])
    answer = found.machines["uid-cp-1"]
    assert isinstance(answer, FailedQuery), answer
    assert found.etcd["uid-cp-1"] == answer
    return answer


# Unreachable or too slow


def test_a_closed_port_is_unreachable(lab: Lab) -> None:
    text = "127.0.0.1: connect: Connection refused, expected an answer of the Talos API"
    assert asked(lab) == FailedQuery(NoAnswerReason.UNREACHABLE, text)


@pytest.mark.thorough
def test_server_that_never_responds_is_unreachable(lab: Lab) -> None:
    lab.machines.misbehave(HOME, lambda _, over: over.wait() and None)
    text = "127.0.0.1: TLS handshake: no complete response within 0.3 s, expected an answer of the Talos API"
    assert asked(lab, limits=QUICK) == FailedQuery(NoAnswerReason.UNREACHABLE, text)


def test_machine_that_closes_the_connection_is_reported_as_unreachable(lab: Lab) -> None:
    lab.machines.misbehave(HOME, lambda connection, _: connection.close())
    assert asked(lab).reason is NoAnswerReason.UNREACHABLE


def drip(connection: socket.socket, over: threading.Event) -> None:
    """Send a response one byte at a time, so that every read makes progress but the whole takes five seconds."""
    frames = bytes.fromhex("000000040000000000")  # SETTINGS, empty
    frames += bytes.fromhex("00010001040000000100") + bytes(255)  # HEADERS of stream 1, 256 bytes
    for byte in frames:
        connection.sendall(bytes([byte]))
        if over.wait(5 / len(frames)):
            return


@pytest.mark.thorough
def test_byte_by_byte_response_times_out_at_the_call_limit(lab: Lab) -> None:
    tls = context(lab.authority.machine(HOME), lab.authority)
    lab.machines.misbehave(HOME, drip, tls)
    text = "127.0.0.1: Hostname: no complete response within 0.3 s, expected an answer of the Talos API"
    assert asked(lab, limits=replace(PATIENT, call_seconds=0.3)) == FailedQuery(NoAnswerReason.UNREACHABLE, text)


@pytest.mark.thorough
def test_machine_is_reported_as_unreachable_if_even_one_of_its_talos_api_calls_hangs(lab: Lab) -> None:
    lab.machine("cp-1", HOME).answers["SystemStat"] = hang
    answer = asked(lab, limits=TalosTimeouts(call_seconds=0.3, per_machine_seconds=5))
    text = "127.0.0.1: SystemStat: no complete response within 0.3 s, expected an answer of the Talos API"
    assert answer == FailedQuery(NoAnswerReason.UNREACHABLE, text)


@pytest.mark.thorough
def test_overall_timeout_ends_a_talos_query_even_if_the_per_machine_timeout_is_longer(lab: Lab) -> None:
    lab.machines.misbehave(HOME, lambda _, over: over.wait() and None)
    lab.machine("cp-2", "127.0.0.2")
    found = lab.client(TalosTimeouts(handshake_seconds=60, per_machine_seconds=60, all_machines_seconds=2)).ask(
        [target("cp-1", HOME), target("cp-2", "127.0.0.2")]
    )
    text = "no complete response within 2 s, expected one from each machine"
    assert found.machines["uid-cp-1"] == found.etcd["uid-cp-1"] == FailedQuery(NoAnswerReason.UNREACHABLE, text)
    assert isinstance(found.machines["uid-cp-2"], TalosAnswer)


@pytest.mark.thorough
def test_hanging_talos_machines_do_not_delay_the_queries_to_other_machines(lab: Lab) -> None:
    """Queried in sequence, forty machines that hang for 0.3 s each would exceed the overall timeout."""
    wanted = [target(f"cp-{n}", f"127.0.1.{n}") for n in range(1, 41)]
    for each in wanted:
        lab.machines.misbehave(each.addresses[0], lambda _, over: over.wait() and None)
    found = lab.client(replace(PATIENT, handshake_seconds=0.3, all_machines_seconds=10)).ask(wanted)
    assert all("TLS handshake" in str(answer) for answer in found.machines.values())
    assert len(found.machines) == len(wanted)


# Denied requests and invalid certificates


@pytest.mark.parametrize(("addresses", "end"), [(("127.0.0.7",), NOW + DAY), ((HOME,), NOW - timedelta(seconds=1))])
@pytest.mark.thorough
def test_talos_query_fails_if_the_machines_certificate_is_expired_or_issued_for_another_address(
    lab: Lab, addresses: tuple[str, ...], end: object
) -> None:
    machine = Apid("cp-1")
    pair = lab.authority.machine(*addresses, end=end)  # type: ignore[arg-type]
    lab.machines.serve(machine, HOME, context(pair, lab.authority))
    answer = asked(lab)
    assert answer.reason is NoAnswerReason.BROKEN
    assert "127.0.0.1: TLS handshake: its certificate: " in answer.message
    assert machine.seen == []


@pytest.mark.thorough
def test_talos_query_is_reported_as_denied_if_the_certificates_role_may_not_read(lab: Lab) -> None:
    lab.file.write_text(talosconfig(lab.authority, "os:etcd:backup"))
    lab.machine("cp-1", HOME)
    text = "127.0.0.1: Hostname: not authorized (PERMISSION_DENIED), expected to be accepted with our talosconfig"
    assert asked(lab) == FailedQuery(NoAnswerReason.DENIED, text)


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("status", "why"),
    [
        (Status.UNAUTHENTICATED, NoAnswerReason.DENIED),
        (Status.UNAVAILABLE, NoAnswerReason.UNREACHABLE),
        (Status.DEADLINE_EXCEEDED, NoAnswerReason.UNREACHABLE),
        (Status.UNIMPLEMENTED, NoAnswerReason.BROKEN),
        (Status.INTERNAL, NoAnswerReason.BROKEN),
        (Status.UNKNOWN, NoAnswerReason.BROKEN),
    ],
)
def test_grpc_status_determines_the_failure_reason(lab: Lab, status: Status, why: NoAnswerReason) -> None:
    lab.machine("cp-1", HOME).answers["Get"] = GRPCError(status, "line one\nline two")
    answer = asked(lab)
    assert answer.reason is why
    assert f"127.0.0.1: Get: line one line two ({status.name}), expected " in answer.message


# Invalid responses


async def hang(stream: object) -> None:
    from asyncio import Event

    await Event().wait()


async def silence(stream: Any) -> None:
    """Respond with status OK and no message."""
    stream._send_message_done = True  # grpclib's server would not let this happen


def resource(kind: str, spec: cosi.Spec | None = None) -> cosi.GetResponse:
    return cosi.GetResponse(resource=cosi.Resource(metadata=cosi.Metadata(type=kind), spec=spec))


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("method", "reply", "seen"),
    [
        ("Hostname", talos.HostnameResponse(), "0 messages instead of one"),
        ("Version", talos.VersionResponse(messages=[talos.Version()] * 2), "2 messages instead of one"),
        ("Hostname", talos.HostnameResponse(messages=[talos.Hostname()]), "no host name"),
        ("Version", talos.VersionResponse(messages=[talos.Version()]), "no version"),
        ("SystemStat", talos.SystemStatResponse(messages=[stat(boot_time=0)]), "no boot time"),
        (
            "SystemStat",
            talos.SystemStatResponse(messages=[stat(boot_time=2**64 - 1)]),
            "boot time 18446744073709551615",
        ),
        ("SystemStat", talos.SystemStatResponse(messages=[stat(boot_time=2**33)]), "boot time 8589934592"),
        ("SystemStat", talos.SystemStatResponse(messages=[stat(seconds=0)]), "no time of processors"),
        ("SystemStat", talos.SystemStatResponse(messages=[NO_PROCESSORS]), "no processors"),
        ("Get", resource("Hostnames.net.talos.dev"), "resource of type 'Hostnames.net.talos.dev'"),
        ("Get", resource("x" * 61, spec=cosi.Spec()), f"resource of type '{'x' * 59}…'"),
        ("Get", resource("MachineStatuses.runtime.talos.dev"), "resource of type 'MachineStatuses.runtime.talos.dev'"),
        ("Get", cosi.GetResponse(), "resource of type ''"),
        ("Get", silence, "OK without a message"),
    ],
)
def test_talos_query_returns_a_failure_if_the_response_has_missing_or_invalid_content(
    lab: Lab, method: str, reply: Reply, seen: str
) -> None:
    lab.machine("cp-1", HOME).answers[method] = reply
    text = f"127.0.0.1: {method}: {seen}, expected a valid Talos API response"
    assert asked(lab) == FailedQuery(NoAnswerReason.BROKEN, text)


def etcd_status(**values: int) -> talos.EtcdStatusResponse:
    return talos.EtcdStatusResponse(messages=[talos.EtcdStatus(member_status=talos.EtcdMemberStatus(**values))])


def etcd_members(*ids: int) -> talos.EtcdMemberListResponse:
    rows = [talos.EtcdMember(id=id, hostname=f"cp-{id}") for id in ids]
    return talos.EtcdMemberListResponse(messages=[talos.EtcdMembers(members=rows)])


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("method", "reply", "seen"),
    [
        ("EtcdStatus", talos.EtcdStatusResponse(), "0 messages instead of one"),
        ("EtcdStatus", etcd_status(leader=1), "no member id"),
        ("EtcdAlarmList", talos.EtcdAlarmListResponse(), "0 messages instead of one"),
        ("EtcdAlarmList", talos.EtcdAlarmListResponse(messages=[talos.EtcdAlarm()] * 2), "2 messages instead of one"),
        ("EtcdMemberList", talos.EtcdMemberListResponse(), "0 messages instead of one"),
        ("EtcdMemberList", etcd_members(), "member ids []"),
        ("EtcdMemberList", etcd_members(0, 7), "member ids [0, 7]"),
        ("EtcdMemberList", etcd_members(7, 8, 7), "member ids [7, 7, 8]"),
    ],
)
def test_etcd_response_with_missing_or_invalid_content_is_classified_as_broken(
    lab: Lab, method: str, reply: Reply, seen: str
) -> None:
    lab.machine("cp-1", HOME).answers[method] = reply
    found = lab.client().ask([target("cp-1", HOME)])
    assert isinstance(found.machines["uid-cp-1"], TalosAnswer)
    text = f"127.0.0.1: {method}: {seen}, expected a valid Talos API response"
    assert found.etcd["uid-cp-1"] == FailedQuery(NoAnswerReason.BROKEN, text)


# Several addresses


@pytest.mark.thorough
def test_talos_client_tries_a_machines_second_address_if_the_first_is_unreachable(lab: Lab) -> None:
    lab.machine("cp-1", "127.0.0.2")
    answer = lab.client().ask([target("cp-1", "127.0.0.1", "127.0.0.2")]).machines["uid-cp-1"]
    assert isinstance(answer, TalosAnswer)
    assert answer.address == "127.0.0.2"


@pytest.mark.thorough
def test_client_does_not_reconnect_if_the_connection_to_a_machine_is_cut_during_a_query(lab: Lab) -> None:
    """A virtual address may move between two calls, so a second connection could reach another machine."""

    async def cut(stream: object) -> None:
        stream._stream._transport.abort()  # type: ignore[attr-defined]

    machine = lab.machine("cp-1", HOME)
    machine.answers["Hostname"] = cut
    answer = asked(lab)
    assert answer.reason is NoAnswerReason.UNREACHABLE
    assert [name for name, _ in machine.seen] == ["Hostname"]
