"""The classification and exact message for each socket, TLS, HTTP/2 and gRPC error."""

import errno
import ssl
from types import SimpleNamespace
from typing import Any

import pytest
from grpclib.const import Status
from grpclib.exceptions import GRPCError, StreamTerminatedError

from guards.core.evidence import NoAnswerReason
from guards.talos.connection import GREETING, HANDSHAKE, NotHttp2, RequestNotSent
from guards.talos.no_answer import (
    _classify_unknown_authority,
    classify_failure,
    is_explicit_rejection,
    requires_client_certificate,
)
from guards.talos.questions import InvalidResponse

EXPECTED = {
    NoAnswerReason.UNREACHABLE: "an answer of the Talos API",
    NoAnswerReason.UNKNOWN_AUTHORITY: "a certificate of this cluster's Talos authority",
    NoAnswerReason.FOREIGN: "a machine of this cluster",
    NoAnswerReason.DENIED: "to be accepted with our talosconfig",
    NoAnswerReason.BROKEN: "a valid Talos API response",
    NoAnswerReason.NOT_ASKED: "a machine that can be queried",
}


def connection(doing: str = "Version", lost: BaseException | None = None) -> Any:
    return SimpleNamespace(address="10.0.0.1", operation=doing, disconnect_error=lost)


def tls(reason: str | None) -> ssl.SSLError:
    """Return an SSLError as OpenSSL raises it. `reason` is None for errors that have no name."""
    error = ssl.SSLError(1, "the text")
    error.reason = reason  # type: ignore[assignment]
    return error


def unverified(code: int, text: str) -> ssl.SSLCertVerificationError:
    error = ssl.SSLCertVerificationError(1, text)
    error.verify_code, error.verify_message = code, text
    return error


UNKNOWN = "maintenance mode or another cluster's machine"
REFUSED = "our client certificate is refused"


@pytest.mark.parametrize(
    ("error", "doing", "why", "seen"),
    [
        (unverified(62, "mismatch"), HANDSHAKE, NoAnswerReason.BROKEN, "its certificate: mismatch"),
        (unverified(64, "mismatch"), HANDSHAKE, NoAnswerReason.BROKEN, "its certificate: mismatch"),
        (unverified(9, "not yet"), HANDSHAKE, NoAnswerReason.BROKEN, "its certificate: not yet"),
        (unverified(10, "expired"), HANDSHAKE, NoAnswerReason.BROKEN, "its certificate: expired"),
        (unverified(20, "no issuer"), HANDSHAKE, NoAnswerReason.UNKNOWN_AUTHORITY,
         f"its certificate: no issuer: {UNKNOWN}"),
        (ssl.SSLEOFError(8, "EOF"), GREETING, NoAnswerReason.UNREACHABLE, "the connection ended"),
        (ssl.SSLZeroReturnError(6, "closed"), GREETING, NoAnswerReason.UNREACHABLE, "the connection ended"),
        (tls("TLSV1_ALERT_INTERNAL_ERROR"), HANDSHAKE, NoAnswerReason.BROKEN,
         "it ends the handshake (TLSV1_ALERT_INTERNAL_ERROR)"),
        (tls("SSLV3_ALERT_HANDSHAKE_FAILURE"), HANDSHAKE, NoAnswerReason.FOREIGN,
         "a TLS server, but not a Talos machine's (SSLV3_ALERT_HANDSHAKE_FAILURE)"),
        (tls("TLSV1_ALERT_NO_APPLICATION_PROTOCOL"), HANDSHAKE, NoAnswerReason.FOREIGN,
         "a TLS server, but not a Talos machine's (TLSV1_ALERT_NO_APPLICATION_PROTOCOL)"),
        (tls("WRONG_VERSION_NUMBER"), HANDSHAKE, NoAnswerReason.FOREIGN,
         "a server that does not speak TLS (WRONG_VERSION_NUMBER)"),
        (tls("SSLV3_ALERT_BAD_CERTIFICATE"), GREETING, NoAnswerReason.DENIED,
         f"{REFUSED}: the machine does not accept it (SSLV3_ALERT_BAD_CERTIFICATE)"),
        (tls("TLSV1_ALERT_ACCESS_DENIED"), GREETING, NoAnswerReason.DENIED,
         f"{REFUSED}: access denied (TLSV1_ALERT_ACCESS_DENIED)"),
        (tls("TLSV1_ALERT_INTERNAL_ERROR"), GREETING, NoAnswerReason.BROKEN,
         "no TLS as expected (TLSV1_ALERT_INTERNAL_ERROR)"),
        (tls("NO_BAD_CERTIFICATE"), GREETING, NoAnswerReason.BROKEN, "no TLS as expected (NO_BAD_CERTIFICATE)"),
        (tls(None), GREETING, NoAnswerReason.BROKEN, "no TLS as expected (the text)"),
        (GRPCError(Status.CANCELLED, "late"), "Version", NoAnswerReason.UNREACHABLE, "late (CANCELLED)"),
        (GRPCError(Status.FAILED_PRECONDITION, "no"), "Version", NoAnswerReason.BROKEN, "no (FAILED_PRECONDITION)"),
        (OSError(errno.EHOSTUNREACH, "asyncio's"), "connect", NoAnswerReason.UNREACHABLE, "No route to host"),
        (OSError(errno.ENETUNREACH, "asyncio's"), "connect", NoAnswerReason.NOT_ASKED, "Network is unreachable"),
        (OSError(errno.EMFILE, "asyncio's"), "connect", NoAnswerReason.NOT_ASKED, "Too many open files"),
        (ConnectionResetError("gone"), "Version", NoAnswerReason.UNREACHABLE, "gone"),
        (TimeoutError(), "Version", NoAnswerReason.UNREACHABLE, "TimeoutError"),
        (StreamTerminatedError("Connection lost"), "Version", NoAnswerReason.UNREACHABLE, "Connection lost"),
        (InvalidResponse("no version"), "Version", NoAnswerReason.BROKEN, "no version"),
        (NotHttp2("no server"), GREETING, NoAnswerReason.BROKEN, "no server"),
        (KeyError("odd"), "Version", NoAnswerReason.BROKEN, "KeyError: 'odd'"),
    ],
    ids=lambda value: type(value).__name__ if isinstance(value, Exception) else None,
)  # fmt: skip
def test_each_talos_connection_error_gets_a_failure_category_and_an_explanatory_message(
    error: Exception, doing: str, why: NoAnswerReason, seen: str
) -> None:
    found = classify_failure(error, connection(doing))
    assert (found.reason, found.message) == (why, f"10.0.0.1: {doing}: {seen}, expected {EXPECTED[why]}")


