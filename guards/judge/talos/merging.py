"""Apply Talos patches to the part of a configuration that is known without generating it.

A value that no patch touches stays the same Node, so it can be traced to its patch. A path that is absent may be a
generated one, so only talosctl can reject it.

Source: configpatcher and merge in talos/pkg/machinery/config.
"""

from collections.abc import Mapping, Sequence

from guards.shared.located import Node

Documents = Mapping[tuple[str, str], Node]
"""The documents of a configuration by kind and name."""
MAIN = "", ""


class NotFollowed(Exception):
    """The result of a patch depends on generated values, or the patch is malformed."""


def patched(documents: Documents, patch: Node) -> Documents:
    """Return the documents after one document of a patch. Raises NotFollowed."""
    key = patch.text("kind"), patch.text("name") if patch.text("kind") else ""
    result = documents.get(key)
    if isinstance(patch.value, list):
        for operation in patch.items():
            result = _operated(result or Node({}, patch.place), operation)
    elif isinstance(patch.value, dict):
        result = _merged(result, patch)
    else:
        raise NotFollowed
    return {each: node for each, node in {**documents, key: result}.items() if node is not None}


def _deletes(node: Node) -> bool:
    return node.text("$patch") == "delete"


def _merged(base: Node | None, patch: Node, name: str = "") -> Node | None:
    if _deletes(patch):
        return None
    if isinstance(patch.value, dict):
        old = base.entries() if base else {}
        new = old | {
            # An argument's values replace the earlier ones, even if they are a list or empty.
            key: node if name == "extraArgs" and not _deletes(node) else _merged(old.get(key), node, key)
            for key, node in patch.value.items()
        }
        kept = {key: node for key, node in new.items() if node is not None}
        only_deletes = patch.value and not kept and base is None
        return None if only_deletes else Node(kept, patch.place)
    if isinstance(patch.value, list):
        items = [*(base.items() if base else ()), *(each for each in patch.value if not _deletes(each))]
        for selector in filter(_deletes, patch.value):
            key = next((each for each in selector.entries() if each != "$patch"), "")
            items = [each for each in items if each.text(key) != selector.text(key)]
        return Node(items, patch.place)
    return base if patch.value in (None, "") else patch


def _operated(document: Node, operation: Node) -> Node:
    verb, path = operation.text("op"), _keys(operation.text("path"))
    value: Node | None = operation.entries().get("value") or Node(None, operation.place)
    if verb == "test":
        return document
    if verb in ("move", "copy"):
        source = _keys(operation.text("from"))
        if source and (value := _at(document, source)) is not None:
            document = _with(document, source, None, operation) if verb == "move" else document
        elif len(path) > 2 and not {"image", "registries", "files"} & set(path):
            value = Node("generated", operation.place)  # no rule depends on what it is
        else:
            raise NotFollowed
    elif verb not in ("add", "replace", "remove"):
        raise NotFollowed
    if not path:
        raise NotFollowed
    return _with(document, path, None if verb == "remove" else value, operation)


def _keys(pointer: str) -> list[str]:
    return [key.replace("~1", "/").replace("~0", "~") for key in pointer.split("/")[1:]]


def _index(key: str, length: int) -> int | None:
    return length if key == "-" else int(key) if key.isdecimal() and len(key) < 10 else None


def _at(node: Node | None, keys: Sequence[str]) -> Node | None:
    for key in keys:
        if node is not None:
            index = _index(key, len(node.items())) if isinstance(node.value, list) else None
            node = node.at(key if index is None else index)
    return node


def _with(node: Node | None, keys: Sequence[str], value: Node | None, operation: Node) -> Node:
    """Return `node` with the value at the path, or without it if `value` is None."""
    key, *rest = keys
    if rest:
        below = _at(node, [key])
        if node is not None and below is None and value is None:
            return node
        value = _with(below, rest, value, operation)
    items = node.items() if node else []
    index = _index(key, len(items))
    if index is not None and (node is None or isinstance(node.value, list)):
        inserts = value is not None and not rest and operation.text("op") != "replace"
        return Node([*items[:index], *filter(None, [value]), *items[index + (not inserts) :]], operation.place)
    entries = {**(node.entries() if node else {}), key: value}
    return Node({name: each for name, each in entries.items() if each is not None}, operation.place)
