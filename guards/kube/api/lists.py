"""Read paginated lists: the result is complete and consistent, or an error. Partial lists are never merged.

A run counts the machines that are down, so a list that is incomplete or out of date could make a removal look safe.
`read_pages` verifies that all pages belong to one state of the cluster, and `resource_versions` that this state is
not older than one seen before. `Pager` keeps the pages small enough for the pod's memory.
"""

from collections.abc import Callable
from typing import Any, Generic, TypeVar

from guards.kube.api.answers import require_metadata
from guards.kube.api.transport import Limits, Response, ResponseTooLarge
from guards.kube.errors import Unreachable
from guards.kube.ports import Object

T = TypeVar("T")

DEFAULT_PAGE_SIZE = 500
MAX_PAGES = 400
"""The page count at which a list fails, so that a server which keeps sending continue tokens cannot hang a run."""
MAX_LIST_ATTEMPTS = 3
"""The maximum number of times that a paginated list is started if its continue token keeps expiring."""


class ContinueTokenExpired(Exception):
    """Raised when a continue token has expired (HTTP 410), which invalidates the pages read so far."""


class Pager:
    """Chooses how many objects to request in each page of a list, so that no response gets too large.

    Kubernetes can limit a page only by its number of objects, not by its size in bytes.
    """

    def __init__(self, limits: Limits) -> None:
        self._limits = limits
        self._objects_per_page = limits.objects_per_page or DEFAULT_PAGE_SIZE
        self._max_objects_per_page = max(self._objects_per_page, DEFAULT_PAGE_SIZE)

    def fetch(self, request: Callable[[int], Response]) -> Response:
        """Call `request(limit)` until its response fits `Limits.page_bytes` or `limit` is 1. Raises TooLarge."""
        page_bytes = self._limits.max_page_bytes
        if page_bytes is None:
            return request(self._objects_per_page)

        while True:
            count = self._objects_per_page
            try:
                response = request(count)
            except ResponseTooLarge:
                if count == 1:
                    raise
                self._resize(page_bytes, self._limits.max_body_bytes)  # the response was at least this large
                continue

            self._resize(page_bytes, len(response.body))
            if count == 1 or len(response.body) <= page_bytes:
                return response
            del response  # free it before the next one is read

    def _resize(self, page_bytes: int, last_page_bytes: int) -> None:
        """Choose how many objects to request next, so that a page is about half of `page_bytes` in size.

        The count at most doubles, because the next objects may be much larger.
        """
        ideal_count = self._objects_per_page * page_bytes // (2 * max(last_page_bytes, 1))
        upper_bound = min(2 * self._objects_per_page, self._max_objects_per_page)
        self._objects_per_page = max(1, min(ideal_count, upper_bound))


def read_pages(
    fetch: Callable[[str], Object],
    check_version: Callable[[int], None],
    read: Callable[[Object], T],
    action: str,
    namespace: str,
) -> list[T]:
    """Return the items of all pages of a Kubernetes list, each parsed by `read`.

    `fetch(token)` returns the page for a continue token, or the first page if the token is empty.
    If it raises `ContinueTokenExpired`, the list starts over.

    `check_version` is called with the resourceVersion of the complete list, and raises if the list is stale.
    `action` names the request in error messages.
    """
    for _ in range(MAX_LIST_ATTEMPTS):
        try:
            return _ListAttempt(read, action, namespace).read_all(fetch, check_version)
        except ContinueTokenExpired:
            continue
    raise Unreachable(f"{action}: the continue token expired {MAX_LIST_ATTEMPTS} times in a row")


class _ListAttempt(Generic[T]):
    """One attempt to read a list from its first page."""

    def __init__(self, parse: Callable[[Object], T], action: str, namespace: str) -> None:
        self._parse = parse
        self._action = action
        self._namespace = namespace
        self._version: int | None = None
        self._rows: list[T] = []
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
                return self._rows
            if token in used_tokens:
                raise Unreachable(f"{self._action}: the continue token repeats, so pagination would never end")
            used_tokens.add(token)
        raise Unreachable(f"{self._action}: more than {MAX_PAGES} pages")

    def _add_page(self, page: Object) -> str:
        """Add the page's items, and return its continue token."""
        self._version = _require_same_version(page, self._version, self._action)
        for item in _require_items(page, self._action):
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
        self._rows.append(self._parse(item))


def _require_same_version(page: Object, version: int | None, action: str) -> int:
    """Return a page's resourceVersion, which must equal `version`, that of the earlier pages, if there were any."""
    list_metadata = page.get("metadata")
    text = list_metadata.get("resourceVersion") if isinstance(list_metadata, dict) else None
    if not isinstance(text, str) or not text.isdecimal():
        raise Unreachable(f"{action}: the list has resourceVersion {text!r}, expected a number")
    if version is not None and version != int(text):
        raise Unreachable(f"{action}: a page of resourceVersion {text} follows one of {version}")
    return int(text)


def _require_items(page: Object, action: str) -> list[Any]:
    items = page.get("items")
    if not isinstance(items, list):
        raise Unreachable(f"{action}: items is {items!r:.60}, expected a list")
    return items
