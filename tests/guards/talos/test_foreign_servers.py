"""Tests that a server other than the expected Talos machine at one of its addresses is identified, and never hides that
the machine is unreachable.
"""

import socket
import ssl
import threading
from collections.abc import Callable
from contextlib import suppress

import pytest

from guards.core.evidence import NoAnswerReason, TalosAnswer
from guards.talos.client import TalosClient
from guards.talos.connection import TalosTimeouts
from tests.guards.talos.conftest import PATIENT, QUICK, Lab, target
from tests.guards.talos.test_no_answer import HOME, asked
from tests.support.messages import says
from tests.support.talos.apid import Apid, context
from tests.support.talos.pki import DAY, NOW, Authority, talosconfig

Place = Callable[[Lab, str], None]
"""The type of a function that starts a fake server at a given loopback address."""


# Foreign servers, each at an address


def plain_http(lab: Lab, address: str) -> None:
    lab.machines.misbehave(address, lambda plain, over: said(plain, over, b"HTTP/1.1 400 Bad Request\r\n\r\n"))


def ssh(lab: Lab, address: str) -> None:
    lab.machines.misbehave(address, lambda plain, over: said(plain, over, b"SSH-2.0-OpenSSH_9.2p1\r\n"))


def web_server(lab: Lab, address: str) -> None:
    """Start an HTTP/1 server with a TLS certificate from an unrelated authority."""
    tls = context(Authority(name="Example Inc.").machine(address), None)
    lab.machines.misbehave(address, lambda secure, over: said(secure, over, b"HTTP/1.1 200 OK\r\n\r\n"), tls)


def web_server_2(lab: Lab, address: str) -> None:
    """Start a non-Talos HTTP/2 server that, like Talos in maintenance mode, asks for no client certificate."""
    lab.machines.serve(Apid("web"), address, context(Authority(name="Example Inc.").machine(address), None))


def old_tls(lab: Lab, address: str) -> None:
    tls = context(lab.authority.machine(address), None)
    tls.maximum_version = ssl.TLSVersion.TLSv1_2
    lab.machines.misbehave(address, lambda secure, over: said(secure, over, b""), tls)


def another_cluster(lab: Lab, address: str) -> None:
    other = Authority()
    tls = context(other.machine(address), other)
    lab.machines.misbehave(address, lambda plain, _: refusing(plain, tls))


def maintenance(lab: Lab, address: str) -> None:
    """Start a server that imitates Talos in maintenance mode: its certificate has an empty issuer name and the common
    name maintenance-service.talos.dev.
    """
    pair = Authority(name="").machine(address, name="maintenance-service.talos.dev")
    lab.machines.serve(Apid("cp-1"), address, context(pair, None))


def said(connection: socket.socket, over: threading.Event, text: bytes) -> None:
    connection.sendall(text)
    over.wait()


def refusing(plain: socket.socket, tls: ssl.SSLContext) -> None:
    """Reject the client's certificate.

    In TLS 1.3 the client gets the alert only after it has finished its handshake.
    """
    with tls.wrap_socket(plain, server_side=True, do_handshake_on_connect=False) as secure, suppress(ssl.SSLError):
        secure.do_handshake()


STRANGERS = [
    pytest.param(plain_http, "TLS handshake: a server that does not speak TLS (WRONG_VERSION_NUMBER)", id="plain"),
    pytest.param(ssh, "TLS handshake: a server that does not speak TLS (WRONG_VERSION_NUMBER)", id="ssh"),
    pytest.param(web_server, "another TLS server, its certificate was issued by 'O=Example Inc.'", id="web"),
    pytest.param(web_server_2, "another TLS server, its certificate was issued by 'O=Example Inc.'", id="web-2"),
    pytest.param(old_tls, "a TLS server, but not a Talos machine's (TLSV1_ALERT_PROTOCOL_VERSION)", id="old-tls"),
    pytest.param(another_cluster, "a machine of another cluster, or our talosconfig is another", id="cluster"),
]


@pytest.mark.parametrize(("put", "seen"), STRANGERS)
@pytest.mark.thorough
def test_server_other_than_a_talos_machine_of_this_cluster_is_reported_as_foreign_with_details(
    lab: Lab, put: Place, seen: str
) -> None:
    put(lab, HOME)
    answer = asked(lab)
    assert seen in answer.message
    assert answer.reason is NoAnswerReason.FOREIGN, "it neither speaks for the machine nor proves that nobody does"


