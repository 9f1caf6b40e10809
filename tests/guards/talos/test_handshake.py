"""In-memory TLS handshakes: what the client presents to a machine, and how unknown servers are classified by
certificate.
"""

import ssl
from datetime import timedelta
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from guards.core.evidence import NoAnswerReason
from guards.talos.no_answer import _classify_unknown_authority, _unverified_context
from guards.talos.talosconfig import validate_talosconfig
from tests.support.talos.apid import context
from tests.support.talos.certificates import NAME, ROLE, certificate, name
from tests.support.talos.pki import NOW, Authority, talosconfig

HOME = "127.0.0.1"


def shaken(ours: ssl.SSLContext, its: ssl.SSLContext, address: str = HOME) -> tuple[ssl.SSLObject, ssl.SSLObject]:
    """Perform an in-memory TLS handshake and return the client and server ends."""
    to_it, to_us = ssl.MemoryBIO(), ssl.MemoryBIO()
    ends = ours.wrap_bio(to_us, to_it, server_hostname=address), its.wrap_bio(to_it, to_us, server_side=True)
    left = [*ends, *ends]
    while left:
        try:
            left[0].do_handshake()
            left.pop(0)
        except ssl.SSLWantReadError:
            left.append(left.pop(0))
    return ends


def test_tls_handshake_negotiates_http2_and_sends_a_client_certificate_with_the_talos_role(
    authority: Authority,
) -> None:
    ours = validate_talosconfig(
        Path("default.homelab"), talosconfig(authority, "os:operator").encode(), NOW
    ).ssl_context
    us, it = shaken(ours, context(authority.machine(HOME), authority))
    assert (us.selected_alpn_protocol(), us.version()) == ("h2", "TLSv1.3")
    shown = it.getpeercert()
    assert shown
    assert shown["subject"] == ((("organizationName", "os:operator"),),)


@pytest.mark.parametrize("other", ["address", "authority"])
def test_handshake_fails_for_certificate_of_other_address_or_authority(other: str, authority: Authority) -> None:
    ours = validate_talosconfig(
        Path("default.homelab"), talosconfig(authority, "os:operator").encode(), NOW
    ).ssl_context
    issuer, address = (authority, "127.0.0.2") if other == "address" else (Authority(), HOME)
    with pytest.raises(ssl.SSLCertVerificationError):
        shaken(ours, context(issuer.machine(address), authority))


def test_client_sends_no_certificate_when_it_inspects_an_unverified_server() -> None:
    us, it = shaken(_unverified_context(), context(Authority().machine("127.0.0.2"), None))
    assert (us.selected_alpn_protocol(), us.version()) == ("h2", "TLSv1.3")
    assert us.getpeercert(binary_form=True)
    assert it.getpeercert(binary_form=True) is None


def test_error_for_a_server_outside_the_cluster_names_the_full_issuer_of_its_certificate() -> None:
    issuer = name(x509.NameAttribute(ROLE, "Example Inc."), x509.NameAttribute(NAME, "web"))
    found = _classify_unknown_authority(certificate(name(), issuer).public_bytes(Encoding.DER), wants_client_cert=True)
    assert found == (NoAnswerReason.FOREIGN, SERVER.replace("Inc.", "Inc.,CN=web"))


MAINTENANCE = "maintenance mode: it has a certificate of its own and asks for none"
OTHER = "a machine of another cluster, or our talosconfig is another cluster's"
SERVER = "another TLS server, its certificate was issued by 'O=Example Inc.'"


@pytest.mark.parametrize(
    ("issuer", "name", "wants", "found"),
    [
        ("", "maintenance-service.talos.dev", None, (NoAnswerReason.UNKNOWN_AUTHORITY, MAINTENANCE)),
        ("talos", "", False, (NoAnswerReason.UNKNOWN_AUTHORITY, MAINTENANCE)),
        ("talos", "", True, (NoAnswerReason.FOREIGN, OTHER)),
        ("talos", "", None, None),
        ("Example Inc.", "", False, (NoAnswerReason.FOREIGN, SERVER)),
        ("Example Inc.", "", True, (NoAnswerReason.FOREIGN, SERVER)),
        ("Example Inc.", "", None, (NoAnswerReason.FOREIGN, SERVER)),
    ],
)
def test_tls_handshake_tells_a_machine_in_maintenance_mode_from_a_server_outside_the_cluster(
    issuer: str, name: str, wants: bool | None, found: tuple[NoAnswerReason, str] | None
) -> None:
    pem = Authority(name=issuer).machine(HOME, end=NOW + timedelta(days=1), name=name).crt
    assert _classify_unknown_authority(ssl.PEM_cert_to_DER_cert(pem.decode()), wants) == found
