"""Get and list objects at one API version, and record their resourceVersions to detect stale responses."""

from collections.abc import Callable
from dataclasses import dataclass
from http import HTTPStatus
from typing import NoReturn, TypeVar
from urllib.parse import urlencode

from guards.kube.access import Kind
from guards.kube.api import answers
from guards.kube.api.calls import RequestSender
from guards.kube.api.discovery import Discovery
from guards.kube.api.lists import ContinueTokenExpired, read_pages
from guards.kube.api.objects import api_path, api_version, collection_key, object_parser, qualified_name
from guards.kube.api.pager import Pager
from guards.kube.api.resource_versions import VersionTracker
from guards.kube.api.retry import Deadline
from guards.kube.api.transport import Limits, Response
from guards.kube.errors import NotServed
from guards.kube.ports import Object

T = TypeVar("T")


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
        response = self._calls.read(path, action, allowed_statuses=frozenset({HTTPStatus.NOT_FOUND}))
        # A 404 proves that the object is gone only if it names the object. Any other 404 is about the kind.
        if response.status == HTTPStatus.NOT_FOUND and answers.missing_object_name(response) != name:
            _raise_not_served(self._discovery, kind, action)

        parse = object_parser(kind, version, namespace, name)
        obj = parse(answers.require_success(response, action), action)
        metadata = obj["metadata"]
        self._versions.record_object(metadata.get("uid"), metadata.get("resourceVersion"), action)
        return obj

    def list(self, kind: Kind, version: str, namespace: str, labels: str, parse: Callable[[Object], T]) -> "list[T]":
        """Request all pages of a list, and return its parsed objects."""
        action = f"list {kind.resource} in {namespace or 'all namespaces'}"
        request = _ListRequest(
            calls=self._calls,
            discovery=self._discovery,
            pager=Pager(self._limits),
            deadline=self._calls.new_deadline(),
            kind=kind,
            version=version,
            namespace=namespace,
            labels=labels,
            action=action,
        )

        def record_version(resource_version: int) -> None:
            self._versions.record_list(collection_key(kind, namespace), resource_version, action)

        return read_pages(request.fetch_page, record_version, parse, action, namespace)


@dataclass(frozen=True, slots=True)
class _ListRequest:
    """The page requests of one list, which share a deadline."""

    calls: RequestSender
    discovery: Discovery
    pager: Pager
    deadline: Deadline
    kind: Kind
    version: str
    namespace: str
    labels: str
    action: str
    """The start of every error message."""

    def fetch_page(self, continue_token: str) -> Object:
        """Return the page for a continue token, or the first page if the token is empty."""
        response = self.pager.fetch(lambda limit: self._send(continue_token, limit))
        if response.status == HTTPStatus.GONE and continue_token:
            raise ContinueTokenExpired
        if response.status == HTTPStatus.NOT_FOUND:
            _raise_not_served(self.discovery, self.kind, self.action)
        answers.require_success(response, self.action)
        list_kind = f"{self.kind.name}List"
        return answers.parse_document(response, self.action, api_version(self.kind, self.version), list_kind)

    def _send(self, continue_token: str, limit: int) -> Response:
        parameters = {
            "limit": str(limit),
            "labelSelector": self.labels,
            "fieldSelector": self.kind.field_selector,
            "continue": continue_token,
        }
        query = urlencode({name: value for name, value in parameters.items() if value})
        path = f"{api_path(self.kind, self.version, self.namespace)}?{query}"
        handled_statuses = frozenset({HTTPStatus.NOT_FOUND, HTTPStatus.GONE})
        return self.calls.read(path, self.action, deadline=self.deadline, allowed_statuses=handled_statuses)


def _raise_not_served(discovery: Discovery, kind: Kind, action: str) -> NoReturn:
    """Raise NotServed for a 404 response that is about the resource type, not about a particular object.

    Such a 404 means that the kind was removed or moved. It never means that the list is empty.
    """
    discovery.invalidate(kind.group)
    raise NotServed(f"{action}: this kind is not served (HTTP 404): is its controller installed?")
