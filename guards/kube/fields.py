"""Strict accessors for JSON fields.

A wrong type raises Malformed, and the caller decides what an absent field means.

A parser that is given only a part, such as a condition, does not know which object it belongs to.
`attribute_to_object` finds the object, and rewrites the parser's error:

    before    ? ?/?: reason is '5', expected a string
    after     Machine default/cp-1: status.conditions[2].reason is '5', expected a string
"""

import re
from collections.abc import Iterable
from datetime import UTC, datetime, timedelta
from typing import Any, NamedTuple

from guards.kube.errors import Malformed
from guards.kube.ports import Object
from guards.shared.labels import Selector

_RFC_3339 = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d{1,9})?(Z|[+-]\d\d:\d\d)")
_MAX_REPLICAS = 10_000
MAX_SECONDS = 2**31 - 1  # the APIs store seconds as an int32
_MAX_QUOTED_CHARS = 80
_MAX_QUOTED_TIME_CHARS = 40


def describe_object(obj: Object) -> str:
    """Return `Kind namespace/name` for a message, with `?` for any missing part."""
    metadata = obj.get("metadata")
    if not isinstance(metadata, dict):
        metadata = {}
    return f"{obj.get('kind', '?')} {metadata.get('namespace', '?')}/{metadata.get('name', '?')}"


def field_error(obj: Object, problem: str, path: tuple[str, ...]) -> Malformed:
    """Return the error for a field of an object, or of a part of one. `problem` begins with the path."""
    return Malformed(describe_object(obj), problem, path, obj)


def _quote(value: object) -> str:
    return repr(str(value)[:_MAX_QUOTED_CHARS])


def get_field(obj: Object, *path: str) -> Any:
    """Return the value at the path, or None if any part is absent or null. Raise Malformed if a parent is no object."""
    return _get_typed(obj, path, object, "anything")


def _get_typed(obj: Object, path: tuple[str, ...], expected_type: type, type_description: str) -> Any:
    """Return the value at the path, or None if it is absent. Raise Malformed if it has another type."""
    value: Any = obj
    for key in path:
        try:
            value = value.get(key)
        except AttributeError:
            if value is None:  # a null entry of a list
                return None
            raise _parent_error(obj, path) from None
        if value is None:
            return None
    if type(value) is expected_type or expected_type is object:
        return value
    is_bool_for_int = expected_type is int and isinstance(value, bool)  # in Python, a bool is an int
    if not isinstance(value, expected_type) or is_bool_for_int:
        raise field_error(obj, f"{'.'.join(path)} is {_quote(value)}, expected {type_description}", path)
    return value


def _parent_error(obj: Object, path: tuple[str, ...]) -> Malformed:
    """Return the error for the first value on the path that is no object."""
    value: Any = obj
    parent_path: tuple[str, ...] = ()
    while isinstance(value, dict):
        parent_path = path[: len(parent_path) + 1]
        value = value[parent_path[-1]]
    return field_error(obj, f"{'.'.join(parent_path)} is {type(value).__name__}, expected an object", parent_path)


def get_str(obj: Object, *path: str) -> str:
    """Return the string at the path. Empty if it is absent."""
    return _get_typed(obj, path, str, "a string") or ""


def require_str(obj: Object, *path: str) -> str:
    """Return the string at the path. Raise Malformed if it is absent or empty."""
    value = get_str(obj, *path)
    if not value:
        raise field_error(obj, f"{'.'.join(path)} is missing", path)
    return value


def get_bool(obj: Object, *path: str) -> bool:
    """Return the boolean at the path, or False if it is absent."""
    return bool(_get_typed(obj, path, bool, "true or false"))


def get_int(obj: Object, *path: str) -> int | None:
    """Return the integer at the path, of any size, or None if it is absent."""
    value: int | None = _get_typed(obj, path, int, "a whole number")
    return value


