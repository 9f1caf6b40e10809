"""A cache of parsed Kubernetes objects by kind. A kind stays cached until the caller invalidates it.

When the kind is listed again, only the objects that have changed are parsed. A parsed object is called a *row*.
"""

from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any

from guards.kube.access import Kind
from guards.kube.errors import Malformed, NotFound, UnknownApi
from guards.kube.fields import attribute_to_object, describe_object, get_str, require_str
from guards.kube.ports import ManagementCluster, Object
from guards.kube.rate_limit import RateLimiter
from guards.shared.releases import find_api

type ObjectParser[T] = Callable[[Object, str], T]
"""The type of a function that parses a Kubernetes object, given the API version at which it was served."""


_Revision = tuple[str, str, str]
"""One state of one object: its apiVersion, UID and resourceVersion. The same revision always parses to the same row."""


class ObjectCache:
    """A cache of one namespace's parsed Kubernetes objects, by kind.

    Each list request is counted by `rate_limiter`. Not thread-safe; raises guards.kube.errors.
    """

    def __init__(self, cluster: ManagementCluster, namespace: str, labels: str, rate_limiter: RateLimiter) -> None:
        self.cluster = cluster
        self.namespace = namespace
        self._labels = labels
        self._rate_limiter = rate_limiter
        self._cache: dict[Kind, Any] = {}
        self._rows_by_revision: dict[Kind, dict[_Revision, Any]] = {}
        """The rows of each kind's latest list. They outlast `invalidate`, so that the next list can reuse them."""
        self._last_parsed: dict[Kind, tuple[object, Any]] = {}

    @property
    def cached_kinds(self) -> frozenset[Kind]:
        return frozenset(self._cache)

    def invalidate(self, kinds: Iterable[Kind]) -> None:
        for kind in kinds:
            self._cache.pop(kind, None)

    def get_or_load[T](self, kind: Kind, load: Callable[[], T]) -> T:
        """Return the cached result for this Kubernetes kind. On a cache miss, call `load` and cache its result."""
        if kind not in self._cache:
            self._cache[kind] = load()
        value: T = self._cache[kind]
        return value

    def fetch_one[T](self, kind: Kind, name: str, parse: ObjectParser[T]) -> T:
        """Get and parse one object by name, bypassing the cache. Raise NotFound if it does not exist."""
        item = self.cluster.get(kind, self.namespace, name)
        return self.parse_if_changed(kind, item, lambda: _parse_object(parse, item, read_api_version(item, kind)))

    def parse_if_changed[T](self, kind: Kind, item: Object, parse: Callable[[], T]) -> T:
        """Return `parse()`, or its last result for this kind if `item` is the same as it was then."""
        state = (get_str(item, "metadata", "resourceVersion"), item)
        if kind not in self._last_parsed or self._last_parsed[kind][0] != state:
            self._last_parsed[kind] = (state, parse())
        row: T = self._last_parsed[kind][1]
        return row

    def list_all[T](self, kind: Kind, parse: ObjectParser[T], labels: str | None = None) -> list[T]:
        """Return the rows of a kind, listing them if they are not cached. `labels` defaults to the Cluster's."""
        selector = self._labels if labels is None else labels
        return self.get_or_load(kind, lambda: self._list(kind, parse, selector))

    def list_including[T](
        self, kind: Kind, parse: ObjectParser[T], key: Callable[[T], str], needed: set[str]
    ) -> list[T]:
        """Return all parsed objects of a kind. If the cache lacks a required object, fetch the list again, once.

        `needed` holds the keys of the required objects, and the function `key` returns an object's key.
        """
        was_cached = kind in self._cache
        rows = self.list_all(kind, parse)
        if was_cached and not needed.issubset(map(key, rows)):
            self.invalidate([kind])
            rows = self.list_all(kind, parse)
        return rows

    def list_or_fetch[T](self, kind: Kind, parse: ObjectParser[tuple[T, Any]], needed: dict[str, T]) -> dict[T, Any]:
        """Return the parsed objects of a kind. Any object in `needed` that the list response lacks is fetched by name.

        The list request selects by a label that an object may lack or lose, so an unlisted object may still exist.
        `parse` returns a (key, value) pair. `needed` maps each object's name to its key in the returned dict.
        """
        rows = self.get_or_load(kind, lambda: dict(self._list(kind, parse, self._labels)))
        for name in sorted(name for name, key in needed.items() if key not in rows):
            with suppress(NotFound):
                rows.update([self.fetch_one(kind, name, parse)])  # `rows` is cached, so this is cached too
        return rows

    def _list[T](self, kind: Kind, parse: ObjectParser[T], labels: str) -> list[T]:
        """List the kind again, reusing the parsed row of each object whose resourceVersion is unchanged."""
        previous: dict[_Revision, T] = self._rows_by_revision.get(kind, {})
        current: dict[_Revision, T] = {}

        def to_row(item: Object) -> T:
            try:  # the strict accessors would take most of the time of an unchanged list
                metadata = item["metadata"]
                revision = item["apiVersion"], metadata["uid"], metadata["resourceVersion"]
                row = previous[revision]  # it was checked at that time
            except KeyError, TypeError:
                version = read_api_version(item, kind)
                uid = require_str(item, "metadata", "uid")
                revision = item["apiVersion"], uid, require_str(item, "metadata", "resourceVersion")
                row = _parse_object(parse, item, version)
            current[revision] = row
            return row

        self._rate_limiter.record_request()
        rows = self.cluster.list(kind, self.namespace, labels, to_row)
        self._rows_by_revision[kind] = current
        return rows


def _parse_object[T](parse: ObjectParser[T], item: Object, version: str) -> T:
    try:
        return parse(item, version)
    except Malformed as error:
        raise attribute_to_object(error, [item]) from None


def read_api_version(item: Object, kind: Kind) -> str:
    """Return the API version at which an object was served. An upgrade may change it between two requests."""
    version = require_str(item, "apiVersion").rpartition("/")[2]
    if version not in kind.versions:
        api = find_api(kind.group, kind.name)
        if api and (reason := api.explain_newer(version)):
            raise UnknownApi(f"{describe_object(item)}: {reason}; upgrade capi-rollout")
        raise Malformed(
            f"{describe_object(item)}: apiVersion is {item['apiVersion']}, expected {' or '.join(kind.versions)}"
        )
    return version
