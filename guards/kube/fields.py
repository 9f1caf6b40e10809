"""Strict accessors for JSON fields.

A wrong type raises Malformed, and the caller decides what an absent field means.
"""

import re
from datetime import UTC, datetime, timedelta
from typing import Any, NamedTuple

from guards.kube.errors import Malformed
from guards.kube.ports import Object
from guards.shared.labels import Selector

_RFC_3339 = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d{1,9})?(Z|[+-]\d\d:\d\d)")
MAX_REPLICAS = 10_000
MAX_SECONDS = 2**31 - 1


def describe_object(item: Object) -> str:
    """Return `Kind namespace/name` for a message, with `?` for any missing part."""
    metadata = item.get("metadata")
    if not isinstance(metadata, dict):
        metadata = {}
    return f"{item.get('kind', '?')} {metadata.get('namespace', '?')}/{metadata.get('name', '?')}"


def field_error(item: Object, problem: str, path: tuple[str, ...]) -> Malformed:
    """Return the error for a field of an object, or of a part of one. `problem` begins with the path."""
    return Malformed(describe_object(item), problem, path, item)


def get_field(item: Object, *path: str) -> Any:
    """Return the value at the path, or None if a part of it is absent or null.

    Raise Malformed if a parent is no object.
    """
    value: Any = item
    for depth, key in enumerate(path):
        if value is None:
            return None
        if not isinstance(value, dict):
            parent = path[:depth]
            raise field_error(item, f"{'.'.join(parent)} is {type(value).__name__}, expected an object", parent)
        value = value.get(key)
    return value


def _get_typed(item: Object, path: tuple[str, ...], expected_type: type, type_description: str) -> Any:
    """Return the value at the path, or None if it is absent. Raise Malformed if it has another type."""
    value = get_field(item, *path)
    if value is None:
        return None
    is_bool_for_int = expected_type is int and isinstance(value, bool)  # in Python, a bool is an int
    if not isinstance(value, expected_type) or is_bool_for_int:
        raise field_error(item, f"{'.'.join(path)} is {str(value)[:80]!r}, expected {type_description}", path)
    return value


def get_str(item: Object, *path: str) -> str:
    """Return the string at the path. Empty if it is absent."""
    return _get_typed(item, path, str, "a string") or ""


def require_str(item: Object, *path: str) -> str:
    """Return the string at the path. Raise Malformed if it is absent or empty."""
    value = get_str(item, *path)
    if not value:
        raise field_error(item, f"{'.'.join(path)} is missing", path)
    return value


def get_bool(item: Object, *path: str) -> bool:
    """Return the boolean at the path, or False if it is absent."""
    return bool(_get_typed(item, path, bool, "true or false"))


def get_int(item: Object, *path: str) -> int | None:
    """Return the integer at the path, of any size, or None if it is absent."""
    value: int | None = _get_typed(item, path, int, "a whole number")
    return value


def get_replicas(item: Object, *path: str) -> int:
    """Return the replica count at the path, or 1 if it is absent, which is the default in all of these APIs."""
    value = get_int(item, *path)
    if value is None:
        return 1
    if not 0 <= value <= MAX_REPLICAS:
        raise field_error(item, f"{'.'.join(path)} is {value}, expected 0 to {MAX_REPLICAS}", path)
    return value


def get_int_or_str(item: Object, *path: str) -> int | str | None:
    """Return the IntOrString at the path unchanged, or None if it is absent."""
    value = get_field(item, *path)
    if value is None or isinstance(value, str) or (isinstance(value, int) and not isinstance(value, bool)):
        return value
    raise field_error(item, f"{'.'.join(path)} is {str(value)[:80]!r}, expected a number or a percentage", path)


def get_list(item: Object, *path: str) -> list[Object]:
    """Return the list of objects at the path. Empty if it is absent."""
    value = get_field(item, *path)
    if value is None:
        return []
    if not isinstance(value, list) or not all(isinstance(entry, dict) for entry in value):
        raise field_error(item, f"{'.'.join(path)} is not a list of objects", path)
    return value


def get_str_list(item: Object, *path: str) -> tuple[str, ...]:
    """Return the list of strings at the path. Empty if it is absent."""
    value = get_field(item, *path)
    if value is None:
        return ()
    if not isinstance(value, list) or not all(isinstance(entry, str) for entry in value):
        raise field_error(item, f"{'.'.join(path)} is not a list of strings", path)
    return tuple(value)


