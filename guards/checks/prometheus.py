"""Evaluate an instant query through the Prometheus HTTP API."""

from dataclasses import replace
from pathlib import Path
from urllib.parse import urlencode

from guards.checks.credentials import SecretReader, basic_authorization, bearer_authorization, write_optional_file
from guards.checks.outcome import (
    CHECK_LIMITS,
    CHECK_TIMEOUT_SECONDS,
    MAX_RESPONSE_BYTES,
    CheckOutcome,
    CheckState,
    UnusableCredential,
)
from guards.checks.prometheus_response import evaluate_response
from guards.kube.api.endpoint import Endpoint
from guards.kube.api.transport import Response, ResponseTooLarge, Transport
from guards.kube.errors import Unreachable
from guards.shared.check_specs import PrometheusCheck


def evaluate(check: PrometheusCheck, read_secret: SecretReader, folder: Path) -> CheckOutcome:
    """Send the query once, without following redirects. Raise UnusableCredential or KubeError if it cannot be sent."""
    endpoint, secret_strings = _build_endpoint(check, read_secret, folder)
    try:
        response = _send_query(check, endpoint)
    except ResponseTooLarge as error:
        return CheckOutcome(CheckState.FAILING, f"{check.url}: {error}. Next: aggregate the query, such as with min()")

    outcome = evaluate_response(response, check.url)
    return replace(outcome, message=_redact(outcome.message, secret_strings))


def _send_query(check: PrometheusCheck, endpoint: Endpoint) -> Response:
    headers = {"Accept": "application/json", "User-Agent": "capi-rollout"}
    if authorization := endpoint.get_auth_header():
        headers["Authorization"] = authorization
    if check.tenant:
        headers["X-Scope-OrgID"] = check.tenant

    query = urlencode({"query": check.query, "timeout": f"{CHECK_TIMEOUT_SECONDS:.0f}s"})
    url = f"{check.url.rstrip('/')}/api/v1/query?{query}"
    transport = Transport(endpoint, replace(CHECK_LIMITS, max_body_bytes=MAX_RESPONSE_BYTES))
    try:
        return transport.send("GET", url, headers, seconds=CHECK_TIMEOUT_SECONDS)
    except ResponseTooLarge:
        raise  # the server did answer, so the caller fails the check
    except Unreachable as error:
        raise Unreachable(f"{check.url}: {error}") from error
    finally:
        transport.close()


def _redact(message: str, secret_strings: tuple[str, ...]) -> str:
    for secret in secret_strings:
        if secret:
            message = message.replace(secret, "(credential)")
    return message


def _build_endpoint(
    check: PrometheusCheck, read_secret: SecretReader, folder: Path
) -> tuple[Endpoint, tuple[str, ...]]:
    """Return the check's endpoint and the secret strings to redact from messages.

    A token takes precedence over a username and password.
    """
    if not check.secret:
        return Endpoint(check.url), ()

    origin = f"Secret {check.secret}"
    keys = ("token", "username", "password", "ca.crt")
    values = [read_secret(check.secret, key) or b"" for key in keys]
    token, username, password, ca = (value.rstrip(b"\r\n") for value in values)  # a file usually ends with a newline
    if not (token or username or password or ca):
        raise UnusableCredential(f"{origin} is missing, or has none of the keys {', '.join(keys)}")

    if not token and (username or password):
        authorize = basic_authorization(username, password, origin)
    else:
        authorize = bearer_authorization(token.decode(errors="replace"), origin)

    header = authorize() or ""
    _scheme, _, credential = header.partition(" ")  # as in "Bearer TOKEN"
    secret_strings = (credential, password.decode(errors="replace"))
    ca_file = write_optional_file(folder / "ca.crt", ca)
    return Endpoint(check.url, authorize, ca_file=ca_file), secret_strings
