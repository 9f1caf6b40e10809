"""Evaluate an instant query through the Prometheus HTTP API.

For example, this response passes:

    {"status": "success", "data": {"resultType": "vector", "result": [{"metric": {}, "value": [1700000000, "1"]}]}}
"""

import json
import re
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from guards.checks.credentials import SecretReader, basic_authorization, bearer_authorization, write_optional_file
from guards.checks.outcome import (
    CHECK_LIMITS,
    CHECK_TIMEOUT_SECONDS,
    MAX_RESPONSE_BYTES,
    CheckOutcome,
    CheckState,
    UnusableCredential,
    summarize_failures,
)
from guards.kube.api.endpoint import Endpoint
from guards.kube.api.exchange import Response, ResponseTooLarge
from guards.kube.api.strict import parse_strict_json
from guards.kube.api.transport import Transport
from guards.kube.errors import Unreachable
from guards.shared.check_specs import PrometheusCheck
from guards.shared.messages.text import printable

_MAX_RESULT_TYPE_CHARS = 20
_MAX_SERIES_CHARS = 100
_INCOMPLETE_MARKER = re.compile("partial|warning|limited|truncated|error", re.IGNORECASE)
"""Names of the fields and headers that mark an incomplete result: `warnings` (Prometheus, Thanos, Mimir), `isPartial`
(VictoriaMetrics), `M3-Results-Limited` and `M3-Returned-Data-Limited` (M3)."""


def evaluate(check: PrometheusCheck, read_secret: SecretReader, folder: Path) -> CheckOutcome:
    """Send the query once, without following redirects. Raise UnusableCredential or KubeError if it cannot be sent."""
    endpoint, secret_strings = _build_endpoint(check, read_secret, folder)
    try:
        response = _send_query(check, endpoint)
    except ResponseTooLarge as error:
        return CheckOutcome(CheckState.FAILING, f"{check.url}: {error}. Next: aggregate the query, such as with min()")

    outcome = evaluate_response(response, check.url)
    message = outcome.message
    for secret in secret_strings:  # a server may quote a credential in its answer
        if secret:
            message = message.replace(secret, "(credential)")
    return replace(outcome, message=message)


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
    # A file usually ends with a newline.
    values = [(read_secret(check.secret, key) or b"").rstrip(b"\r\n") for key in keys]
    if not any(values):
        raise UnusableCredential(f"{origin} is missing, or has none of the keys {', '.join(keys)}")

    token, username, password, ca = values
    if not token and (username or password):
        authorize = basic_authorization(username, password, origin)
    else:
        authorize = bearer_authorization(token.decode(errors="replace"), origin)

    header = authorize() or ""
    _scheme, _, credential = header.partition(" ")  # as in "Bearer TOKEN"
    secret_strings = (credential, password.decode(errors="replace"))
    ca_file = write_optional_file(folder / "ca.crt", ca)
    return Endpoint(check.url, authorize, ca_file=ca_file), secret_strings


def evaluate_response(response: Response, url: str) -> CheckOutcome:
    """Evaluate a Prometheus response. The check passes if the result is the scalar 1, or a non-empty vector of 1s.

    A result that is marked as partial fails. The text of a proxy's error page is never included in the message.
    """
    try:
        body = parse_strict_json(response.body)
        if response.status == 200 and body["status"] == "success":
            if marker := _find_incomplete_marker(body, response.headers):
                return CheckOutcome(CheckState.FAILING, f"the result may be partial: {marker}")
            return _evaluate_result(body["data"])
        if body["status"] == "error":
            return CheckOutcome(CheckState.FAILING, f"query failed: {body['error']}")
    except ValueError, LookupError, TypeError, AttributeError:
        pass  # the body has another shape, which is reported below

    message = f"{url}: HTTP {response.status}, not a Prometheus query result"
    is_denied = response.status in (401, 403)
    if is_denied:
        message += ". Next: check the keys secret and tenant"
    return CheckOutcome(CheckState.UNKNOWN, message, lacks_access=is_denied)


def _find_incomplete_marker(body: dict[str, Any], headers: Mapping[str, str]) -> str | None:
    """Return the first response field or header that marks the result as incomplete, as `name: value`, or None."""
    header_values = [(name, _header_value(text)) for name, text in headers.items()]
    for name, value in (*body.items(), *body["data"].items(), *header_values):
        if value and _INCOMPLETE_MARKER.search(name):
            return f"{name}: {json.dumps(value)}"
    return None


def _header_value(text: str) -> object:
    """Parse a header value as JSON, so that `false` does not mark a result as incomplete.

    M3 sends `{"Limited": false, ...}` with a complete result.
    """
    try:
        value = parse_strict_json(text.encode())
    except ValueError:
        return text
    return value.get("Limited", value) if isinstance(value, dict) else value


def _evaluate_result(data: dict[str, Any]) -> CheckOutcome:
    """Return a passing outcome if the query's result has at least one sample, and every sample is 1."""
    kind = data["resultType"]
    result = data["result"]
    if kind not in ("scalar", "vector"):
        message = f"the result is a {printable(str(kind), _MAX_RESULT_TYPE_CHARS)}, expected a vector or a scalar"
        return CheckOutcome(CheckState.FAILING, message)
    samples = [{"metric": {}, "value": result}] if kind == "scalar" else result
    if not samples:
        return CheckOutcome(CheckState.FAILING, "the result is empty")

    failing = []
    for sample in samples:
        labels = sample["metric"]
        # A sample's value is [timestamp, number as text]. A native histogram has no such field.
        value = sample["value"][1] if "value" in sample else "a histogram"
        if value != "1":
            failing.append(f"{_format_series(labels)} is {value}")
    if failing:
        return summarize_failures(failing, len(samples), "series")
    message = "the value is 1" if len(samples) == 1 else f"all {len(samples)} series are 1"
    return CheckOutcome(CheckState.PASSING, message)


def _format_series(labels: dict[str, str]) -> str:
    """Format a series as Prometheus does, such as `up{job="ceph"}`."""
    pairs = ",".join(f"{name}={json.dumps(value)}" for name, value in labels.items() if name != "__name__")
    series = labels.get("__name__", "")
    if pairs:
        series += "{" + pairs + "}"
    return printable(series, _MAX_SERIES_CHARS) or "the value"
