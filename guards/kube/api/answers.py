"""Interpret the API server's responses. Only a document of exactly the expected kind is a success.

An unexpected response raises `Unreachable`, as no response does, because neither tells anything about the object.
"""

from guards.kube.access import CLUSTER_WIDE
from guards.kube.api.exchange import Response
from guards.kube.api.strict import parse_strict_json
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
from guards.shared.messages.text import printable

TRANSIENT_STATUSES = frozenset({429, 500, 502, 503, 504})  # a read is retried after these

_ERRORS_BY_STATUS: dict[int, type[KubeError]] = {
    400: Invalid,
    401: Unauthenticated,
    403: Forbidden,
    404: NotFound,
    409: Conflict,
    422: Invalid,
}

MAX_MESSAGE_CHARS = 600  # of the API server's message that an error keeps
_MAX_DECODED_BYTES = 2000  # of an error that is not JSON, such as a proxy's HTML page


def require_success(response: Response, action: str) -> Response:
    """Return the response if its status is 2xx, otherwise raise the matching error."""
    if not 200 <= response.status < 300:
        raise error_from_status(response, action)
    return response


def parse_document(response: Response, action: str, api_version: str, kind: str) -> Object:
    """Return a 2xx response's body as an object of this kind. Raise Unreachable if it is anything else."""
    return _require_kind(_parse_json_object(response, action, kind), action, api_version, kind)


def verify_deletion(response: Response, action: str, api_version: str, kind: str, uid: str) -> None:
    """Verify the response to a delete: a success Status, or the object with this UID if finalizers still hold it."""
    body = _parse_json_object(response, action, kind)
    if (body.get("apiVersion"), body.get("kind"), body.get("status")) == ("v1", "Status", "Success"):
        return

    obj = _require_kind(body, action, api_version, kind)
    actual_uid = require_metadata(obj, action, namespace=CLUSTER_WIDE).get("uid")  # accepts any namespace
    if actual_uid != uid:
        raise Unreachable(f"{action}: the answer is a {kind} of UID {_excerpt(str(actual_uid))}, expected {uid}")


def read_eviction_refusal(response: Response, action: str) -> str:
    """Return why an eviction was refused for now, or "" if it was accepted. Its causes name the budget."""
    if response.status != 429:
        parse_document(response, action, "v1", "Status")
        return ""
    match _parse_json_object(response, action, "Status"):
        case {"details": {"causes": [{"message": str(cause)}, *_]}}:
            return _excerpt(cause)
    return _error_message(response.body)


def _parse_json_object(response: Response, action: str, kind: str) -> Object:
    try:
        body = parse_strict_json(response.body)
    except ValueError as error:
        raise Unreachable(f"{action}: the answer is not the JSON of a {kind}: {_excerpt(str(error))}") from error
    if not isinstance(body, dict):
        raise Unreachable(f"{action}: the answer is {_excerpt(repr(body))}, expected a {kind}")
    return body


def _require_kind(body: Object, action: str, api_version: str, kind: str) -> Object:
    if (body.get("apiVersion"), body.get("kind")) != (api_version, kind):
        actual = _excerpt(f"{body.get('kind')} ({body.get('apiVersion')})")
        detail = f": {_excerpt(str(body['message']))}" if body.get("message") else ""
        raise Unreachable(f"{action}: the answer is a {actual}, expected {kind} ({api_version}){detail}")
    return body


def parse_group_versions(response: Response, action: str) -> tuple[str, ...]:
    """Return the versions that an APIGroup lists."""
    entries = parse_document(response, action, "v1", "APIGroup").get("versions")
    if isinstance(entries, list) and all(isinstance(entry, dict) and entry.get("version") for entry in entries):
        return tuple(str(entry["version"]) for entry in entries)
    raise Unreachable(f"{action}: versions is {entries!r:.80}, expected a list")


def find_resource_name(response: Response, action: str, kind: str) -> str:
    """Return a kind's resource name from an APIResourceList. Empty if the kind is not listed."""
    resources = parse_document(response, action, "v1", "APIResourceList").get("resources")
    if not isinstance(resources, list) or not all(isinstance(entry, dict) for entry in resources):
        raise Unreachable(f"{action}: resources is {_excerpt(repr(resources))}, expected a list of objects")
    for resource in resources:
        name = str(resource.get("name"))
        is_subresource = "/" in name  # `machines/status` has the same kind as `machines`
        if resource.get("kind") == kind and not is_subresource:
            return name
    return ""


def error_from_status(response: Response, action: str) -> KubeError:
    """Return the error for a non-2xx status, including the API server's message."""
    error_class = _ERRORS_BY_STATUS.get(response.status, Unreachable)
    message = _error_message(response.body) or "no message"
    if error_class is Unauthenticated:
        message = f"{message} (credentials refused or expired)"
    return error_class(f"{action}: HTTP {response.status}: {message}")


def error_from_write(response: Response, action: str, unknown_outcome: str) -> KubeError:
    """Return the error for a write that got a non-2xx status.

    The message begins with `action`, or with `unknown_outcome` if the write may have been applied despite the error.
    """
    error = error_from_status(response, action)
    if response.status == 429:  # the server throttles a request before it processes it
        return Unreachable(f"{error}; not applied: repeat the safety checks")
    if response.status == 404 and missing_object_name(response) is None:
        return NotServed(f"{error}; is the controller of this kind installed?")
    if isinstance(error, Unreachable):  # no clear rejection: a 504, for example, can follow a successful write
        return error_from_status(response, unknown_outcome)
    return error


def missing_object_name(response: Response) -> str | None:
    """Return the name of the object that a 404 reports as missing, or None if the path itself is not served."""
    try:
        status = parse_strict_json(response.body)
    except ValueError:
        return None
    match status:
        case {"details": {"name": str(name)}} if name:
            return name
        case _:
            return None


def require_metadata(obj: object, action: str, namespace: str) -> Object:
    """Return an object's metadata. Raise Unreachable if it has none or belongs to another namespace."""
    metadata = obj.get("metadata") if isinstance(obj, dict) else None
    if not isinstance(metadata, dict) or not isinstance(metadata.get("name"), str):
        raise Unreachable(f"{action}: an object has no metadata.name")
    if namespace and metadata.get("namespace") != namespace:
        raise Unreachable(
            f"{action}: got {metadata['name']} of namespace {metadata.get('namespace')}, asked for {namespace}"
        )
    return metadata


def _error_message(body: bytes) -> str:
    """Return the message in an error response: that of a Status object, or else the start of the body."""
    try:
        status = parse_strict_json(body)
    except ValueError:
        return _excerpt(body[:_MAX_DECODED_BYTES].decode(errors="replace"))
    if isinstance(status, dict):
        return _excerpt(str(status.get("message") or status))
    return _excerpt(repr(status))


def _excerpt(text: str) -> str:
    return printable(text.strip(), MAX_MESSAGE_CHARS)
