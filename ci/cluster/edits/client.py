"""Requests to the test cluster's API server over one kept connection per thread. kubectl would be too slow."""

import http.client
import json
import ssl
import threading
from typing import Any

from ci.cluster.settings import API_PORT, PKI, ClusterError

Object = dict[str, Any]
_local = threading.local()


class Rejected(ClusterError):
    """The API server or a webhook did not accept the object."""


def address(item: Object) -> str:
    return f"{collection(item['apiVersion'], item['kind'], item['metadata']['namespace'])}/{item['metadata']['name']}"


def collection(api_version: str, kind: str, namespace: str) -> str:
    return f"/apis/{api_version}/namespaces/{namespace}/{kind.lower()}s"


def apply(item: Object, last: Object) -> Object:
    """Update a spec as `kubectl apply` does after the manifest `last`, and return what is stored. Raises Rejected."""
    patch = {"spec": _with_removals(item["spec"], last["spec"])}
    return request("PATCH", f"{address(item)}?fieldValidation=Strict", patch, "application/merge-patch+json")


def _with_removals(new: Any, old: Any) -> Any:
    if not (isinstance(new, dict) and isinstance(old, dict)):
        return new
    return dict.fromkeys(old) | {key: _with_removals(value, old.get(key)) for key, value in new.items()}


def create(item: Object) -> Object:
    return request("POST", address(item).rpartition("/")[0], item)


def put_spec(item: Object) -> Object:
    """Replace the spec, and end the tracking of field owners, which needs conversions that are slow and can fail."""
    patch = [
        {"op": "replace", "path": "/spec", "value": item["spec"]},
        {"op": "add", "path": "/metadata/managedFields", "value": [{}]},
    ]
    return request("PATCH", address(item), patch, "application/json-patch+json")


def request(method: str, path: str, body: Any = None, form: str = "application/json") -> Object:
    if not hasattr(_local, "connection"):
        context = ssl.create_default_context(cafile=str(PKI / "ca.crt"))
        context.load_cert_chain(PKI / "admin.crt", PKI / "admin.key")
        _local.connection = http.client.HTTPSConnection("127.0.0.1", API_PORT, context=context, timeout=120)
    for _ in range(5):
        try:
            _local.connection.request(method, path, json.dumps(body) if body else None, {"Content-Type": form})
            found: Object = json.loads((answer := _local.connection.getresponse()).read())
        except OSError, http.client.HTTPException:
            _local.connection.close()
            continue
        if answer.status < 300:
            return found
        message = found.get("message", "")
        if answer.status in (400, 403, 422) or (answer.status == 500 and not _is_overload(message)):
            raise Rejected(message)
    raise ClusterError(f"{method} {path} failed five times; next: scripts/cluster status")


def _is_overload(message: str) -> bool:
    """A conversion that fails also gives status 500, and is a verdict. A webhook that does not answer is none."""
    return any(
        each in message.lower() for each in ("failed calling webhook", "deadline", "timed out", "timeout:", "eof")
    )
