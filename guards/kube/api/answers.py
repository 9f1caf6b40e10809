"""Interpret the API server's responses. Only a document of exactly the expected kind is a success."""

from typing import Any

from guards.kube.api.strict import parse
from guards.kube.api.transport import Response
from guards.kube.errors import (
    Conflict,
    Forbidden,
    Invalid,
    KubeError,
    NotFound,
    NotServed,
    Unauthenticated,
    Unreachable,
)
from guards.kube.ports import Object
from guards.shared.text import printable

TRANSIENT = frozenset({429, 500, 502, 503, 504})
"""The HTTP statuses after which a read is retried."""

_ERRORS: dict[int, type[KubeError]] = {400: Invalid, 401: Unauthenticated, 403: Forbidden, 404: NotFound, 409: Conflict}
_ERRORS |= {422: Invalid}

TEXT_LIMIT = 600
"""The maximum number of characters of the API server's message that an error keeps."""


def success(answer: Response, what: str) -> Response:
    """Return the response if its status is 2xx, otherwise raise the matching error."""
    if not 200 <= answer.status < 300:
        raise failure(answer, what)
    return answer


def document(answer: Response, what: str, api_version: str, kind: str) -> Object:
    """Return a 2xx response's body as an object of this kind. Raise Unreachable if it is anything else."""
    return _of_kind(_mapping(answer, what, kind), what, api_version, kind)


def deleted(answer: Response, what: str, api_version: str, kind: str, uid: str) -> None:
    """Verify the response to a delete: a success Status, or the object with this UID if finalizers still hold it."""
    body = _mapping(answer, what, kind)
    if (body.get("apiVersion"), body.get("kind"), body.get("status")) == ("v1", "Status", "Success"):
        return
    seen = metadata(_of_kind(body, what, api_version, kind), what, "").get("uid")
    if seen != uid:
        raise Unreachable(f"{what}: the answer is a {kind} of UID {_plain(str(seen))}, expected {uid}")


def _mapping(answer: Response, what: str, kind: str) -> Object:
    try:
        body = parse(answer.body)
    except ValueError as error:
        raise Unreachable(f"{what}: the answer is not the JSON of a {kind}: {_plain(str(error))}") from error
    if not isinstance(body, dict):
        raise Unreachable(f"{what}: the answer is {_plain(repr(body))}, expected a {kind}")
    return body


def _of_kind(body: Object, what: str, api_version: str, kind: str) -> Object:
    seen = (body.get("apiVersion"), body.get("kind"))
    if seen != (api_version, kind):
        is_a = _plain(f"{seen[1]} ({seen[0]})")
        detail = f": {_plain(str(body['message']))}" if body.get("message") else ""
        raise Unreachable(f"{what}: the answer is a {is_a}, expected {kind} ({api_version}){detail}")
    return body


def resource(answer: Response, what: str, kind: str) -> str:
    """Return a kind's resource name from an APIResourceList. Empty if the kind is not listed."""
    listed = document(answer, what, "v1", "APIResourceList").get("resources")
    if not isinstance(listed, list) or not all(isinstance(each, dict) for each in listed):
        raise Unreachable(f"{what}: resources is {_plain(repr(listed))}, expected a list of objects")
    named = (str(each.get("name")) for each in listed if each.get("kind") == kind)
    return next((name for name in named if "/" not in name), "")  # not its subresources


def failure(answer: Response, what: str) -> KubeError:
    """Return the error for a non-2xx status, including the API server's message."""
    error = _ERRORS.get(answer.status, Unreachable)
    message = _message(answer.body) or "no message"
    if error is Unauthenticated:
        message = f"{message} (credentials refused or expired)"
    return error(f"{what}: HTTP {answer.status}: {message}")


def refusal(answer: Response, what: str, doubt: str) -> KubeError:
    """Return the error for a write that got a non-2xx status.

    The message begins with `what`, or with `doubt` if the write may have been applied despite the error.
    """
    error = failure(answer, what)
    if answer.status == 429:
        return Unreachable(f"{error}; not applied: repeat the safety checks")
    if answer.status == 404 and missing_name(answer) is None:
        return NotServed(f"{error}; is the controller of this kind installed?")
    return failure(answer, doubt) if isinstance(error, Unreachable) else error


def missing_name(answer: Response) -> str | None:
    """Return the name of the object that a 404 reports as missing, or None if the path itself is not served."""
    try:
        status = parse(answer.body)
    except ValueError:
        return None
    details = status.get("details") if isinstance(status, dict) else None
    name = details.get("name") if isinstance(details, dict) else None
    return name if isinstance(name, str) and name else None


def metadata(item: Any, what: str, namespace: str) -> dict[str, Any]:
    """Return an object's metadata. Raise Unreachable if it has none or belongs to another namespace."""
    found = item.get("metadata") if isinstance(item, dict) else None
    if not isinstance(found, dict) or not isinstance(found.get("name"), str):
        raise Unreachable(f"{what}: an object has no metadata.name")
    if namespace and found.get("namespace") != namespace:
        raise Unreachable(f"{what}: got {found['name']} of namespace {found.get('namespace')}, asked for {namespace}")
    return found


def _message(body: bytes) -> str:
    try:
        status = parse(body)
    except ValueError:
        return _plain(body[:2000].decode(errors="replace"))
    return _plain(str(status.get("message") or status)) if isinstance(status, dict) else _plain(repr(status))


def _plain(text: str) -> str:
    return printable(text.strip(), TEXT_LIMIT)
