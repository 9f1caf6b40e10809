"""The interfaces to the management cluster's API and to the clock. Each has a real and a simulated implementation."""

from collections.abc import Callable, Iterable
from datetime import datetime, timedelta
from typing import Any, Protocol

from guards.kube.access import Kind
from guards.shared.values import Boot

Object = dict[str, Any]
"""One API object as JSON, exactly as the API server sends it."""


class ManagementCluster(Protocol):
    """The interface to the management cluster's objects. Every method raises guards.kube.errors.

    A write is sent once and never retried. If it raises Unreachable, its outcome is unknown.
    """

    def served_version(self, kind: Kind) -> str:
        """Return the first of `kind.versions` that is served. Raise NotServed if there is none."""
        ...

    def discovered(self, group: str, name: str) -> Kind:
        """Return the kind with its resource name and preferred version from API discovery.

        Raise NotServed if it is absent.
        """
        ...

    def get(self, kind: Kind, namespace: str, name: str) -> Object:
        """Return one object. Raise NotFound if it does not exist."""
        ...

    def list[T](self, kind: Kind, namespace: str, labels: str, read: Callable[[Object], T]) -> list[T]:
        """List the objects that have these labels (`key=value`), and return the result of calling `read` on each.

        The raw objects are not kept. The list is complete and consistent, or an error is raised. A partial list is
        never returned.
        """
        ...

    def allowed(self, verb: str, group: str, resource: str, namespace: str, name: str = "") -> bool:
        """Return whether the caller has this permission (SelfSubjectAccessReview).

        An empty `name` means all objects.
        """
        ...

    def went_back(self) -> str:
        """Describe the first time that a resourceVersion went backwards. Empty if none did.

        The cause may be a lagging API server, which will catch up. It may also be a restore of the management cluster
        from a backup, which invalidates everything that this process has read. At first the two look the same.
        """
        ...

    def create(self, kind: Kind, namespace: str, body: Object) -> Object:
        """Create an object and return it as stored. Raise Conflict if the name is taken."""
        ...

    def update(self, kind: Kind, namespace: str, body: Object) -> Object:
        """Replace an object. Raise Conflict if its resourceVersion differs from the one in `body`."""
        ...

    def update_status(self, kind: Kind, namespace: str, body: Object, *, dry_run: bool = False) -> Object:
        """Replace an object's status subresource.

        Raise Conflict if its resourceVersion differs from the one in `body`.
        """
        ...

    def delete(self, kind: Kind, namespace: str, name: str, uid: str, resource_version: str) -> None:
        """Delete an object. Raise Conflict if its UID or resourceVersion differs from the given one."""
        ...

    def watch(self, kinds: Iterable[Kind], namespace: str, labels: str) -> None:
        """Start watching these kinds, so that `Clock.wait` returns early when one of their objects changes."""
        ...


class Clock(Protocol):
    """The interface to time: the only source of the current time and of waiting."""

    def now(self) -> datetime:
        """Return the current UTC time.

        The clock is synchronized with the API server once, at its first response, and advances monotonically from then
        on.
        """
        ...

    def server_ahead(self) -> timedelta:
        """Return how far the API server's clock was ahead of `now()` at its latest response."""
        ...

    def boot(self) -> Boot | None:
        """Return the current boot of this host, or None if the system does not identify it."""
        ...

    def wait(self, seconds: float) -> frozenset[Kind]:
        """Sleep for up to `seconds`, or until a watched kind changes. Return the kinds that changed."""
        ...