def get_replicas(obj: Object, *path: str) -> int:
    """Return the replica count at the path, or 1 if it is absent, which is the default in all of these APIs."""
    value = get_int(obj, *path)
    if value is None:
        return 1
    if not 0 <= value <= _MAX_REPLICAS:
        raise field_error(obj, f"{'.'.join(path)} is {value}, expected 0 to {_MAX_REPLICAS}", path)
    return value


def get_int_or_str(obj: Object, *path: str) -> int | str | None:
    """Return the IntOrString at the path unchanged, or None if it is absent."""
    value = get_field(obj, *path)
    if value is None:
        return None
    if isinstance(value, int | str) and not isinstance(value, bool):
        return value
    raise field_error(obj, f"{'.'.join(path)} is {_quote(value)}, expected a number or a percentage", path)


def get_list(obj: Object, *path: str) -> list[Object]:
    """Return the list of objects at the path. Empty if it is absent."""
    value = get_field(obj, *path)
    if value is None:
        return []
    if not isinstance(value, list) or not all(isinstance(entry, dict) for entry in value):
        raise field_error(obj, f"{'.'.join(path)} is not a list of objects", path)
    return value


def get_str_list(obj: Object, *path: str) -> tuple[str, ...]:
    """Return the list of strings at the path. Empty if it is absent."""
    value = get_field(obj, *path)
    if value is None:
        return ()
    if not isinstance(value, list) or not all(isinstance(entry, str) for entry in value):
        raise field_error(obj, f"{'.'.join(path)} is not a list of strings", path)
    return tuple(value)


def get_dict(obj: Object, *path: str) -> Object:
    """Return the JSON object at the path. Empty if it is absent."""
    return _get_typed(obj, path, dict, "an object") or {}


def get_str_dict(obj: Object, *path: str) -> dict[str, str]:
    """Return the map of strings at the path. Empty if it is absent."""
    entries = get_dict(obj, *path)
    for key, value in entries.items():
        if not isinstance(value, str):
            raise field_error(obj, f"{'.'.join(path)}.{key} is {_quote(value)}, expected a string", path)
    return entries


def get_time(obj: Object, *path: str) -> datetime | None:
    """Return the RFC 3339 timestamp at the path in UTC, or None if it is absent."""
    value = get_str(obj, *path)
    if not value:
        return None
    if not _RFC_3339.fullmatch(value):
        raise field_error(
            obj, f"{'.'.join(path)} is {value[:_MAX_QUOTED_TIME_CHARS]!r}, expected an RFC 3339 timestamp", path
        )
    try:
        return datetime.fromisoformat(value).astimezone(UTC)
    except ValueError, OverflowError:  # an impossible date, such as day 45
        raise field_error(obj, f"{'.'.join(path)} is {value!r}, which is not a valid timestamp", path) from None


def get_duration(obj: Object, *path: str) -> timedelta | None:
    """Return the non-negative int32 number of seconds at the path as a duration, or None if it is absent."""
    value = get_int(obj, *path)
    if value is None:
        return None
    if not 0 <= value <= MAX_SECONDS:
        raise field_error(obj, f"{'.'.join(path)} is {value}, expected 0 to {MAX_SECONDS}", path)
    return timedelta(seconds=value)


def creation_time(obj: Object) -> datetime:
    """Return the object's `metadata.creationTimestamp`. Raise Malformed if it is absent."""
    require_str(obj, "metadata", "creationTimestamp")
    created_at = get_time(obj, "metadata", "creationTimestamp")
    assert created_at is not None
    return created_at


def spec_changed_at(obj: Object) -> datetime | None:
    """Return the latest time at which the object's spec may have changed, according to its managedFields.

    This is the newest timestamp of any field manager that owns spec fields. The spec may have changed earlier, because
    the timestamp also moves when that manager changes a label. Status updates have separate entries and do not count.
    """
    managers = get_list(obj, "metadata", "managedFields")
    times = (get_time(manager, "time") for manager in managers if _owns_spec(manager))
    return max((time for time in times if time is not None), default=None)


