"""Tests that a Talos reboot request is sent at most once, and is reported as accepted, refused or
of unknown outcome.
"""

import socket
import threading
from contextlib import closing
from dataclasses import replace
from datetime import timedelta

import pytest
from grpclib.const import Status
from grpclib.exceptions import GRPCError

from guards.core.evidence import TalosAnswer
from guards.parameters import RebootMode
from guards.talos import talos_pb2 as talos
from guards.talos.client import TalosClient
from guards.talos.ports import NotConnected, OutcomeUnknown, RequestRejected
from tests.guards.talos.conftest import PATIENT, QUICK, Lab, target
from tests.guards.talos.test_foreign_servers import refusing
from tests.guards.talos.test_no_answer import hang, silence
from tests.support.talos.apid import Apid, context, stat
from tests.support.talos.pki import NOW, Authority, talosconfig

HOME = "127.0.0.1"
ITSELF = TalosAnswer(HOME, "cp-1", "v1.13.9", 1_800_000_000, timedelta(hours=1), "running")
ASKED = ["Hostname", "SystemStat", "Reboot"]
"""The calls of a reboot, all over one connection: two that verify the machine's identity, then the request."""


def reboot(client: TalosClient, mode: RebootMode = RebootMode.POWERCYCLE) -> None:
    with closing(client.connect(ITSELF)) as channel:
        channel.reboot(mode)


@pytest.mark.parametrize("mode", list(RebootMode))
@pytest.mark.thorough
def test_reboot_request_is_sent_once_with_the_requested_reboot_mode(lab: Lab, mode: RebootMode) -> None:
    machine = lab.machine("cp-1", HOME)
    reboot(lab.client(), mode)
    assert [name for name, _ in machine.seen] == ASKED
    assert machine.seen[-1][1] == talos.RebootRequest(mode=mode.name)


@pytest.mark.parametrize(
    ("version", "wanted", "sent"),
    [
        ("v1.11.6", RebootMode.FORCE, "POWERCYCLE"),
        ("v1.9.0", RebootMode.FORCE, "POWERCYCLE"),
        ("v1.11.6", RebootMode.DEFAULT, "DEFAULT"),
        ("v1.12.0-rc.1", RebootMode.FORCE, "FORCE"),
        ("unknown", RebootMode.FORCE, "FORCE"),
    ],
)
@pytest.mark.thorough
def test_force_mode_falls_back_to_power_cycle_before_talos_1_12(
    lab: Lab, version: str, wanted: RebootMode, sent: str
) -> None:
    machine = lab.machine("cp-1", HOME)
    with closing(lab.client().connect(replace(ITSELF, version=version))) as channel:
        channel.reboot(wanted)
    assert machine.seen[-1][1] == talos.RebootRequest(mode=sent)


# Nothing was sent, or the machine refused


def test_reboot_raises_not_connected_if_the_talos_api_port_is_closed(lab: Lab) -> None:
    with pytest.raises(NotConnected, match=r"127\.0\.0\.1: connect: Connection refused"):
        reboot(lab.client())


@pytest.mark.thorough
def test_reboot_is_not_sent_to_a_machine_whose_certificate_is_from_another_authority(lab: Lab) -> None:
    other, machine = Authority(), Apid("cp-1")
    lab.machines.serve(machine, HOME, context(other.machine(HOME), None))
    with pytest.raises(NotConnected, match="maintenance mode or another cluster's machine"):
        reboot(lab.client())
    assert machine.seen == []


@pytest.mark.thorough
def test_reboot_raises_not_connected_if_the_server_never_responds(lab: Lab) -> None:
    lab.machines.misbehave(HOME, lambda _, over: over.wait() and None)
    with pytest.raises(NotConnected, match=r"no complete response within 0\.3 s"):
        reboot(lab.client(QUICK))


@pytest.mark.thorough
def test_reboot_raises_refused_if_the_talosconfig_has_only_the_reader_role(lab: Lab) -> None:
    machine = lab.machine("cp-1", HOME)
    lab.file.write_text(talosconfig(lab.authority, "os:reader"))
    with pytest.raises(RequestRejected, match=r"not rebooted: 127.0.0.1: Reboot: not authorized \(PERMISSION_DENIED\)"):
        reboot(lab.client())
    assert [name for name, _ in machine.seen] == ASKED


@pytest.mark.parametrize("status", [Status.UNAUTHENTICATED, Status.UNIMPLEMENTED, Status.FAILED_PRECONDITION])
@pytest.mark.thorough
def test_reboot_raises_a_refused_error_if_talos_rejects_the_request(lab: Lab, status: Status) -> None:
    machine = lab.machine("cp-1", HOME)
    machine.answers["Reboot"] = GRPCError(status, "no")
    with pytest.raises(RequestRejected, match=status.name):
        reboot(lab.client())
    assert [name for name, _ in machine.seen] == ASKED


@pytest.mark.thorough
def test_reboot_raises_a_not_connected_error_if_the_machine_rejects_the_client_certificate(lab: Lab) -> None:
    lab.file.write_text(talosconfig(lab.authority, client=Authority().client(["os:operator"])))
    tls = context(lab.authority.machine(HOME), lab.authority)
    lab.machines.misbehave(HOME, lambda plain, _: refusing(plain, tls))
    with pytest.raises(NotConnected, match="our client certificate is refused"):
        reboot(lab.client())


