"""Apply Talos patches to the part of a configuration that is known without generating it.

A *strategic* patch is a partial configuration that is merged in. Mappings are merged by key, lists are appended, and
`$patch: delete` removes a value:

    configuration   {certSANs: [a], install: {disk: /dev/sda}}
    patch           {certSANs: [b], install: {$patch: delete}}
    result          {certSANs: [a, b]}

A *JSON6902* patch is a list of operations. Unlike in RFC 6902, an absent path is no error, because Talos may generate
it. Missing parents are created:

    configuration   {}
    operation       {op: add, path: /machine/certSANs/-, value: a}
    result          {machine: {certSANs: [a]}}

No document is modified. The nodes along a changed path are rebuilt, and get the file and line of the patch. Unchanged
values are not copied, so each value of the result can be traced to the patch that set it.

Source: configpatcher and merge in talos/pkg/machinery/config.
"""

from collections.abc import Mapping, Sequence

from guards.shared.located import YamlNode

Documents = Mapping[tuple[str, str], YamlNode]  # by kind and name
MAIN_DOCUMENT = "", ""  # the key of the main document, which has neither
UNNAMED = ""  # the name of a document that has only a kind, such as the HostnameConfig


_SECTION_DEPTH = 2  # the keys in the path of a section, such as `/machine/install`
_KEYS_READ_BY_RULES = ("image", "registries", "files")
_MAX_INDEX_DIGITS = 9  # no real list needs more, and `int` raises an error for a very long number


class UnpredictablePatch(Exception):
    """The result of a patch depends on generated values, or the patch is malformed."""


def apply_talos_patch(documents: Documents, patch: YamlNode) -> Documents:
    """Return the documents after one document of a patch. Raises UnpredictablePatch."""
    kind = patch.text("kind")
    key = (kind, patch.text("name")) if kind else MAIN_DOCUMENT
    document = documents.get(key)
    if isinstance(patch.value, list):
        for operation in patch.items():
            if document is None:
                document = YamlNode({}, patch.place)
            document = _apply_operation(document, operation)
    elif isinstance(patch.value, dict):
        document = _merge(document, patch)
    else:
        raise UnpredictablePatch

    result = dict(documents)
    _set_or_delete(result, key, document)
    return result


def _merge(base: YamlNode | None, patch: YamlNode, field: str = "") -> YamlNode | None:
    """Apply a strategic merge patch to the value of `field`. None stands for an absent value."""
    if _is_deletion(patch):
        return None
    if isinstance(patch.value, dict):
        return _merge_mapping(base, patch, field)
    if isinstance(patch.value, list):
        return _merge_list(base, patch)
    if patch.value in (None, ""):
        return base  # an empty value does not override an earlier one
    return patch


def _merge_mapping(base: YamlNode | None, patch: YamlNode, field: str) -> YamlNode | None:
    entries = dict(base.entries()) if base else {}
    for key, value in patch.entries().items():
        if field == "extraArgs" and not _is_deletion(value):
            entries[key] = value  # an argument's values replace the earlier ones, even if they are a list or empty
        else:
            _set_or_delete(entries, key, _merge(entries.get(key), value, key))
    if base is None and patch.value and not entries:
        return None  # a patch that only deletes does not create the parent of what it deletes
    return YamlNode(entries, patch.place)


def _merge_list(base: YamlNode | None, patch: YamlNode) -> YamlNode:
    """Append the patch's items, and then apply its deletions.

    A deletion selects by its first key: `{interface: eth0, $patch: delete}` removes each item with that interface.
    """
    items = list(base.items()) if base else []
    items += [item for item in patch.items() if not _is_deletion(item)]
    for selector in patch.items():
        if _is_deletion(selector):
            key = next((name for name in selector.entries() if name != "$patch"), "")
            items = [item for item in items if item.text(key) != selector.text(key)]
    return YamlNode(items, patch.place)


def _is_deletion(node: YamlNode) -> bool:
    return node.text("$patch") == "delete"


def _set_or_delete[Key](entries: dict[Key, YamlNode], key: Key, value: YamlNode | None) -> None:
    if value is None:
        entries.pop(key, None)
    else:
        entries[key] = value


