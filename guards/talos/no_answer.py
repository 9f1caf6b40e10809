"""Classify socket, TLS, HTTP/2 and gRPC errors from a Talos machine as `FailedQuery` results.

The category decides what remediation may do. UNREACHABLE suggests a dead machine, and can lead to its deletion. A
rejected certificate or an error in this pod is no sign of that, so each has a different category.
"""

import errno
import os
import ssl

from grpclib.const import Status
from grpclib.exceptions import GRPCError, StreamTerminatedError

from guards.core.evidence import FailedQuery, NoAnswerReason
from guards.shared.text import printable
from guards.talos.connection import HANDSHAKE, Connection, NotHttp2, RequestNotSent
from guards.talos.methods import InvalidResponse

_DENIED_STATUSES = frozenset({Status.PERMISSION_DENIED, Status.UNAUTHENTICATED})
_REJECTED_STATUSES = _DENIED_STATUSES | {Status.UNIMPLEMENTED, Status.FAILED_PRECONDITION}
_UNAVAILABLE_STATUSES = frozenset({Status.UNAVAILABLE, Status.DEADLINE_EXCEEDED, Status.CANCELLED})
_HOST_DOWN_ERRNOS = frozenset({errno.EHOSTUNREACH, errno.EHOSTDOWN, errno.ETIMEDOUT, errno.ECONNABORTED, errno.EPIPE})
"""Error numbers, besides those of ConnectionError, that mean the machine or the route to it is down."""
_WRONG_NAME_CODES = frozenset({62, 64})
"""OpenSSL's X509_V_ERR_HOSTNAME_MISMATCH and _IP_ADDRESS_MISMATCH."""
_WRONG_TIME_CODES = frozenset({9, 10})
"""OpenSSL's X509_V_ERR_CERT_NOT_YET_VALID and X509_V_ERR_CERT_HAS_EXPIRED."""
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
"""Maps each TLS alert to the reason why the machine rejected the client certificate (RFC 8446, 6.2).

The keys are the endings of OpenSSL's names for the alerts.
"""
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


def classify_failure(error: Exception, connection: Connection) -> FailedQuery:
    """Convert the exception from a failed Talos API call into a `FailedQuery` result with a failure category.

    Unexpected errors count as BROKEN, because UNREACHABLE can lead to a reboot or deletion of the machine.
    """
    category, detail = _classify(_underlying_error(error, connection.disconnect_error), connection.operation)
    return build_failed_query(connection, category, detail)


def build_failed_query(connection: Connection, category: NoAnswerReason, detail: str) -> FailedQuery:
    """Build the result for a failed Talos API call.

    Its message has the form `ADDRESS: OPERATION: WHAT HAPPENED, expected WHAT SHOULD HAVE HAPPENED`.
    """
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


def _underlying_error(error: Exception, connection_error: BaseException | None) -> BaseException:
    """Return the error that ended the connection, if known. grpclib reports only that the connection is gone."""
    if connection_error is not None and isinstance(error, StreamTerminatedError | RequestNotSent):
        return connection_error
    return error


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
            detail = _describe_os_error(error)
            category = NoAnswerReason.UNREACHABLE if _is_network_error(error) else NoAnswerReason.NOT_ASKED
            return category, detail
        case StreamTerminatedError():
            return NoAnswerReason.UNREACHABLE, str(error)
        case InvalidResponse() | NotHttp2():
            return NoAnswerReason.BROKEN, str(error)
        case _:
            return NoAnswerReason.BROKEN, f"{type(error).__name__}: {error}"


def _describe_os_error(error: OSError) -> str:
    if error.errno:
        return os.strerror(error.errno)  # asyncio has replaced the system's message with its own
    return str(error) or type(error).__name__


def _is_network_error(error: OSError) -> bool:
    """Return whether the error was caused by the network or the remote machine, and not locally.

    A local error, such as no route for the address family or no free file descriptor, means that the request was never
    sent.
    """
    return isinstance(error, TimeoutError | ConnectionError) or error.errno in _HOST_DOWN_ERRNOS


def _classify_certificate(error: ssl.SSLCertVerificationError) -> tuple[NoAnswerReason, str]:
    """Classify a server certificate that failed verification."""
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
    """Classify a TLS error that occurs after the handshake.

    The server is by then known to be a machine of this cluster.
    """
    for name, meaning in _CLIENT_CERTIFICATE_ALERTS.items():
        if "ALERT" in reason and reason.endswith(name):
            return NoAnswerReason.DENIED, f"our client certificate is refused: {meaning} ({reason})"
    return NoAnswerReason.BROKEN, f"no TLS as expected ({reason})"


def _openssl_reason(error: ssl.SSLError) -> str:
    return error.reason or str(error)


def _classify_status(status: Status) -> NoAnswerReason:
    if status in _DENIED_STATUSES:
        return NoAnswerReason.DENIED
    return NoAnswerReason.UNREACHABLE if status in _UNAVAILABLE_STATUSES else NoAnswerReason.BROKEN
