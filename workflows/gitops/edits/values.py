"""Operations on the plain data of a manifest, which may have any shape."""

from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from guards.shared.durations import parse_go_seconds

FieldPath = tuple[str | int, ...]
_PLACEHOLDER_MARKERS = ("${", "ENC[", "<path:")
"""The beginnings of a Flux or clusterctl variable, a SOPS-encrypted value, and an Argo CD Vault plugin reference."""


def value_at(value: Any, *path: str | int) -> Any:
    """Return the value at the path, or None if there is none."""
    for key in path:
        if isinstance(value, dict):
            value = value.get(key)
        elif isinstance(value, list) and isinstance(key, int) and key < len(value):
            value = value[key]
        else:
            return None
    return value


def dict_at(value: Any, *path: str | int) -> dict[str, Any]:
    content = value_at(value, *path)
    return content if isinstance(content, dict) else {}


def list_at(value: Any, *path: str | int) -> list[Any]:
    content = value_at(value, *path)
    return content if isinstance(content, list) else []


def with_value(value: Any, path: tuple[str, ...], content: Any) -> Any:
    """Return a copy with `content` at the path. None removes the field."""
    if not path:
        return content
    key = path[0]
    new_child = with_value(value_at(value, key), path[1:], content)
    if new_child is not None:
        return dict_at(value) | {key: new_child}
    if isinstance(value, dict):
        return {name: child for name, child in value.items() if name != key}
    return value


def with_defaults(value: Any, defaults: Any) -> Any:
    """Return the value with `defaults` filled in, recursively, wherever a field is absent or an empty string."""
    if isinstance(value, dict) and isinstance(defaults, dict):
        return value | {key: with_defaults(value.get(key), default) for key, default in defaults.items()}
    return defaults if value in (None, "") else value


def normalize_duration(value: Any) -> Any:
    """Return the seconds of a Go duration that has a unit, such as `1m`, and any other value as it is."""
    if isinstance(value, str) and value != "0":
        with suppress(ValueError):
            return int(parse_go_seconds(value))
    return value


def has_placeholder(value: object) -> bool:
    """Return whether the value holds a variable or a secret that is filled in before the manifest is applied."""
    return isinstance(value, str) and any(marker in value for marker in _PLACEHOLDER_MARKERS)


def find_differences(new: Any, old: Any, path: FieldPath = ()) -> Iterator[FieldPath]:
    """Yield the path of each difference. A field that is null counts as absent."""
    if type(new) is not type(old):
        yield path
    elif isinstance(new, dict):
        for key in new | old:
            yield from find_differences(new.get(key), old.get(key), (*path, key))
    elif isinstance(new, list) and len(new) == len(old):  # after an insertion, all later items would differ
        for index, (item, old_item) in enumerate(zip(new, old, strict=True)):
            yield from find_differences(item, old_item, (*path, index))
    elif new != old:
        yield path


def format_field_path(path: FieldPath) -> str:
    """Format a path like `spec.files[0].path`."""
    return "".join(f"[{key}]" if isinstance(key, int) else f".{key}" for key in path).removeprefix(".")
