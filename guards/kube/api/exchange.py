"""The limits, the response and the errors of an HTTP exchange.

They are apart from `transport`, which performs it, because a simulation needs them but not the slow import of urllib3.
"""

from collections.abc import Mapping
from dataclasses import dataclass

from guards.kube.errors import KubeError, Unreachable

CERTIFICATE_FAILURE = "its certificate"
TIMEOUT_FAILURE = TimeoutError.__name__


class ConnectionFailed(Unreachable):
    """The HTTP exchange failed: no connection, a reset, a truncated body or a timeout. A read may be retried."""

    def __init__(self, text: str, failure_kind: str = TIMEOUT_FAILURE) -> None:
        super().__init__(text)
        self.failure_kind = failure_kind
        """`CERTIFICATE_FAILURE` or the name of the underlying error. Unlike the message, it never quotes a URL."""


class ResponseTooLarge(Unreachable):
    """The response body exceeds `Limits.max_body_bytes`."""


def describe_failure_kind(error: KubeError) -> str:
    """Return a few words for an error of a `Transport`, for a message that must not quote a secret URL."""
    if isinstance(error, ConnectionFailed):
        return error.failure_kind
    if isinstance(error, ResponseTooLarge):
        return "the response is too large"
    return "no valid response"


@dataclass(frozen=True, slots=True)
class Limits:
    """The time and size limits of one call, in seconds and bytes."""

    connect_seconds: float = 5
    read_seconds: float = 15
    total_seconds: float = 30
    max_body_bytes: int = 64 * 1024 * 1024
    max_attempts: int = 5  # of one read, within `total_seconds`
    objects_per_page: int | None = None
    """The number of objects per list page, or with `max_page_bytes` in the first one. None for the default."""
    max_page_bytes: int | None = None
    """The preferred maximum size in bytes of one page of a list response. None if there is no such maximum.

    A larger page is requested again with fewer objects. A page with a single object may exceed this size, up to the
    hard limit in `Limits.max_body_bytes`.
    """


@dataclass(frozen=True, slots=True)
class Response:
    """Status, headers and whole body of one exchange."""

    status: int
    headers: Mapping[str, str]
    body: bytes