def _owns_spec(manager: Object) -> bool:
    return not get_str(manager, "subresource") and "f:spec" in get_dict(manager, "fieldsV1")


def field_changed_at(obj: Object, *path: str) -> datetime | None:
    """Return the latest time at which the field may have been set, according to the object's managedFields."""
    managers = get_list(obj, "metadata", "managedFields")
    times = (get_time(manager, "time") for manager in managers if _owns_field(get_dict(manager, "fieldsV1"), path))
    return max((time for time in times if time is not None), default=None)


def _owns_field(fields: Object, path: tuple[str, ...]) -> bool:
    for name in path:
        if f"f:{name}" not in fields:
            return False
        fields = get_dict(fields, f"f:{name}")
        if not fields:
            break  # an atomic parent is owned as a whole
    return True


def is_applied_by_argo_cd(obj: Object) -> bool:
    """Return whether Argo CD tracks the object, or has written to it."""
    managers = (get_str(manager, "manager") for manager in get_list(obj, "metadata", "managedFields"))
    return bool(get_annotation(obj, "argocd.argoproj.io/tracking-id")) or any(
        manager.startswith("argocd") for manager in managers
    )


def is_deleting(obj: Object) -> bool:
    return get_time(obj, "metadata", "deletionTimestamp") is not None


def get_label(obj: Object, key: str) -> str | None:
    """Return a label's value, or None if the object does not have it."""
    return get_metadata_map(obj, "labels").get(key)


def get_annotation(obj: Object, key: str) -> str | None:
    """Return an annotation's value, or None if the object does not have it."""
    return get_metadata_map(obj, "annotations").get(key)


def get_metadata_map(obj: Object, field: str) -> dict[str, str]:
    """Return `metadata.labels` or `metadata.annotations`. Empty if absent."""
    return get_str_dict(obj, "metadata", field)


def get_selector(obj: Object, *path: str) -> Selector:
    """Return the label selector at the path, or an empty selector if it is absent."""
    expressions = []
    for expression in get_list(obj, *path, "matchExpressions"):
        key = get_str(expression, "key")
        operator = get_str(expression, "operator")
        expressions.append((key, operator, get_str_list(expression, "values")))
    return Selector(get_str_dict(obj, *path, "matchLabels"), tuple(expressions))


def get_controller_ref(obj: Object) -> Object | None:
    """Return the owner reference with `controller: true`, or None. Raise Malformed if there are several."""
    references = get_list(obj, "metadata", "ownerReferences")
    controllers = [owner for owner in references if owner.get("controller") is True]
    if len(controllers) > 1:
        raise Malformed(f"{describe_object(obj)}: has {len(controllers)} controllers, expected at most one")
    return controllers[0] if controllers else None


class Owner(NamedTuple):
    """The kind and UID of an object's controller. Both are empty if it has none."""

    kind: str
    uid: str


def get_owner(obj: Object) -> Owner:
    reference = get_controller_ref(obj) or {}
    return Owner(get_str(reference, "kind"), get_str(reference, "uid"))


def attribute_to_object(error: Malformed, objects: Iterable[Object]) -> Malformed:
    """Return the error with the object and full path of its field, or unchanged if none of `objects` has that part."""
    if error.path_root is None:
        return error
    for item in objects:
        if path := _path_to(error.path_root, item):
            return Malformed(describe_object(item), f"{path.removeprefix('.')}.{error.problem}", error.field_path)
    return error


def _path_to(part: object, value: object) -> str:
    """Return a path such as `.status.conditions[2]`. Empty unless `part` itself, not a copy, is inside `value`."""
    if isinstance(value, dict):
        children = {f".{key}": child for key, child in value.items()}
    elif isinstance(value, list):
        children = {f"[{index}]": child for index, child in enumerate(value)}
    else:
        return ""

    for segment, child in children.items():
        if child is part:
            return segment
        if rest := _path_to(part, child):
            return segment + rest
    return ""
