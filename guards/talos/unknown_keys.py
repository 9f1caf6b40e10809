"""Reduce the YAML that `talosctl` prints for an unknown key to a path without secrets, such as `machine.instal`."""

import json
import re
from collections.abc import Callable
from typing import Any

import yaml

from guards.talos.masking import SAFE_KEY

_DOCUMENT_TYPE = re.compile(r"error decoding document (?P<apiVersion>\w+)/(?P<kind>\w+)/")
"""Pattern that extracts a document's apiVersion and kind from a talosctl unknown-key error.

Both are safe to show, because talosctl checks keys only in documents of a kind that it knows.
"""
_MAX_KEY_DEPTH = 12
"""How deep to search for an unknown key. Each key on the path costs one call of talosctl."""


def first_unknown_key(heading: str, excerpt: str, knows_all_keys: Callable[[str], bool]) -> str:
    """Return the dotted path of the first unknown key in the YAML excerpt of a talosctl error, or "" if none is found.

    The excerpt also shows the keys nested under the unknown one. So the paths `a`, `a.b`, `a.b.c` are tried in turn,
    until `knows_all_keys` reports that talosctl does not recognize one.
    """
    try:
        node = yaml.compose(excerpt, yaml.SafeLoader)
    except (yaml.YAMLError, RecursionError):
        return ""

    type_match = _DOCUMENT_TYPE.match(heading)
    type_fields = type_match.groupdict() if type_match else {}
    kind_suffix = f" in {type_match['kind']}" if type_match else ""

    path: list[str | None] = []  # None stands for an item of a list
    while isinstance(node, yaml.CollectionNode) and node.value and len(path) < _MAX_KEY_DEPTH:
        if isinstance(node, yaml.SequenceNode):
            non_empty_elements = (element for element in node.value if element.value)
            node = next(non_empty_elements, node.value[0])
            path.append(None)
            continue

        key, node = node.value[0]
        path.append(str(key.value))
        trial_document = type_fields | _document_with(path)
        if not knows_all_keys(json.dumps(trial_document)):
            # In `{password: a,b}`, the rest of the value becomes a key without a value.
            if node.tag.endswith(":null"):
                path[-1] = "*"
            return _masked_path(path) + kind_suffix
    return ""


def _masked_path(path: list[str | None]) -> str:
    keys = [key for key in path if key is not None]
    return ".".join(key if SAFE_KEY.fullmatch(key) else "*" for key in keys)


def _document_with(path: list[str | None]) -> Any:
    """Return the smallest document that has this path: `["a", None, "b"]` gives `{"a": [{"b": None}]}`."""
    value: Any = None
    for key in reversed(path):
        value = [value] if key is None else {key: value}
    return value
