"""Get and list objects at one API version. A list is complete and consistent, or an error.

A run counts the machines that are down, so a list that is incomplete or out of date could make a removal look safe.
All pages must therefore have the same resourceVersion, and no object may appear twice. The versions are recorded,
to detect stale responses.
"""

from collections.abc import Callable
from http import HTTPStatus
from typing import NoReturn
from urllib.parse import urlencode

from guards.kube.access import Kind
from guards.kube.api import answers
from guards.kube.api.answers import require_metadata
from guards.kube.api.calls import RequestSender
from guards.kube.api.discovery import Discovery
from guards.kube.api.exchange import Limits, Response, ResponseTooLarge
from guards.kube.api.objects import api_path, api_version, collection_key, object_parser, qualified_name
from guards.kube.api.resource_versions import VersionTracker
from guards.kube.errors import NotServed, Unreachable
from guards.kube.ports import Object

MAX_PAGES = 400  # then a list fails, so that a server which keeps sending continue tokens cannot hang a run
MAX_LIST_ATTEMPTS = 3  # how often a list is started if its continue token keeps expiring
_DEFAULT_PAGE_SIZE = 500


class ObjectReader:
    """Sends the get and list requests of one client. Both raise NotServed if the API version does not have the kind."""

    def __init__(self, calls: RequestSender, limits: Limits, discovery: Discovery, versions: VersionTracker) -> None:
        self._calls = calls
        self._limits = limits
        self._discovery = discovery
        self._versions = versions

    def get(self, kind: Kind, version: str, namespace: str, name: str) -> Object:
        """Return one object. Raise NotFound if it does not exist."""
        action = f"get {kind.resource} {qualified_name(namespace, name)}"
        path = api_path(kind, version, namespace, name)
        record_version = self._versions.expect_object(action)
        response = self._calls.read(path, action, allowed_statuses=frozenset({HTTPStatus.NOT_FOUND}))
        # A 404 proves that the object is gone only if it names the object. Any other 404 is about the kind.
        if response.status == HTTPStatus.NOT_FOUND and answers.missing_object_name(response) != name:
            self._raise_not_served(kind, action)

        parse = object_parser(kind, version, namespace, name)
        obj = parse(answers.require_success(response, action), action)
        metadata = obj["metadata"]
        record_version(metadata.get("uid"), metadata.get("resourceVersion"))
        return obj

    def list[T](self, kind: Kind, version: str, namespace: str, labels: str, parse: Callable[[Object], T]) -> list[T]:
        """Request all pages of a list, and return its parsed objects."""
        action = f"list {kind.resource} in {namespace or 'all namespaces'}"
        pager = Pager(self._limits)
        deadline = self._calls.new_deadline()  # for all pages together

        def send(continue_token: str, limit: int) -> Response:
            parameters = {
                "limit": str(limit),
                "labelSelector": labels,
                "fieldSelector": kind.field_selector,
                "continue": continue_token,
            }
            query = urlencode({name: value for name, value in parameters.items() if value})
            path = f"{api_path(kind, version, namespace)}?{query}"
            handled_statuses = frozenset({HTTPStatus.NOT_FOUND, HTTPStatus.GONE})
            return self._calls.read(path, action, deadline=deadline, allowed_statuses=handled_statuses)

        def fetch_page(continue_token: str) -> Object:
            response = pager.fetch(lambda limit: send(continue_token, limit))
            if response.status == HTTPStatus.GONE and continue_token:
                raise ContinueTokenExpired
            if response.status == HTTPStatus.NOT_FOUND:
                self._raise_not_served(kind, action)
            answers.require_success(response, action)
            return answers.parse_document(response, action, api_version(kind, version), f"{kind.name}List")

        record_version = self._versions.expect_list(collection_key(kind, namespace), action)
        return read_pages(fetch_page, record_version, parse, action, namespace)

    def _raise_not_served(self, kind: Kind, action: str) -> NoReturn:
        """Raise NotServed for a 404 that is about the kind, which was removed or moved. It never means no objects."""
        self._discovery.invalidate(kind.group)
        raise NotServed(f"{action}: this kind is not served (HTTP 404): is its controller installed?")


class ContinueTokenExpired(Exception):
    """Raised when a continue token has expired (HTTP 410), which invalidates the pages read so far."""