def test_reboot_raises_not_connected_if_the_talosconfig_file_is_missing(lab: Lab) -> None:
    machine = lab.machine("cp-1", HOME)
    lab.file.unlink()
    with pytest.raises(NotConnected, match="the Talos Secret has no key"):
        reboot(lab.client())
    assert machine.seen == []


@pytest.mark.parametrize(
    ("hostname", "boot_time", "seen"),
    [
        ("cp-2", 1_800_000_000, "cp-2, booted at 1800000000, answers here now, expected cp-1, booted at 1800000000"),
        ("cp-1", 1_800_000_900, "cp-1, booted at 1800000900, answers here now, expected cp-1, booted at 1800000000"),
    ],
    ids=["cp-2", "rebooted"],
)
@pytest.mark.thorough
def test_reboot_is_not_sent_if_hostname_or_boot_time_changed(
    lab: Lab, hostname: str, boot_time: int, seen: str
) -> None:
    """The host name changes if a virtual IP has moved to another machine, and the boot time if the machine has just
    rebooted.
    """
    machine = lab.machine(hostname, HOME)
    machine.answers["SystemStat"] = talos.SystemStatResponse(messages=[stat(boot_time)])
    with pytest.raises(NotConnected, match=f"{HOME}: {seen}"):
        reboot(lab.client())
    assert [name for name, _ in machine.seen] == ASKED[:2]


@pytest.mark.thorough
def test_reboot_is_not_sent_if_the_query_for_the_machines_hostname_fails(lab: Lab) -> None:
    machine = lab.machine("cp-1", HOME)
    machine.answers["Hostname"] = GRPCError(Status.UNAVAILABLE, "machined is gone")
    with pytest.raises(NotConnected, match=r"127\.0\.0\.1: Hostname: machined is gone"):
        reboot(lab.client())
    assert [name for name, _ in machine.seen] == ASKED[:1]


# Unknown outcome


async def cut(stream: object) -> None:
    """Abort the connection, as if the machine went down before its response arrived."""
    stream._stream._transport.abort()  # type: ignore[attr-defined]


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("answer", "seen"),
    [
        (cut, "Reboot: Connection lost"),
        (hang, "Reboot: no complete response within 0.9 s"),
        (silence, "Reboot: OK without a message"),
        (GRPCError(Status.UNAVAILABLE, "error reading from server: EOF"), r"EOF \(UNAVAILABLE\)"),
        (GRPCError(Status.INTERNAL, "x"), r"x \(INTERNAL\)"),
    ],
)
def test_lost_reboot_response_is_reported_as_unknown_outcome_and_not_retried(
    lab: Lab, answer: object, seen: str
) -> None:
    machine = lab.machine("cp-1", HOME)
    machine.answers["Reboot"] = answer  # type: ignore[assignment]
    with pytest.raises(
        OutcomeUnknown, match=f"whether it reboots is unknown: 127.0.0.1: {seen}" if answer is cut else seen
    ):
        reboot(lab.client(QUICK if answer is hang else PATIENT))
    assert [name for name, _ in machine.seen] == ASKED, "one request, ever"


@pytest.mark.thorough
def test_connection_closed_before_http2_greeting_raises_not_connected(lab: Lab) -> None:
    """A successful TLS handshake is not enough: the reboot is sent only after the server's first HTTP/2 frame."""
    heard = []

    def die(plain: socket.socket, over: threading.Event) -> None:
        with tls.wrap_socket(plain, server_side=True) as connection:
            heard.append(connection)

    tls = context(lab.authority.machine(HOME), lab.authority)
    lab.machines.misbehave(HOME, die)
    with pytest.raises(NotConnected, match="HTTP/2 greeting: the connection ended"):
        reboot(lab.client())
    assert len(heard) == 1, "nobody comes back"


@pytest.mark.thorough
def test_reboot_is_not_sent_after_the_step_was_told_to_shut_down(lab: Lab) -> None:
    machine, stop = lab.machine("cp-1", HOME), threading.Event()
    client = TalosClient(lab.folder / "default.homelab", lambda: NOW, PATIENT, lab.machines.port, stop)
    with closing(client.connect(ITSELF)) as channel:
        stop.set()
        with pytest.raises(OutcomeUnknown, match="shutting down"):
            channel.reboot(RebootMode.POWERCYCLE)
    assert [name for name, _ in machine.seen] == ASKED[:2]


@pytest.mark.thorough
def test_connection_opened_for_a_reboot_stays_usable_while_other_talos_queries_run(lab: Lab) -> None:
    """In a real step, seconds of other queries and polls, in other event loops, pass between
    connecting and rebooting.
    """
    machine = lab.machine("cp-1", HOME)
    client = lab.client()
    with closing(client.connect(ITSELF)) as channel:
        assert isinstance(client.ask([target("cp-1", HOME)]).machines["uid-cp-1"], TalosAnswer)
        channel.reboot(RebootMode.POWERCYCLE)
    assert [name for name, _ in machine.seen if name != "Reboot"].count("SystemStat") == 2
    assert machine.seen[-1][0] == "Reboot"


@pytest.mark.thorough
def test_reboot_over_a_lost_connection_is_reported_as_unknown_outcome(lab: Lab) -> None:
    """The request may have been sent, so a lost connection is not a refusal."""
    machine = lab.machine("cp-1", HOME)
    with closing(lab.client().connect(ITSELF)) as channel:
        channel._connection._http2.abort()
        with pytest.raises(OutcomeUnknown, match="whether it reboots is unknown"):
            channel.reboot(RebootMode.POWERCYCLE)
    assert [name for name, _ in machine.seen] == ASKED[:2], "and nobody comes back"
