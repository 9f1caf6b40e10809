"""Classify socket, TLS, HTTP/2 and gRPC errors from a Talos machine as `FailedQuery` results.

The category decides what remediation may do. UNREACHABLE suggests a dead machine, and can lead to its deletion. A
rejected certificate or an error in this pod is no sign of that, so each has a different category.

A certificate with an unknown CA means that the machine is in maintenance mode, or is not in this cluster. To see the
certificate, `inspect_certificate` makes a second TLS handshake without verification. That sends neither a request nor
the client certificate, and its result is used for nothing else.
"""

import errno
import os
import ssl

from grpclib.const import Status
from grpclib.exceptions import GRPCError, StreamTerminatedError

from guards.core.evidence import FailedQuery, NoAnswerReason
from guards.shared.messages.text import printable
from guards.talos.certificate import parse_der
from guards.talos.connection import HANDSHAKE, Connection, NotHttp2, RequestNotSent
from guards.talos.questions import InvalidResponse

_DENIED_STATUSES = frozenset({Status.PERMISSION_DENIED, Status.UNAUTHENTICATED})
_REJECTED_STATUSES = _DENIED_STATUSES | {Status.UNIMPLEMENTED, Status.FAILED_PRECONDITION}
_UNAVAILABLE_STATUSES = frozenset({Status.UNAVAILABLE, Status.DEADLINE_EXCEEDED, Status.CANCELLED})
_HOST_DOWN_ERRNOS = frozenset({errno.EHOSTUNREACH, errno.EHOSTDOWN, errno.ETIMEDOUT, errno.ECONNABORTED, errno.EPIPE})
"""Error numbers, besides those of ConnectionError, that mean the machine or the route to it is down."""
_WRONG_NAME_CODES = frozenset({62, 64})  # OpenSSL's X509_V_ERR_HOSTNAME_MISMATCH and _IP_ADDRESS_MISMATCH
_WRONG_TIME_CODES = frozenset({9, 10})  # its X509_V_ERR_CERT_NOT_YET_VALID and X509_V_ERR_CERT_HAS_EXPIRED
_CLIENT_CERTIFICATE_ALERTS = {
    "CERTIFICATE_EXPIRED": "by the machine's clock it is not valid now",
    "UNKNOWN_CA": "it was not issued by this cluster's Talos authority",
    "BAD_CERTIFICATE": "the machine does not accept it",
    "CERTIFICATE_REQUIRED": "none arrived",
    "CERTIFICATE_REVOKED": "it has been revoked",
    "CERTIFICATE_UNKNOWN": "no reason given",
    "UNSUPPORTED_CERTIFICATE": "it is not made for clients",
    "ACCESS_DENIED": "access denied",
    "DECRYPT_ERROR": "its signature is wrong",
}
"""Why the machine rejected the client certificate, by the ending of OpenSSL's name for the alert (RFC 8446, 6.2)."""
_INCOMPATIBLE_SERVER_ALERTS = ("PROTOCOL_VERSION", "HANDSHAKE_FAILURE", "NO_APPLICATION_PROTOCOL")
"""TLS alerts from a server with an older TLS version or without HTTP/2, which cannot be a Talos machine."""

_MAX_DETAIL_CHARS = 300
_EXPECTED = {
    NoAnswerReason.UNREACHABLE: "an answer of the Talos API",
    NoAnswerReason.UNKNOWN_AUTHORITY: "a certificate of this cluster's Talos authority",
    NoAnswerReason.FOREIGN: "a machine of this cluster",
    NoAnswerReason.DENIED: "to be accepted with our talosconfig",
    NoAnswerReason.BROKEN: "a valid Talos API response",
    NoAnswerReason.NOT_ASKED: "a machine that can be queried",
}

_MAINTENANCE_COMMON_NAME = "maintenance-service.talos.dev"
"""Common name in a Talos machine's certificate in maintenance mode (constants.MaintenanceServiceCommonName)."""
_TALOS_ORGANIZATION = "talos"
"""The Organization in every Talos cluster's CA certificate (secrets.NewTalosCA)."""


def classify_failure(error: Exception, connection: Connection) -> FailedQuery:
    """Convert the exception from a failed Talos API call into a `FailedQuery` result with a failure category.

    Unexpected errors count as BROKEN, because UNREACHABLE can lead to a reboot or deletion of the machine.
    """
    cause: BaseException = error
    if connection.disconnect_error is not None and isinstance(error, StreamTerminatedError | RequestNotSent):
        cause = connection.disconnect_error  # grpclib reports only that the connection is gone
    category, detail = _classify(cause, connection.operation)
    return _build_failed_query(connection, category, detail)


def _build_failed_query(connection: Connection, category: NoAnswerReason, detail: str) -> FailedQuery:
    """Return a failure with the message `ADDRESS: OPERATION: WHAT HAPPENED, expected WHAT SHOULD HAVE HAPPENED`."""
    detail = printable(detail, _MAX_DETAIL_CHARS)
    text = f"{connection.address}: {connection.operation}: {detail}, expected {_EXPECTED[category]}"
    return FailedQuery(category, text)


def is_explicit_rejection(error: Exception) -> bool:
    """Return whether the machine explicitly rejected the request. A lost request does not count."""
    return isinstance(error, GRPCError) and error.status in _REJECTED_STATUSES


def requires_client_certificate(error: Exception) -> bool:
    """Return whether the server closed the connection because it got no client certificate."""
    if not isinstance(error, ssl.SSLError):
        return False
    reason = _openssl_reason(error)
    return "ALERT" in reason and "CERTIFICATE" in reason


