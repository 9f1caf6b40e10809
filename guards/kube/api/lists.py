"""Join the pages of a Kubernetes list: the result is complete and consistent, or an error.

A run counts the machines that are down, so a list that is incomplete or out of date could make a removal look safe.
All pages must therefore have the same resourceVersion, and no object may appear twice.
"""

from collections.abc import Callable
from typing import Any, Generic, TypeVar

from guards.kube.api.answers import require_metadata
from guards.kube.errors import Unreachable
from guards.kube.ports import Object

T = TypeVar("T")

MAX_PAGES = 400
"""The page count at which a list fails, so that a server which keeps sending continue tokens cannot hang a run."""
MAX_LIST_ATTEMPTS = 3
"""The maximum number of times that a paginated list is started if its continue token keeps expiring."""


class ContinueTokenExpired(Exception):
    """Raised when a continue token has expired (HTTP 410), which invalidates the pages read so far."""


def read_pages(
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
    `action` names the request in error messages.
    """
    for _ in range(MAX_LIST_ATTEMPTS):
        try:
            return _ListAttempt(parse, action, namespace).read_all(fetch, check_version)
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
        self._items.append(self._parse(item))


def _require_version(page: Object, action: str) -> str:
    list_metadata = page.get("metadata")
    text = list_metadata.get("resourceVersion") if isinstance(list_metadata, dict) else None
    if not isinstance(text, str) or not text.isdecimal():
        raise Unreachable(f"{action}: the list has resourceVersion {text!r}, expected a number")
    return text


def _require_items(page: Object, action: str) -> list[Any]:
    items = page.get("items")
    if not isinstance(items, list):
        raise Unreachable(f"{action}: items is {items!r:.60}, expected a list")
    return items