def get_dict(item: Object, *path: str) -> Object:
    """Return the JSON object at the path. Empty if it is absent."""
    return _get_typed(item, path, dict, "an object") or {}


def get_time(item: Object, *path: str) -> datetime | None:
    """Return the RFC 3339 timestamp at the path in UTC, or None if it is absent."""
    value = get_str(item, *path)
    if not value:
        return None
    if not _RFC_3339.fullmatch(value):
        raise field_error(item, f"{'.'.join(path)} is {value[:40]!r}, expected an RFC 3339 timestamp", path)
    try:
        return datetime.fromisoformat(value).astimezone(UTC)
    except (ValueError, OverflowError):  # an impossible date, such as day 45
        raise field_error(item, f"{'.'.join(path)} is {value!r}, which is not a valid timestamp", path) from None


def creation_time(item: Object) -> datetime:
    """Return the object's `metadata.creationTimestamp`. Raise Malformed if it is absent."""
    require_str(item, "metadata", "creationTimestamp")
    created_at = get_time(item, "metadata", "creationTimestamp")
    assert created_at is not None
    return created_at


def spec_changed_at(item: Object) -> datetime | None:
    """Return the latest time at which the object's spec may have changed, according to its managedFields.

    This is the newest timestamp of any field manager that owns spec fields. The spec may have changed earlier, because
    the timestamp also moves when that manager changes a label. Status updates have separate entries and do not count.
    """
    managers = get_list(item, "metadata", "managedFields")
    times = (get_time(manager, "time") for manager in managers if _owns_spec(manager))
    return max((time for time in times if time is not None), default=None)


def _owns_spec(manager: Object) -> bool:
    return not get_str(manager, "subresource") and "f:spec" in get_dict(manager, "fieldsV1")


def is_deleting(item: Object) -> bool:
    """Return whether the object has a deletionTimestamp."""
    return get_time(item, "metadata", "deletionTimestamp") is not None


def get_duration(item: Object, *path: str) -> timedelta | None:
    """Return the non-negative int32 number of seconds at the path as a duration, or None if it is absent."""
    value = get_int(item, *path)
    if value is None:
        return None
    if not 0 <= value <= MAX_SECONDS:
        raise field_error(item, f"{'.'.join(path)} is {value}, expected 0 to {MAX_SECONDS}", path)
    return timedelta(seconds=value)


def get_label(item: Object, key: str) -> str | None:
    """Return a label's value, or None if the object does not have it."""
    return get_metadata_map(item, "labels").get(key)


def get_annotation(item: Object, key: str) -> str | None:
    """Return an annotation's value, or None if the object does not have it."""
    return get_metadata_map(item, "annotations").get(key)


def get_metadata_map(item: Object, field: str) -> dict[str, str]:
    """Return `metadata.labels` or `metadata.annotations`. Empty if absent."""
    return get_str_dict(item, "metadata", field)


def get_str_dict(item: Object, *path: str) -> dict[str, str]:
    """Return the map of strings at the path. Empty if it is absent."""
    entries = get_dict(item, *path)
    for key, value in entries.items():
        if not isinstance(value, str):
            raise field_error(item, f"{'.'.join(path)}.{key} is {str(value)[:80]!r}, expected a string", path)
    return entries


def get_selector(item: Object, *path: str) -> Selector:
    """Return the label selector at the path, or an empty selector if it is absent."""
    rows = get_list(item, *path, "matchExpressions")
    expressions = tuple((get_str(row, "key"), get_str(row, "operator"), get_str_list(row, "values")) for row in rows)
    return Selector(get_str_dict(item, *path, "matchLabels"), expressions)


def get_controller_ref(item: Object) -> Object | None:
    """Return the owner reference with `controller: true`, or None. Raise Malformed if there are several."""
    owners = [owner for owner in get_list(item, "metadata", "ownerReferences") if owner.get("controller") is True]
    if len(owners) > 1:
        raise Malformed(f"{describe_object(item)}: has {len(owners)} controllers, expected at most one")
    return owners[0] if owners else None


class Owner(NamedTuple):
    """The kind and UID of an object's controller. Both are empty if it has none."""

    kind: str
    uid: str


def get_owner(item: Object) -> Owner:
    """Return the kind and UID of the object's controller."""
    reference = get_controller_ref(item) or {}
    return Owner(get_str(reference, "kind"), get_str(reference, "uid"))