@pytest.mark.thorough
@pytest.mark.parametrize(("put", "seen"), STRANGERS)
def test_response_from_an_unrelated_server_does_not_make_an_unreachable_machine_count_as_reachable(
    lab: Lab, put: Place, seen: str
) -> None:
    put(lab, "127.0.0.2")
    answer = asked(lab, "127.0.0.2", HOME)
    assert answer.reason is NoAnswerReason.UNREACHABLE
    assert answer.message.startswith("127.0.0.1: connect: Connection refused")
    assert seen in answer.message


@pytest.mark.thorough
@pytest.mark.parametrize(("put", "seen"), STRANGERS)
def test_machines_answer_is_used_even_if_an_unrelated_server_listens_at_its_other_address(
    lab: Lab, put: Place, seen: str
) -> None:
    put(lab, HOME)
    lab.machine("cp-1", "127.0.0.2")
    assert isinstance(lab.client().ask([target("cp-1", HOME, "127.0.0.2")]).machines["uid-cp-1"], TalosAnswer)


@pytest.mark.thorough
def test_machine_is_reached_at_its_second_address_if_a_server_at_the_first_address_hangs(lab: Lab) -> None:
    lab.machines.misbehave(HOME, lambda _, over: over.wait() and None)
    lab.machine("cp-1", "127.0.0.2")
    found = lab.client(TalosTimeouts(handshake_seconds=60, per_machine_seconds=1)).ask(
        [target("cp-1", HOME, "127.0.0.2")]
    )
    assert isinstance(found.machines["uid-cp-1"], TalosAnswer)


# Certificates of an unknown authority


def plain_maintenance(lab: Lab, address: str) -> None:
    """Start a server that asks for no client certificate, as in Talos maintenance mode, but whose certificate lacks the
    maintenance service's common name.
    """
    lab.machines.serve(Apid("cp-1"), address, context(Authority().machine(address), None))


@pytest.mark.parametrize("put", [maintenance, plain_maintenance])
@pytest.mark.thorough
def test_client_reports_a_server_in_talos_maintenance_mode_as_having_an_unknown_certificate_authority(
    lab: Lab, put: Place
) -> None:
    put(lab, HOME)
    answer = asked(lab)
    assert answer.reason is NoAnswerReason.UNKNOWN_AUTHORITY
    assert "TLS handshake: maintenance mode:" in answer.message


@pytest.mark.thorough
def test_machine_counts_as_reachable_if_one_of_its_addresses_answers_in_maintenance_mode(lab: Lab) -> None:
    maintenance(lab, "127.0.0.2")
    answer = asked(lab, HOME, "127.0.0.2", "127.0.0.3")
    assert answer.reason is NoAnswerReason.UNKNOWN_AUTHORITY, "unreachable is only who gives no sign of life anywhere"


@pytest.mark.parametrize("mutual", [True, False])
@pytest.mark.thorough
def test_no_request_is_sent_to_a_server_of_an_unknown_authority(lab: Lab, mutual: bool) -> None:
    other, machine = Authority(), Apid("cp-1")
    lab.machines.serve(machine, HOME, context(other.machine(HOME), other if mutual else None))
    assert asked(lab).reason is NoAnswerReason.UNKNOWN_AUTHORITY
    assert machine.seen == []


@pytest.mark.thorough
def test_error_for_an_unknown_ca_names_maintenance_mode_as_a_possible_cause_if_the_server_hangs(
    lab: Lab,
) -> None:
    """The server hangs after the handshake, so it is unknown whether it requires a client certificate."""
    tls = context(Authority().machine(HOME), None)
    lab.machines.misbehave(HOME, lambda secure, over: said(secure, over, b""), tls)
    answer = asked(lab, limits=QUICK)
    assert answer.reason is NoAnswerReason.UNKNOWN_AUTHORITY
    assert "maintenance mode or another cluster's machine" in answer.message


# A machine of this cluster that does not let us in


def at_home(lab: Lab) -> None:
    tls = context(lab.authority.machine(HOME), lab.authority)
    lab.machines.misbehave(HOME, lambda plain, _: refusing(plain, tls))


@pytest.mark.thorough
def test_talos_machine_denies_access_to_a_client_certificate_from_another_ca(lab: Lab) -> None:
    lab.file.write_text(talosconfig(lab.authority, client=Authority().client(["os:operator"])))
    at_home(lab)
    answer = asked(lab)
    assert answer.reason is NoAnswerReason.DENIED
    assert says(answer.message, HOME, "client certificate", "TLSV1_ALERT_UNKNOWN_CA")


