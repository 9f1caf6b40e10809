"""JSON6902 patches, as kustomize's library (evanphx/json-patch 4) applies them. Source locations are kept."""

from typing import Any

from guards.judge.talos.patches import JSON6902_VERBS
from workflows.verify.kustomize.merge import KustomizeError
from workflows.yamls.located import YamlNode
from workflows.yamls.reading import YamlLimitExceeded

MAX_COPIED_VALUES = 100_000
"""The maximum number of values that one JSON patch operation may copy.

Without a limit, repeatedly copying a value into itself would double its size each time.
"""


def apply_json6902_patch(target: YamlNode, operations: YamlNode) -> YamlNode:
    """Apply JSON6902 operations to an object and return the result. Raises KustomizeError."""
    for operation in operations.value:
        target = _apply_operation(target, operation)
    return target


def _apply_operation(target: YamlNode, operation: YamlNode) -> YamlNode:
    verb = operation.text("op")
    if verb not in JSON6902_VERBS or "path" not in operation.entries():
        raise KustomizeError(
            f"operation {verb!r} on {operation.text('path')!r}, expected {', '.join(JSON6902_VERBS)} and a path"
        )

    path = _parse_pointer(operation.text("path"))
    value = operation.entries().get("value", YamlNode(None, operation.place))

    # Both are an `add` of the value at `from`. A `move` first removes it there.
    if verb in ("move", "copy"):
        origin = _parse_pointer(operation.text("from"))
        value = _get(target, origin)
        if _count_values(value) > MAX_COPIED_VALUES:
            raise YamlLimitExceeded(f"{MAX_COPIED_VALUES:,} values that one operation copies")
        if verb == "move":
            target = _set_or_remove(target, origin, None)
        verb = "add"

    if verb == "test":
        if not path or not _is_json_equal(_get(target, path), value):
            raise KustomizeError(f"test of {operation.text('path')!r} fails")
        return target

    if not path:
        raise KustomizeError(f"operation {verb!r} on the whole object is not one that verify can follow")
    if verb == "remove":
        return _set_or_remove(target, path, None)
    return _set_or_remove(target, path, value, insert=verb == "add")


def _count_values(node: YamlNode) -> int:
    children = node.items() or node.entries().values()
    return 1 + sum(_count_values(child) for child in children)


def _parse_pointer(path: str) -> list[str]:
    """Split a JSON pointer such as `/spec/a~1b` into keys. In a key, `~1` stands for `/` and `~0` for `~`."""
    return [part.replace("~1", "/").replace("~0", "~") for part in path.split("/")[1:]]


def _get(node: YamlNode, path: list[str]) -> YamlNode:
    """Return the node at the path. A missing last key gives null, as in evanphx/json-patch."""
    for depth, key in enumerate(path, start=1):
        is_last = depth == len(path)
        if isinstance(node.value, list):
            node = node.value[_parse_index(node, key)]
        elif isinstance(node.value, dict) and (key in node.value or is_last):
            node = node.value.get(key, YamlNode(None, node.place))
        else:
            raise KustomizeError(f"there is nothing at {key!r}")
    return node


def _parse_index(node: YamlNode, key: str, *, allow_end: bool = False) -> int:
    """Parse a list index; negative ones count from the end. `allow_end` admits the position after the last item."""
    size = len(node.value) + 1 if allow_end else len(node.value)
    try:
        index = int(key)
    except ValueError as error:
        raise KustomizeError(f"there is no item {key!r}") from error
    if not -size <= index < size:
        raise KustomizeError(f"there is no item {key!r}")
    return index % size


def _set_or_remove(node: YamlNode, path: list[str], value: YamlNode | None, *, insert: bool = False) -> YamlNode:
    """Return a copy of the YAML node with `value` set at `path`. If `value` is None, remove the entry at `path`.

    In a list, the value replaces an item unless `insert` is true.

    As in evanphx/json-patch, the JSON patch operation `replace` also works on a key that does not exist.
    """
    key, *rest = path
    if isinstance(node.value, list):
        return _set_or_remove_item(node, key, rest, value, insert)

    key_must_exist = bool(rest) or value is None
    if not isinstance(node.value, dict) or (key_must_exist and key not in node.value):
        raise KustomizeError(f"there is nothing at {key!r}")

    content = dict(node.value)
    if rest:
        content[key] = _set_or_remove(content[key], rest, value, insert=insert)
    elif value is None:
        del content[key]
    else:
        content[key] = value
    return YamlNode(content, node.place)


def _set_or_remove_item(node: YamlNode, key: str, rest: list[str], value: YamlNode | None, insert: bool) -> YamlNode:
    """Do what `_set_or_remove` does, for a list. The key `-` means the position after the last item."""
    content = list(node.value)
    if rest:
        index = _parse_index(node, key)
        content[index] = _set_or_remove(content[index], rest, value, insert=insert)
    elif value is None:
        del content[_parse_index(node, key)]
    elif insert:
        index = len(content) if key == "-" else _parse_index(node, key, allow_end=True)
        content.insert(index, value)
    else:
        content[_parse_index(node, key)] = value
    return YamlNode(content, node.place)


def _is_json_equal(node: YamlNode, other: YamlNode) -> bool:
    """Return whether two nodes are equal as JSON, where 1 differs from true."""
    return bool(_tag_booleans(node.to_python()) == _tag_booleans(other.to_python()))


def _tag_booleans(value: Any) -> Any:
    """Pair each scalar with whether it is a boolean, because in Python `True == 1`."""
    if isinstance(value, dict):
        return {key: _tag_booleans(child) for key, child in value.items()}
    if isinstance(value, list):
        return [_tag_booleans(child) for child in value]
    return isinstance(value, bool), value
