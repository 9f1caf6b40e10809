"""Find out why a Talos machine's certificate has an unknown CA: the machine is in maintenance mode, or is not in this
cluster.

To see the certificate, a second TLS handshake is made without verification. It sends neither a request nor the client
certificate, and its result is used for nothing else.
"""

import ssl

from guards.core.evidence import NoAnswer, Unanswered
from guards.talos.certificate import from_der
from guards.talos.connection import Connection
from guards.talos.no_answer import asks_for_a_certificate, unanswered

MAINTENANCE = "maintenance-service.talos.dev"
"""Common name in a Talos machine's certificate in maintenance mode (constants.MaintenanceServiceCommonName)."""
TALOS = "talos"
"""The Organization in every Talos cluster's CA certificate (secrets.NewTalosCA)."""


async def looked_at(connection: Connection, first: Unanswered) -> Unanswered:
    """Repeat the TLS handshake without verification to tell a machine in maintenance mode from a server outside this
    cluster.

    `first` is the original unknown-CA failure. It is returned unchanged if the handshake is inconclusive.
    """
    async with Connection(connection.address, connection.port, _unverified(), connection.limits) as poll:
        try:
            await poll.open()
            wants: bool | None = False
        except Exception as error:
            wants = asks_for_a_certificate(error) or None
        found = _judge(poll.certificate, wants)
    return unanswered(connection, *found) if found else first


def _unverified() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.set_alpn_protocols(["h2"])
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context


def _judge(certificate: bytes | None, wants: bool | None) -> tuple[NoAnswer, str] | None:
    """Determine from a server's certificate whether it is a Talos machine in maintenance mode or a server outside this
    cluster.

    Return that category with an explanation, or None if it is unclear. `wants` is whether the server requested a client
    certificate, or None if that is unknown.
    """
    if certificate is None:
        return None
    try:
        read = from_der(certificate)
    except ValueError:
        return None
    of_talos = ("O", TALOS) in read.issuer
    if ("CN", MAINTENANCE) in read.subject or (of_talos and wants is False):
        return NoAnswer.UNKNOWN_AUTHORITY, "maintenance mode: it has a certificate of its own and asks for none"
    if of_talos and wants:
        return NoAnswer.FOREIGN, "a machine of another cluster, or our talosconfig is another cluster's"
    if of_talos:
        return None
    issuer = ",".join(f"{kind}={value}" for kind, value in read.issuer)
    return NoAnswer.FOREIGN, f"another TLS server, its certificate was issued by {issuer!r}"
