"""Send the HTTP requests of an image lookup before a deadline, which is a `time.monotonic` value."""

import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import replace
from http import HTTPStatus

from guards.checks.outcome import CHECK_LIMITS, MAX_RESPONSE_BYTES
from guards.core.outcomes import Status
from guards.core.preconditions.images import ImageProblem, check_source_url, parse_url_host
from guards.kube.api.endpoint import Endpoint
from guards.kube.api.transport import CERTIFICATE_FAILURE, TIMEOUT_FAILURE, Response, Transport, describe_failure_kind
from guards.kube.errors import KubeError

USER_AGENT = {"User-Agent": "capi-rollout"}
_CAUSE_BY_ERROR_KIND = {
    CERTIFICATE_FAILURE: "its TLS certificate is not trusted",
    "gaierror": "its name does not resolve",
    TIMEOUT_FAILURE: "no response in time",
}


class LookupAborted(Exception):
    """Raised when an image lookup ends before the server has confirmed or denied that the image exists."""

    def __init__(self, cause: str, status: Status = Status.UNKNOWN) -> None:
        self.problem = ImageProblem(status, cause)


def fetch_headers(url: str, headers: dict[str, str], deadline: float) -> Response:
    """Return the status and headers of a URL. If the server does not support HEAD, send a GET and ignore its body."""
    with connect(url, deadline) as (transport, seconds):
        response = transport.send("HEAD", url, headers, seconds=seconds)
    if response.status not in (HTTPStatus.METHOD_NOT_ALLOWED, HTTPStatus.NOT_IMPLEMENTED):
        return response
    with (
        connect(url, deadline) as (transport, seconds),
        transport.stream(url, headers, seconds=seconds) as (response, _),
    ):
        return response


def is_anonymous_url(url: str) -> bool:
    return not isinstance(check_source_url(url), ImageProblem)


@contextmanager
def connect(url: str, deadline: float) -> Iterator[tuple[Transport, float]]:
    """Yield an HTTP connection for the URL and the seconds left for it.

    Errors are reduced to their kind, because their text can quote the URL.
    """
    seconds = deadline - time.monotonic()
    if seconds <= 0:
        raise LookupAborted(f"no time was left to ask {parse_url_host(url)}")
    try:
        with closing(Transport(Endpoint(url), replace(CHECK_LIMITS, max_body_bytes=MAX_RESPONSE_BYTES))) as transport:
            yield transport, seconds
    except (KubeError, ValueError) as error:
        kind = describe_failure_kind(error) if isinstance(error, KubeError) else "invalid URL"
        cause = _CAUSE_BY_ERROR_KIND.get(kind, kind)
        raise LookupAborted(f"{parse_url_host(url)} cannot be reached ({cause})") from None
