"""Find out why a certificate has an unknown CA: the machine is in maintenance mode, or is not in this cluster.

To see the certificate, a second TLS handshake is made without verification. It sends neither a request nor the client
certificate, and its result is used for nothing else.
"""

import ssl

from guards.core.evidence import FailedQuery, NoAnswerReason
from guards.talos.certificate import parse_der
from guards.talos.connection import Connection
from guards.talos.no_answer import build_failed_query, requires_client_certificate

MAINTENANCE_COMMON_NAME = "maintenance-service.talos.dev"
"""Common name in a Talos machine's certificate in maintenance mode (constants.MaintenanceServiceCommonName)."""
TALOS_ORGANIZATION = "talos"
"""The Organization in every Talos cluster's CA certificate (secrets.NewTalosCA)."""


async def inspect_certificate(connection: Connection, failure: FailedQuery) -> FailedQuery:
    """Repeat the TLS handshake without verification, and return a more exact failure.

    `failure` is the original unknown-CA failure. It is returned unchanged if the handshake is inconclusive.
    """
    async with Connection(connection.address, connection.port, _unverified_context(), connection.limits) as probe:
        wants_client_cert = await _open_without_client_certificate(probe)
        diagnosis = _classify(probe.server_certificate, wants_client_cert)

    if diagnosis is None:
        return failure
    category, detail = diagnosis
    return build_failed_query(connection, category, detail)


async def _open_without_client_certificate(probe: Connection) -> bool | None:
    """Return whether the server demands a client certificate. None if the connection fails for another reason."""
    try:
        await probe.open()
    except Exception as error:
        if requires_client_certificate(error):
            return True
        return None
    return False


def _unverified_context() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.set_alpn_protocols(["h2"])
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


def _classify(certificate: bytes | None, wants_client_cert: bool | None) -> tuple[NoAnswerReason, str] | None:
    """Return whether the server is in maintenance mode or outside this cluster, and why. None if that is unclear.

    `wants_client_cert` is whether the server requested a client certificate, or None if that is unknown.
    """
    if certificate is None:
        return None
    try:
        parsed = parse_der(certificate)
    except ValueError:
        return None

    issued_by_talos = ("O", TALOS_ORGANIZATION) in parsed.issuer
    has_maintenance_name = ("CN", MAINTENANCE_COMMON_NAME) in parsed.subject
    is_open_talos_api = issued_by_talos and wants_client_cert is False
    if has_maintenance_name or is_open_talos_api:
        return NoAnswerReason.UNKNOWN_AUTHORITY, "maintenance mode: it has a certificate of its own and asks for none"
    if issued_by_talos and wants_client_cert:
        return NoAnswerReason.FOREIGN, "a machine of another cluster, or our talosconfig is another cluster's"
    if issued_by_talos:
        return None

    issuer = ",".join(f"{kind}={value}" for kind, value in parsed.issuer)
    return NoAnswerReason.FOREIGN, f"another TLS server, its certificate was issued by {issuer!r}"
