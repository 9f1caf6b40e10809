"""Remove the values that are not known yet from a Talos patch, so that talosctl can validate the rest.

A patch in git can contain placeholders, such as `${VIP}` or a value that SOPS has encrypted, which are replaced before
it is applied. Blanking them turns `{ip: "${VIP}", certSANs: [a, "${NAME}"]}` into `{ip: null, certSANs: [a]}`.
"""

import re

import yaml

NO_OP_PATCH = "machine: {}"
_DEFINING_KEYS = ("apiVersion", "kind", "op", "path", "from")
"""The keys without whose values the rest of a document, or of a JSON6902 operation, says nothing."""


def blank_placeholders(text: str, placeholder: re.Pattern[str]) -> str:
    """Return the patch with null for each value that has a placeholder, so that talosctl still checks its key.

    It works on YAML's nodes, because loading and dumping would change values such as `off` and `0o644`.
    """
    if not placeholder.search(text):
        return text
    try:
        documents = list(yaml.compose_all(text, yaml.SafeLoader))
        known_documents = [document for document in documents if not _is_unknown_entry(document, placeholder)]
        for document in known_documents:
            if isinstance(document, yaml.SequenceNode):
                document.value = [entry for entry in document.value if not _is_unknown_entry(entry, placeholder)]
            _blank_in_place(document, placeholder, visited=set())
        if not known_documents:
            return NO_OP_PATCH
        return str(yaml.serialize_all(known_documents))
    except (yaml.YAMLError, RecursionError):  # a placeholder may stand for several lines
        return NO_OP_PATCH


def _is_unknown_entry(node: yaml.Node, placeholder: re.Pattern[str]) -> bool:
    """Return whether a document or operation is a placeholder itself, or has one in a key such as `kind` or `op`."""
    if isinstance(node, yaml.MappingNode):
        for key, value in node.value:
            if key.value in _DEFINING_KEYS and _is_placeholder(value, placeholder):
                return True
    return _is_placeholder(node, placeholder)


def _is_placeholder(node: yaml.Node, placeholder: re.Pattern[str]) -> bool:
    if isinstance(node, yaml.MappingNode):  # YAML reads an unquoted `{{ .a }}` as a mapping whose key is a mapping
        return any(isinstance(key, yaml.MappingNode) for key, _ in node.value)
    return isinstance(node, yaml.ScalarNode) and bool(placeholder.search(node.value))


def _blank_in_place(node: yaml.Node, placeholder: re.Pattern[str], visited: set[int]) -> None:
    """Replace each placeholder below `node` with null, and drop the list items and keys that are placeholders."""
    if id(node) in visited:  # a YAML alias repeats a node, and can form a cycle
        return
    visited.add(id(node))

    if isinstance(node, yaml.SequenceNode):
        node.value = [item for item in node.value if not _is_placeholder(item, placeholder)]
        for item in node.value:
            _blank_in_place(item, placeholder, visited)
    elif isinstance(node, yaml.MappingNode):
        entries = []
        for key, value in node.value:
            if _is_placeholder(key, placeholder):
                continue
            if _is_placeholder(value, placeholder):
                entries.append((key, yaml.ScalarNode("tag:yaml.org,2002:null", "null")))
            else:
                _blank_in_place(value, placeholder, visited)
                entries.append((key, value))
        node.value = entries
