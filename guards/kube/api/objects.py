"""Address API objects in requests, and check that a response holds the object that was addressed."""

from collections.abc import Callable
from urllib.parse import quote

from guards.kube.access import Kind
from guards.kube.api import answers
from guards.kube.api.exchange import Response
from guards.kube.errors import Unreachable
from guards.kube.ports import Object


def api_path(kind: Kind, version: str, namespace: str, name: str = "") -> str:
    """Return the API path of a collection or object. An empty namespace means cluster-scoped, or all namespaces."""
    path = f"/apis/{kind.group}/{version}" if kind.group else f"/api/{version}"
    if namespace:
        path += f"/namespaces/{quote(namespace, safe='')}"
    path += f"/{kind.plural}"
    if name:
        path += f"/{quote(name, safe='')}"
    return path


def collection_key(kind: Kind, namespace: str) -> str:
    """Return the key under which a list's resourceVersion is tracked. It is the same for all API versions."""
    return api_path(kind, version="", namespace=namespace)


def api_version(kind: Kind, version: str) -> str:
    return f"{kind.group}/{version}" if kind.group else version


def qualified_name(namespace: str, name: str) -> str:
    return f"{namespace}/{name}" if namespace else name


def object_parser(kind: Kind, version: str, namespace: str, name: str) -> Callable[[Response, str], Object]:
    """Return a function that parses a successful response and checks that it holds the requested object.

    The kind and namespace must match. So must the name, unless `name` is empty.
    """

    def parse(response: Response, action: str) -> Object:
        obj = answers.parse_document(response, action, api_version(kind, version), kind.name)
        actual_name = answers.require_metadata(obj, action, namespace)["name"]
        if name and actual_name != name:
            raise Unreachable(f"{action}: the answer is {actual_name}")
        return obj

    return parse