def _classify(error: BaseException, operation: str) -> tuple[NoAnswerReason, str]:
    """Return an error's category and description. `operation` is the connection phase or API call that failed."""
    match error:
        case ssl.SSLCertVerificationError():
            return _classify_certificate(error)
        case ssl.SSLEOFError() | ssl.SSLZeroReturnError():
            return NoAnswerReason.UNREACHABLE, "the connection ended"
        case ssl.SSLError() if operation == HANDSHAKE:
            return _classify_handshake(_openssl_reason(error))
        case ssl.SSLError():
            return _classify_alert(_openssl_reason(error))
        case GRPCError():
            return _classify_status(error.status), f"{error.message} ({error.status.name})"
        case OSError() | TimeoutError():
            return _classify_os_error(error)
        case StreamTerminatedError():
            return NoAnswerReason.UNREACHABLE, str(error)
        case InvalidResponse() | NotHttp2():
            return NoAnswerReason.BROKEN, str(error)
        case _:
            return NoAnswerReason.BROKEN, f"{type(error).__name__}: {error}"


def _classify_os_error(error: OSError) -> tuple[NoAnswerReason, str]:
    detail = str(error) or type(error).__name__
    if error.errno:
        detail = os.strerror(error.errno)  # asyncio has replaced the system's message with its own
    if isinstance(error, TimeoutError | ConnectionError) or error.errno in _HOST_DOWN_ERRNOS:
        return NoAnswerReason.UNREACHABLE, detail
    # After a local error, such as no route for the address family or no free file descriptor, nothing was sent.
    return NoAnswerReason.NOT_ASKED, detail


def _classify_certificate(error: ssl.SSLCertVerificationError) -> tuple[NoAnswerReason, str]:
    detail = f"its certificate: {error.verify_message}"
    if error.verify_code in _WRONG_NAME_CODES | _WRONG_TIME_CODES:
        return NoAnswerReason.BROKEN, detail
    return NoAnswerReason.UNKNOWN_AUTHORITY, f"{detail}: maintenance mode or another cluster's machine"


def _classify_handshake(reason: str) -> tuple[NoAnswerReason, str]:
    """Classify a TLS error during the handshake, before the server is verified as a machine of this cluster."""
    if "ALERT" not in reason:
        return NoAnswerReason.FOREIGN, f"a server that does not speak TLS ({reason})"
    if reason.endswith(_INCOMPATIBLE_SERVER_ALERTS):
        return NoAnswerReason.FOREIGN, f"a TLS server, but not a Talos machine's ({reason})"
    return NoAnswerReason.BROKEN, f"it ends the handshake ({reason})"


def _classify_alert(reason: str) -> tuple[NoAnswerReason, str]:
    """Classify a TLS error after the handshake, when the server is known to be a machine of this cluster."""
    for name, meaning in _CLIENT_CERTIFICATE_ALERTS.items():
        if "ALERT" in reason and reason.endswith(name):
            return NoAnswerReason.DENIED, f"our client certificate is refused: {meaning} ({reason})"
    return NoAnswerReason.BROKEN, f"no TLS as expected ({reason})"


def _openssl_reason(error: ssl.SSLError) -> str:
    return error.reason or str(error)


def _classify_status(status: Status) -> NoAnswerReason:
    if status in _DENIED_STATUSES:
        return NoAnswerReason.DENIED
    if status in _UNAVAILABLE_STATUSES:
        return NoAnswerReason.UNREACHABLE
    return NoAnswerReason.BROKEN


async def inspect_certificate(connection: Connection, failure: FailedQuery) -> FailedQuery:
    """Repeat the TLS handshake without verification. Return a more exact failure, or the original unknown-CA one."""
    async with Connection(connection.address, connection.port, _unverified_context(), connection.limits) as probe:
        wants_client_cert = await _open_without_client_certificate(probe)
        diagnosis = _classify_unknown_authority(probe.server_certificate, wants_client_cert)

    if diagnosis is None:
        return failure
    category, detail = diagnosis
    return _build_failed_query(connection, category, detail)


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


def _classify_unknown_authority(
    certificate: bytes | None, wants_client_cert: bool | None
) -> tuple[NoAnswerReason, str] | None:
    """Return whether the server is in maintenance mode or outside this cluster, and why. None if that is unclear.

    `wants_client_cert` is whether the server requested a client certificate, or None if that is unknown.
    """
    if certificate is None:
        return None
    try:
        parsed = parse_der(certificate)
    except ValueError:
        return None

    issued_by_talos = ("O", _TALOS_ORGANIZATION) in parsed.issuer
    has_maintenance_name = ("CN", _MAINTENANCE_COMMON_NAME) in parsed.subject
    is_open_talos_api = issued_by_talos and wants_client_cert is False
    if has_maintenance_name or is_open_talos_api:
        return NoAnswerReason.UNKNOWN_AUTHORITY, "maintenance mode: it has a certificate of its own and asks for none"
    if issued_by_talos and wants_client_cert:
        return NoAnswerReason.FOREIGN, "a machine of another cluster, or our talosconfig is another cluster's"
    if issued_by_talos:
        return None

    issuer = ",".join(f"{kind}={value}" for kind, value in parsed.issuer)
    return NoAnswerReason.FOREIGN, f"another TLS server, its certificate was issued by {issuer!r}"