def _apply_operation(document: YamlNode, operation: YamlNode) -> YamlNode:
    """Apply one JSON6902 operation. Raises UnpredictablePatch."""
    verb = operation.text("op")
    if verb == "test":
        return document
    path = _split_pointer(operation.text("path"))
    if not path:
        raise UnpredictablePatch

    if verb in ("add", "replace"):
        value = operation.entries().get("value") or YamlNode(None, operation.place)
        return _with_value(document, path, value, operation)
    if verb == "remove":
        return _without_value(document, path, operation)
    if verb in ("move", "copy"):
        return _move_or_copy(document, path, operation)
    raise UnpredictablePatch


def _move_or_copy(document: YamlNode, path: Sequence[str], operation: YamlNode) -> YamlNode:
    source_path = _split_pointer(operation.text("from"))
    value = _value_at(document, source_path) if source_path else None
    if value is None:
        # The source may be a value that Talos generates. A dummy can take its place, unless the target is a whole
        # section, or a field whose value a rule examines.
        is_whole_section = len(path) <= _SECTION_DEPTH
        if is_whole_section or any(key in _KEYS_READ_BY_RULES for key in path):
            raise UnpredictablePatch
        value = YamlNode("generated", operation.place)
    elif operation.text("op") == "move":
        document = _without_value(document, source_path, operation)
    return _with_value(document, path, value, operation)


def _with_value(node: YamlNode | None, path: Sequence[str], value: YamlNode, operation: YamlNode) -> YamlNode:
    """Return `node` with the value at the path. In a list, only `replace` overwrites an item; the others insert."""
    key, *child_path = path
    if not child_path:
        return _with_child(node, key, value, operation, overwrite=operation.text("op") == "replace")
    new_child = _with_value(_value_at(node, [key]), child_path, value, operation)
    return _with_child(node, key, new_child, operation, overwrite=True)


def _without_value(node: YamlNode, path: Sequence[str], operation: YamlNode) -> YamlNode:
    """Return `node` without the value at the path."""
    key, *child_path = path
    if not child_path:
        return _without_child(node, key, operation)
    child = _value_at(node, [key])
    if child is None:
        return node
    return _with_child(node, key, _without_value(child, child_path, operation), operation, overwrite=True)


def _with_child(node: YamlNode | None, key: str, value: YamlNode, operation: YamlNode, *, overwrite: bool) -> YamlNode:
    """Return `node` with one child set. An absent `node` becomes a list if the key is an index, or else a mapping."""
    index = _list_index(node, key)
    if index is None:
        entries = node.entries() if node else {}
        return YamlNode({**entries, key: value}, operation.place)

    items = list(node.items()) if node else []
    if overwrite and index < len(items):  # an index beyond the end may be that of a generated item
        items[index] = value
    else:
        items.insert(index, value)
    return YamlNode(items, operation.place)


def _without_child(node: YamlNode, key: str, operation: YamlNode) -> YamlNode:
    index = _list_index(node, key)
    if index is None:
        entries = dict(node.entries())
        entries.pop(key, None)
        return YamlNode(entries, operation.place)
    items = [item for position, item in enumerate(node.items()) if position != index]
    return YamlNode(items, operation.place)


def _value_at(node: YamlNode | None, path: Sequence[str]) -> YamlNode | None:
    for key in path:
        if node is None:
            return None
        index = _list_index(node, key)
        node = node.at(key if index is None else index)
    return node


def _list_index(node: YamlNode | None, key: str) -> int | None:
    """Return the position that `key` means in `node`, or None if it is a mapping's key. `-` means a list's end."""
    if node is not None and not isinstance(node.value, list):
        return None
    if key == "-":
        return len(node.items()) if node else 0
    if key.isdecimal() and len(key) <= _MAX_INDEX_DIGITS:
        return int(key)
    return None


def _split_pointer(pointer: str) -> list[str]:
    """Return the keys of a JSON pointer such as `/machine/install`, with the escapes of RFC 6901 undone."""
    escaped_keys = pointer.split("/")[1:]
    return [key.replace("~1", "/").replace("~0", "~") for key in escaped_keys]
