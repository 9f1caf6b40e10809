"""Errors from the management cluster's API.

All derive from `KubeError`, and each has the exit code that it causes.
"""

from typing import Self

from guards.exits import Exit
from guards.shared.messages import sentences
from guards.shared.messages.remedies import Remedy


class KubeError(Exception):
    """A Kubernetes API request failed. The message names the object and the cause."""

    exit = Exit.BUG
    """The exit code of a process that cannot recover from this error."""
    remedies: tuple[Remedy, ...] = ()

    def advising(self, *remedies: Remedy) -> Self:
        """Attach remedies to this error and return it, for use in a `raise` statement."""
        self.remedies = remedies
        return self

    @property
    def cause(self) -> str:
        """The error's message without its remedies."""
        return super().__str__()

    def __str__(self) -> str:
        return sentences.format_error(self.cause, self.remedies)


class Unreachable(KubeError):
    """The API server gave no valid response, or still returned 429 or 5xx after all retries."""

    exit = Exit.UNREACHABLE


class VersionRegressed(KubeError):
    """The API server has returned outdated resourceVersions for minutes, as after an etcd restore."""

    exit = Exit.REFUSED


class Forbidden(KubeError):
    """An RBAC permission is missing (HTTP 403)."""

    exit = Exit.FORBIDDEN


class Unauthenticated(Forbidden):
    """The credentials are invalid or expired (HTTP 401), even after a token refresh."""


class NotConfigured(Forbidden):
    """The kubeconfig, context or credential is missing or invalid. The message ends with the fix."""


class NotFound(KubeError):
    """The named object does not exist."""

    exit = Exit.REFUSED


class Conflict(KubeError):
    """The object already exists or was modified concurrently (HTTP 409)."""

    exit = Exit.INTERRUPTED


class Invalid(KubeError):
    """The API server rejected the object (HTTP 400 or 422)."""

    exit = Exit.REFUSED


class NotServed(KubeError):
    """The API server does not serve the kind at any supported version."""

    exit = Exit.CONTRACT


class UnknownApi(KubeError):
    """The kind is served, but only at an API version that is newer than those which this program knows.

    This is no `NotServed`, which callers take to mean that the kind has no objects.
    """

    exit = Exit.CONTRACT


class Malformed(KubeError):
    """An object does not match the schema of its API."""

    exit = Exit.CONTRACT

    def __init__(
        self, subject: str, problem: str = "", field_path: tuple[str, ...] = (), path_root: object = None
    ) -> None:
        """Create the error. `subject` is the object or the whole message, and `problem` the mismatch.

        `field_path` leads to the faulty field, starting at the JSON object `path_root`.
        """
        super().__init__(f"{subject}: {problem}" if problem else subject)
        self.problem = problem
        self.field_path = field_path
        self.path_root = path_root
