"""Apply Talos patches to the part of a configuration that is known without generating it.

A patch is either a list of JSON6902 operations, or a partial configuration that is merged in. Mappings are merged by
key, lists are appended, and `$patch: delete` removes a value:

    configuration   {certSANs: [a], install: {disk: /dev/sda}}
    patch           {certSANs: [b], install: {$patch: delete}}
    result          {certSANs: [a, b]}

Unchanged values are not copied, so each value of the result can be traced to the patch that set it.

Source: configpatcher and merge in talos/pkg/machinery/config.
"""

from collections.abc import Mapping
from typing import TypeVar

from guards.judge.talos.json6902 import UnpredictablePatch, apply_operation
from guards.shared.located import YamlNode

Documents = Mapping[tuple[str, str], YamlNode]
"""The documents of a configuration by kind and name."""
MAIN_DOCUMENT = "", ""
"""The key of the main document, which has neither a kind nor a name."""
UNNAMED = ""
"""The name in the key of a document that has only a kind, such as the HostnameConfig."""

_Key = TypeVar("_Key")


def apply_talos_patch(documents: Documents, patch: YamlNode) -> Documents:
    """Return the documents after one document of a patch. Raises UnpredictablePatch."""
    kind = patch.text("kind")
    key = (kind, patch.text("name")) if kind else MAIN_DOCUMENT
    document = documents.get(key)
    if isinstance(patch.value, list):
        for operation in patch.items():
            if document is None:
                document = YamlNode({}, patch.place)
            document = apply_operation(document, operation)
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


def _set_or_delete(entries: dict[_Key, YamlNode], key: _Key, value: YamlNode | None) -> None:
    if value is None:
        entries.pop(key, None)
    else:
        entries[key] = value
