"""The HTTP implementation of `guards.kube.ports.ManagementCluster` and `Clock` for a real API server.

The methods without a docstring are described in `guards.kube.ports`. A step uses them in a loop: it reads with `get`
and `list`, and then sleeps in `wait`. Watches supply no objects; their events only end that sleep early.
"""

import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager
from dataclasses import dataclass
from datetime import datetime, timedelta
from urllib.parse import urlencode

from guards.kube.access import ANY_LABELS, ROLLOUT_PERMIT, Kind
from guards.kube.api import answers
from guards.kube.api.calls import Body, RequestSender
from guards.kube.api.clock import ServerClock, monotonic_seconds
from guards.kube.api.discovery import Discovery
from guards.kube.api.endpoint import Connection
from guards.kube.api.exchange import Limits, Response
from guards.kube.api.objects import api_path, api_version, collection_key, object_parser, qualified_name
from guards.kube.api.reader import ObjectReader
from guards.kube.api.resource_versions import VersionTracker
from guards.kube.api.watch import ChangedKinds, Watcher, WatchTarget, start_watchers
from guards.kube.errors import NotServed, Unreachable
from guards.kube.fields import get_list, get_str
from guards.kube.ports import Object
from guards.kube.rate_limit import READ_RATE, WATCH_RATE, RateLimiter
from guards.shared.values import Boot

_STRICT = {"fieldValidation": "Strict"}
_STRICT_DRY_RUN = {**_STRICT, "dryRun": "All"}
_WATCH_GRACE_SECONDS = 10  # a watch may outlast its timeout by this, so that the API server ends it and not the client

_POD = Kind("Pod", "", "pods", ("v1",))
_REVIEW_API_VERSION = "authorization.k8s.io/v1"


@dataclass(frozen=True, slots=True)
class AccessReviewer:
    """A client that asks the API server whether the caller, or a ServiceAccount (`namespace:name`), has a permission.

    Asking about a ServiceAccount requires a human operator's credentials.
    """

    sender: RequestSender
    service_account: str = ""

    def allowed(self, verb: str, group: str, resource: str, namespace: str, name: str = "") -> bool:
        """Return whether RBAC allows the request. `resource` may name a subresource, as in `rolloutpermits/status`."""
        action = f"may {self.service_account or 'I'} {verb} {resource}.{group} in {namespace}"
        resource, _, subresource = resource.partition("/")
        attributes = {"verb": verb, "group": group, "resource": resource, "namespace": namespace}
        if name:
            attributes["name"] = name
        if subresource:
            attributes["subresource"] = subresource

        kind = "SubjectAccessReview" if self.service_account else "SelfSubjectAccessReview"
        spec = self._subject() | {"resourceAttributes": attributes}
        status = _review(self.sender, _REVIEW_API_VERSION, kind, action, spec=spec)
        is_allowed = status.get("allowed")
        if not isinstance(is_allowed, bool):
            raise Unreachable(f"{action}: the review has no verdict")
        return is_allowed

    def _subject(self) -> Object:
        """Return the review's `user` and `groups` for the ServiceAccount. Empty if the caller asks about itself."""
        if not self.service_account:
            return {}
        namespace = self.service_account.partition(":")[0]
        groups = ["system:serviceaccounts", "system:authenticated", f"system:serviceaccounts:{namespace}"]
        return {"user": f"system:serviceaccount:{self.service_account}", "groups": groups}


def _review(sender: RequestSender, version: str, kind: str, action: str, **fields: Object) -> Object:
    """Send a review, and return its status. It is a POST, but it stores nothing, so it can be retried like a read."""
    body = {"apiVersion": version, "kind": kind, **fields}
    response = sender.read(f"/apis/{version}/{kind.lower()}s", action, body=body)
    return answers.parse_document(response, action, version, kind).get("status") or {}