def read_pages[T](
    fetch: Callable[[str], Object],
    check_version: Callable[[int], None],
    parse: Callable[[Object], T],
    action: str,
    namespace: str,
) -> list[T]:
    """Return the items of all pages of a Kubernetes list, each parsed by `parse`.

    `fetch(token)` returns the page for a continue token, or the first page if the token is empty.
    If it raises `ContinueTokenExpired`, the list starts over.

    `check_version` is called with the resourceVersion of the complete list, and raises if the list is stale.
    """
    for _ in range(MAX_LIST_ATTEMPTS):
        try:
            return _ListAttempt(parse, action, namespace).read_all(fetch, check_version)
        except ContinueTokenExpired:
            continue
    raise Unreachable(f"{action}: the continue token expired {MAX_LIST_ATTEMPTS} times in a row")


class _ListAttempt[T]:
    """One attempt to read a list from its first page."""

    def __init__(self, parse: Callable[[Object], T], action: str, namespace: str) -> None:
        self._parse = parse
        self._action = action
        self._namespace = namespace
        self._version: int | None = None
        self._items: list[T] = []
        self._seen_keys: set[tuple[str, str]] = set()

    def read_all(self, fetch: Callable[[str], Object], check_version: Callable[[int], None]) -> list[T]:
        """Return the parsed items. Raise Unreachable if an object or a continue token repeats."""
        token = ""
        used_tokens: set[str] = set()
        for _ in range(MAX_PAGES):
            token = self._add_page(fetch(token))  # no variable keeps the page in memory during the next fetch
            if not token:
                assert self._version is not None
                check_version(self._version)
                return self._items
            if token in used_tokens:
                raise Unreachable(f"{self._action}: the continue token repeats, so pagination would never end")
            used_tokens.add(token)
        raise Unreachable(f"{self._action}: more than {MAX_PAGES} pages")

    def _add_page(self, page: Object) -> str:
        """Add the page's items, and return its continue token."""
        version = _require_version(page, self._action)
        if self._version is not None and self._version != int(version):
            raise Unreachable(f"{self._action}: a page of resourceVersion {version} follows one of {self._version}")
        self._version = int(version)

        items = page.get("items")
        if not isinstance(items, list):
            raise Unreachable(f"{self._action}: items is {items!r:.60}, expected a list")
        for item in items:
            self._add_item(item)
        token = page["metadata"].get("continue") or ""
        if not isinstance(token, str):
            raise Unreachable(f"{self._action}: the continue token is {token!r:.60}, expected text")
        return token

    def _add_item(self, item: Object) -> None:
        metadata = require_metadata(item, self._action, self._namespace)
        key = (str(metadata.get("namespace")), metadata["name"])
        if key in self._seen_keys:
            raise Unreachable(f"{self._action}: {metadata['name']} is listed twice")
        self._seen_keys.add(key)
        self._items.append(self._parse(item))


def _require_version(page: Object, action: str) -> str:
    list_metadata = page.get("metadata")
    text = list_metadata.get("resourceVersion") if isinstance(list_metadata, dict) else None
    if not isinstance(text, str) or not text.isdecimal():
        raise Unreachable(f"{action}: the list has resourceVersion {text!r}, expected a number")
    return text


class Pager:
    """Chooses how many objects to request in each page of a list, so that no response gets too large.

    Kubernetes can limit a page only by its number of objects, not by its size in bytes.
    """

    def __init__(self, limits: Limits) -> None:
        self._limits = limits
        self._objects_per_page = limits.objects_per_page or _DEFAULT_PAGE_SIZE
        self._max_objects_per_page = max(self._objects_per_page, _DEFAULT_PAGE_SIZE)

    def fetch(self, request: Callable[[int], Response]) -> Response:
        """Call `request(limit)` until its response fits `max_page_bytes` or `limit` is 1. Raises ResponseTooLarge."""
        max_page_bytes = self._limits.max_page_bytes
        if max_page_bytes is None:
            return request(self._objects_per_page)

        while True:
            count = self._objects_per_page
            try:
                response = request(count)
            except ResponseTooLarge:
                if count == 1:
                    raise
                self._resize(max_page_bytes, self._limits.max_body_bytes)  # the response was at least this large
                continue

            self._resize(max_page_bytes, len(response.body))
            if count == 1 or len(response.body) <= max_page_bytes:
                return response
            del response  # free it before the next one is read

    def _resize(self, max_page_bytes: int, last_page_bytes: int) -> None:
        """Choose how many objects to request next, so that a page is about half of `max_page_bytes` in size.

        The count at most doubles, because the next objects may be much larger.
        """
        ideal_count = self._objects_per_page * max_page_bytes // (2 * max(last_page_bytes, 1))
        upper_bound = min(2 * self._objects_per_page, self._max_objects_per_page)
        self._objects_per_page = max(1, min(ideal_count, upper_bound))