@pytest.mark.thorough
def test_machine_denies_a_client_certificate_that_has_expired_by_the_machines_clock(lab: Lab) -> None:
    """The client certificate is valid by the client's clock but expired by the machine's, which is two days ahead."""
    old = lab.authority.client(["os:operator"], NOW - 9 * DAY, NOW - DAY)
    lab.file.write_text(talosconfig(lab.authority, client=old))
    at_home(lab)
    client = TalosClient(lab.folder / "default.homelab", lambda: NOW - 2 * DAY, PATIENT, lab.machines.port)
    answer = client.ask([target("cp-1", HOME)]).machines["uid-cp-1"]
    assert not isinstance(answer, TalosAnswer)
    assert answer.reason is NoAnswerReason.DENIED
    assert says(answer.message, "machine's clock", "SSLV3_ALERT_CERTIFICATE_EXPIRED")


def test_tls_alert_from_an_unverified_server_counts_as_an_invalid_response_not_as_access_denied(lab: Lab) -> None:
    """Any server can send an alert. Only a verified machine of this cluster can deny access."""

    def alert(plain: socket.socket, over: threading.Event) -> None:
        plain.recv(4096)
        said(plain, over, bytes.fromhex("15 0303 0002 022d"))  # fatal: certificate expired

    lab.machines.misbehave(HOME, alert)
    answer = asked(lab)
    assert answer.reason is NoAnswerReason.BROKEN
    assert "it ends the handshake (SSLV3_ALERT_CERTIFICATE_EXPIRED)" in answer.message


# No greeting


def after_tls(lab: Lab, act: Callable[[socket.socket, threading.Event], None]) -> None:
    lab.machines.misbehave(HOME, act, context(lab.authority.machine(HOME), lab.authority))


@pytest.mark.thorough
def test_machine_that_never_completes_http2_greeting_is_unreachable(lab: Lab) -> None:
    after_tls(lab, lambda secure, over: said(secure, over, bytes.fromhex("000000 04 00")))  # half of a frame's header
    answer = asked(lab, limits=QUICK)
    assert answer.reason is NoAnswerReason.UNREACHABLE
    assert says(answer.message, "HTTP/2 greeting", "0.3 s")


@pytest.mark.thorough
def test_machine_that_closes_before_http2_greeting_is_unreachable(lab: Lab) -> None:
    after_tls(lab, lambda secure, _: secure.close())
    answer = asked(lab)
    assert answer.reason is NoAnswerReason.UNREACHABLE
    assert "HTTP/2 greeting: the connection ended" in answer.message


@pytest.mark.thorough
def test_client_sends_nothing_before_the_servers_http2_greeting(lab: Lab) -> None:
    heard = []

    def no_greeting(secure: socket.socket, over: threading.Event) -> None:
        secure.sendall(b"HTTP/1.1 400 Bad Request\r\n\r\n")
        with suppress(ConnectionError, ssl.SSLError):
            heard.append(secure.recv(4096))
        over.wait()

    after_tls(lab, no_greeting)
    asked(lab)
    assert heard in ([], [b""])


def frames(text: str, seen: str, id: str) -> object:
    return pytest.param(bytes.fromhex(text), seen, id=id)


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("said_first", "seen"),
    [
        pytest.param(
            b"HTTP/1.1 400 Bad Request\r\n\r\n", "not an HTTP/2 server, it begins with b'HTTP/1.1", id="http-1"
        ),
        frames("000000 04 00 00000001", "not an HTTP/2 server", id="of-a-stream"),
        frames("000000 04 01 00000000", "not an HTTP/2 server", id="acknowledged"),
        frames("000005 04 00 00000000 0000000000", "not an HTTP/2 server", id="wrong-length"),
        frames("00000c 07 00 00000000 000000000000000000000000", "not an HTTP/2 server", id="goaway"),
        frames("000006 04 00 00000000 0002 00000007", "ProtocolError", id="wrong-value"),
        frames("000000 04 00 00000000 000000 04 00 00000001", "ProtocolError", id="wrong-later"),
        frames("000000 04 00 00000000 000001 ff 00 00000000 00", "UnknownFrameReceived", id="unknown"),
    ],
)
def test_http2_protocol_violation_is_classified_as_a_broken_response(lab: Lab, said_first: bytes, seen: str) -> None:
    after_tls(lab, lambda secure, over: said(secure, over, said_first))
    answer = asked(lab)
    assert answer.reason is NoAnswerReason.BROKEN
    assert seen in answer.message