class Client:
    """A thread-safe client for one management cluster. Once `stop` is set, it sends no further request."""

    def __init__(
        self,
        connection: Connection,
        limits: Limits | None = None,
        sleep: Callable[[float], object] | None = None,
        monotonic: Callable[[], float] = monotonic_seconds,
        stop: threading.Event | None = None,
    ) -> None:
        self.connection = connection
        self._stop = stop or threading.Event()
        self._clock = ServerClock(monotonic)
        self._sleep = sleep or self._stop.wait
        self._limits = limits or Limits()
        self._calls = RequestSender(connection, self._limits, self._sleep, self._clock, self._stop)

        self.read_limiter = RateLimiter(*READ_RATE, monotonic)
        """Counts the reads without delaying them. `wait` takes the pause, between two polls."""
        self._watch_limiter = RateLimiter(*WATCH_RATE, monotonic)

        self._changed_kinds = ChangedKinds(self._sleep)
        self._versions = VersionTracker(monotonic)
        self._discovery = Discovery(self._calls)
        self._reader = ObjectReader(self._calls, self._limits, self._discovery, self._versions)
        self._watched: set[tuple[Kind, str, str]] = set()  # kind, namespace and label selector

    # -- ManagementCluster

    def served_version(self, kind: Kind) -> str:
        return self._discovery.served_version(kind)

    def discovered(self, group: str, name: str) -> Kind:
        return self._discovery.find_kind(group, name)

    def get(self, kind: Kind, namespace: str, name: str) -> Object:
        self.read_limiter.record_request()
        return self._at_the_served_version(kind, lambda version: self._reader.get(kind, version, namespace, name))

    def list[T](self, kind: Kind, namespace: str, labels: str, read: Callable[[Object], T]) -> list[T]:
        self.read_limiter.record_request()
        return self._at_the_served_version(
            kind, lambda version: self._reader.list(kind, version, namespace, labels, read)
        )

    def _at_the_served_version[T](self, kind: Kind, request: Callable[[str], T]) -> T:
        """Call `request` with the API version at which the server serves this kind, and return its result."""
        version = self.served_version(kind)
        try:
            return request(version)
        except NotServed:
            # An upgrade may have removed this version: rediscover the served version and retry once.
            new_version = self.served_version(kind)
            if new_version == version:
                self._discovery.reject_unknown_api(kind)
                raise
            return request(new_version)

    def get_raw(self, path: str) -> bytes:
        """Return the body of a GET of any path, such as a Service's proxy. The caller escapes the path."""
        return self._calls.read(path, f"get {path}").body

    def went_back(self) -> str:
        return self._versions.version_regression_message

    def allowed(self, verb: str, group: str, resource: str, namespace: str, name: str = "") -> bool:
        return AccessReviewer(self._calls).allowed(verb, group, resource, namespace, name)

    def reviewer_for(self, account: str) -> AccessReviewer:
        """Return a client for access reviews of a ServiceAccount, given as `namespace:name`."""
        return AccessReviewer(self._calls, account)

    def list_own_rules(self, namespace: str) -> Iterable[Object]:
        """Return the RBAC rules that apply to the caller in a namespace.

        There are none if an authorizer cannot list its rules, as a webhook cannot: it may deny what the others allow.
        """
        action = f"list my rights in {namespace}"
        spec = {"namespace": namespace}
        status = _review(self._calls, _REVIEW_API_VERSION, "SelfSubjectRulesReview", action, spec=spec)
        return get_list(status, "resourceRules") if status.get("incomplete") is False else ()

    def user_name(self) -> str:
        """Return the user for whom the API server takes the caller."""
        status = _review(self._calls, "authentication.k8s.io/v1", "SelfSubjectReview", "who am I")
        return get_str(status, "userInfo", "username")

    def watch(self, kinds: Iterable[Kind], namespace: str, labels: str) -> None:
        # The rate limit is meant for reads that watch events trigger, so the reads so far do not count.
        self.read_limiter.reset()
        new_kinds = [kind for kind in kinds if (kind, namespace, labels) not in self._watched]
        self._watched.update((kind, namespace, labels) for kind in new_kinds)
        start_watchers(self._watcher(kind, namespace, labels) for kind in new_kinds)

    def watch_object(self, kind: Kind, namespace: str, name: str) -> None:
        """Start watching one object, so that `wait` returns early when it changes."""
        self.watch([kind.where("metadata.name", name)], namespace, ANY_LABELS)

    # -- writes

    def create(self, kind: Kind, namespace: str, body: Object, *, dry_run: bool = False) -> Object:
        """Create an object with strict field validation, and return the stored object."""
        action = f"create {kind.resource} in {namespace}"
        version = self.served_version(kind)
        query = _STRICT_DRY_RUN if dry_run else _STRICT
        name = str(body["metadata"].get("name") or "")  # empty with `generateName`
        path = f"{api_path(kind, version, namespace)}?{urlencode(query)}"
        return self._calls.write("POST", path, body, action, object_parser(kind, version, namespace, name))

    def update(self, kind: Kind, namespace: str, body: Object) -> Object:
        """Replace an object with strict field validation, and return the stored object.

        Raise ValueError if `body` lacks its resourceVersion or UID. Without the resourceVersion the write would
        overwrite any state, and without the UID the API server would recreate a deleted Lease.
        """
        return self._put(kind, namespace, body, subresource="", query=_STRICT)

    def update_status(self, kind: Kind, namespace: str, body: Object, *, dry_run: bool = False) -> Object:
        """Replace an object's status subresource, with the same preconditions as `update`."""
        query = _STRICT_DRY_RUN if dry_run else _STRICT
        return self._put(kind, namespace, body, subresource="/status", query=query)

    def _put(self, kind: Kind, namespace: str, body: Object, subresource: str, query: dict[str, str]) -> Object:
        metadata = body["metadata"]
        name = str(metadata["name"])
        action = f"update {kind.resource} {namespace}/{name}"
        _require_preconditions(action, metadata.get("uid"), metadata.get("resourceVersion"))
        version = self.served_version(kind)
        path = f"{api_path(kind, version, namespace, name)}{subresource}?{urlencode(query)}"
        return self._calls.write("PUT", path, body, action, object_parser(kind, version, namespace, name))

    def patch(self, kind: Kind, namespace: str, name: str, patch: Body) -> Object:
        """Apply a merge patch (a mapping) or a JSON patch (a list), and return the stored object.

        To bind it to an object or a state, include `metadata.uid` or `metadata.resourceVersion`, or a `test` operation.
        """
        version = self.served_version(kind)
        path = f"{api_path(kind, version, namespace, name)}?{urlencode(_STRICT)}"
        action = f"patch {kind.resource} {qualified_name(namespace, name)}"
        return self._calls.write("PATCH", path, patch, action, object_parser(kind, version, namespace, name))

    def delete(self, kind: Kind, namespace: str, name: str, uid: str, resource_version: str) -> None:
        """Delete an object with UID and resourceVersion preconditions. Raise ValueError if either is missing."""
        action = f"delete {kind.resource} {namespace}/{name} (UID {uid}, resourceVersion {resource_version})"
        _require_preconditions(action, uid, resource_version)
        version = self.served_version(kind)
        options = {
            "apiVersion": "v1",
            "kind": "DeleteOptions",
            "preconditions": {"uid": uid, "resourceVersion": resource_version},
            "propagationPolicy": "Background",
        }

        def verify(response: Response, unknown_outcome: str) -> None:
            answers.verify_deletion(response, unknown_outcome, api_version(kind, version), kind.name, uid)

        self._calls.write("DELETE", api_path(kind, version, namespace, name), options, action, verify)

    def evict(self, namespace: str, name: str, uid: str) -> str:
        """Evict the pod with this UID. Return why that is refused for now, as by a PodDisruptionBudget, or ""."""
        body = {
            "apiVersion": "policy/v1",
            "kind": "Eviction",
            "metadata": {"name": name, "namespace": namespace},
            "deleteOptions": {"preconditions": {"uid": uid}},
        }
        path = f"{api_path(_POD, 'v1', namespace, name)}/eviction"
        action = f"evict pod {namespace}/{name}"
        return self._calls.write(
            "POST", path, body, action, answers.read_eviction_refusal, allowed_statuses=frozenset({429})
        )

    # -- Clock

    def now(self) -> datetime:
        return self._clock.now()

    def server_ahead(self) -> timedelta:
        return self._clock.server_ahead()

    def boot(self) -> Boot | None:
        return self._clock.boot()

    def wait(self, seconds: float) -> frozenset[Kind]:
        """Wait up to `seconds` for a watch event, and return the kinds that changed.

        If the rate limit for reads requires a pause, that pause comes first, and an event does not end it early.
        """
        pause = min(self.read_limiter.seconds_until_allowed(), seconds)
        if pause > 0:
            self._sleep(pause)
        return self._changed_kinds.wait(seconds - pause)

    def wake(self) -> None:
        """Interrupt another thread's `wait`, so that it evaluates the permits again."""
        self._changed_kinds.mark(ROLLOUT_PERMIT)

    def close(self) -> None:
        """End all watches and connections."""
        self._calls.close()

    # -- watches

    def _watcher(self, kind: Kind, namespace: str, labels: str) -> Watcher:
        """Return a watcher for one kind, which makes `wait` return when a matching object changes."""

        def open_watch(
            resource_version: int | None, seconds: int
        ) -> AbstractContextManager[tuple[Response, Iterator[bytes]]]:
            query = {"watch": "true", "allowWatchBookmarks": "true", "timeoutSeconds": str(seconds)}
            if labels:
                query["labelSelector"] = labels
            if kind.field_selector:
                query["fieldSelector"] = kind.field_selector
            if resource_version:
                query["resourceVersion"] = str(resource_version)
            path = f"{api_path(kind, self.served_version(kind), namespace)}?{urlencode(query)}"
            return self._calls.stream(path, seconds=seconds + _WATCH_GRACE_SECONDS)

        def wait_for_rate_limits() -> None:
            self._sleep(max(self.read_limiter.record_request(), self._watch_limiter.record_request()))

        collection = collection_key(kind, namespace)
        return Watcher(
            WatchTarget(kind, open_watch, lambda: self._versions.newest_version(collection)),
            throttle=wait_for_rate_limits,
            mark_changed=self._changed_kinds.mark,
            monotonic=self._clock.monotonic,
            stop=self._stop,
        )


def _require_preconditions(action: str, uid: object, resource_version: object) -> None:
    """Raise ValueError unless a write has both a UID and a resourceVersion, so that a bug cannot hit another object."""
    for label, value in (("UID", uid), ("resourceVersion", resource_version)):
        if not isinstance(value, str) or value in ("", "0"):  # resourceVersion "0" means any version
            raise ValueError(f"{action}: without a {label} ({value!r}) this could hit another object or state")
