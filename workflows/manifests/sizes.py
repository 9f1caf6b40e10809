"""The size limits of exported objects, and how long lists are split to stay within them."""

import json
from collections.abc import Iterable, Iterator, Sequence

from workflows.manifests.metadata import Manifest

KIB = 1024
MAX_OBJECT_BYTES = 250 * KIB
"""The size limit for an exported object.

Client-side apply copies the object into an annotation. All annotations together may have 256 KiB, and other tools need
some of that.
"""
MAX_EVENTS_OBJECT_BYTES = 92 * KIB
"""Size limit for a Sensor or EventSource.

Argo Events passes it to its pod as base64 in one environment variable, which Linux limits to 128 KiB.
"""
_MAX_SETTINGS_BYTES = 32 * KIB
"""The size limit for one cluster's run parameters.

Argo passes all of a step's inputs to its pod in one environment variable of limited size. That variable holds two
copies of the parameters, and escaped quotes make one copy even larger.
"""
_MAX_CEL_CHARS = 100_000  # of one expression


def json_size(value: object) -> int:
    """Return the size in bytes of a value in Go's JSON encoding, which escapes `<`, `>` and `&`."""
    text = json.dumps(value, separators=(",", ":"))
    escaped_count = sum(map(text.count, "<>&"))
    return len(text) + 5 * escaped_count  # each becomes an escape of six characters


def split_by_count[T](items: Sequence[T], max_count: int) -> list[Sequence[T]]:
    """Split a list, in order, into parts of at most `max_count` items."""
    return [items[start : start + max_count] for start in range(0, len(items), max_count)]


def split_by_size[T](items: Iterable[tuple[T, object]], max_bytes: int) -> list[list[T]]:
    """Split the items, in order, into groups that each fit into one Kubernetes object of `max_bytes` bytes.

    Each item comes paired with the content that it adds to the object, which determines its size.
    """
    parts: list[list[T]] = []
    free_bytes = 0  # so that the first item starts a part
    for item, content in items:
        item_bytes = json_size(content) + 1  # with the comma after it
        if item_bytes > free_bytes:
            parts.append([])
            free_bytes = max_bytes - KIB  # for the object's metadata and other fields
        parts[-1].append(item)
        free_bytes -= item_bytes
    return parts


def assign_batch_names[T](name: str, parts: Iterable[T]) -> Iterator[tuple[str, T]]:
    """Name the parts `name`, `name-2`, `name-3` and so on, so that the first keeps its name when the fleet grows."""
    for number, part in enumerate(parts, start=1):
        suffix = "" if number == 1 else f"-{number}"
        yield name + suffix, part


def describe_exceeded_limit(manifest: Manifest) -> str:
    """Return a message describing the size limit that this manifest exceeds, or "" if it exceeds none."""
    total_bytes = json_size(manifest)
    if total_bytes > MAX_OBJECT_BYTES:
        return f"has {total_bytes:,} bytes; kubectl apply can store {MAX_OBJECT_BYTES:,}"
    if manifest["kind"] in ("Sensor", "EventSource") and total_bytes > MAX_EVENTS_OBJECT_BYTES:
        return f"has {total_bytes:,} bytes; its pod cannot start with more than {MAX_EVENTS_OBJECT_BYTES:,}"

    if manifest["kind"] == "ValidatingAdmissionPolicy":
        variables = manifest["spec"].get("variables", ())
        longest = max((len(variable["expression"]) for variable in variables), default=0)
        if longest > _MAX_CEL_CHARS:
            return f"has an expression of {longest:,} characters; CEL accepts {_MAX_CEL_CHARS:,}"

    if manifest["kind"] == "ConfigMap":
        settings_bytes = json_size(manifest["data"].get("siteValues"))
        if settings_bytes > _MAX_SETTINGS_BYTES:
            return f"has {settings_bytes:,} bytes of settings; a step can be given {_MAX_SETTINGS_BYTES:,}"
    return ""