def test_lost_connection_is_classified_by_the_tls_error_that_caused_it() -> None:
    lost = tls("TLSV1_ALERT_UNKNOWN_CA")
    for gone in (StreamTerminatedError("Connection lost"), RequestNotSent("the connection was lost")):
        assert classify_failure(gone, connection(lost=lost)).reason is NoAnswerReason.DENIED
        assert classify_failure(gone, connection()).reason is NoAnswerReason.UNREACHABLE
    assert classify_failure(InvalidResponse("no version"), connection(lost=lost)).reason is NoAnswerReason.BROKEN


def test_error_text_from_machine_is_truncated_to_300_characters() -> None:
    text = classify_failure(InvalidResponse("x" * 400), connection()).message
    assert text == f"10.0.0.1: Version: {'x' * 299}…, expected a valid Talos API response"


@pytest.mark.parametrize("status", Status)
def test_reboot_counts_as_refused_only_for_grpc_statuses_that_mean_it_was_definitely_rejected(status: Status) -> None:
    no = {Status.PERMISSION_DENIED, Status.UNAUTHENTICATED, Status.UNIMPLEMENTED, Status.FAILED_PRECONDITION}
    assert is_explicit_rejection(GRPCError(status)) is (status in no)


@pytest.mark.parametrize(
    ("error", "asks"),
    [
        (tls("TLSV13_ALERT_CERTIFICATE_REQUIRED"), True),
        (tls("TLSV1_ALERT_INTERNAL_ERROR"), False),
        (tls("CERTIFICATE_VERIFY_FAILED"), False),
        (ConnectionResetError("ALERT CERTIFICATE"), False),
    ],
)
def test_client_certificate_request_is_recognized_only_by_the_tls_alert_certificate_required(
    error: Exception, asks: bool
) -> None:
    assert requires_client_certificate(error) is asks


@pytest.mark.parametrize("certificate", [None, b"", b"no certificate"])
def test_reason_for_a_tls_failure_stays_unknown_if_the_servers_certificate_cannot_be_parsed(
    certificate: bytes | None,
) -> None:
    assert _classify_unknown_authority(certificate, wants_client_cert=False) is None
