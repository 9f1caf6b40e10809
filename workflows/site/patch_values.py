"""Detect unquoted values in a Talos patch that would change when `export` writes the patch out again.

In a patch written as a YAML mapping, `off`, `010` and `1.10` become `false`, `8` and `1.1`. Talos itself would keep the
original spelling in a text field.

The user must choose which value is meant. If `export` kept the spelling, it would change the patches of existing pools
and so replace their machines. It cannot always detect such a change from its earlier output.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass

from workflows.yamls import plain as yamls
from workflows.yamls.located import SourceLocation, YamlNode

NON_STRING_FIELDS = re.compile(
    r"permissions|mode|defaultMode|mtu|port|debug|persist|wipe|dhcp|ignore|rbac|stableHostname|insecureSkipVerify"
    r"|enabled|disabled|\w+Enabled|(allow|disable|rotate|skip)[A-Z]\w+"
)
"""Matches the names of Talos config fields that hold a boolean or number.

In these fields the spelling does not matter: `0o644` equals `420`.
"""
STRING_MAP_FIELDS = re.compile(
    r"sysctls|sysfs|env|environment|params|\w*([Ll]abels|[Aa]nnotations|Taints|Args|Headers|Tags)"
)
"""Matches the names of Talos config maps, such as `sysctls` or `nodeLabels`, whose values are all strings."""


@dataclass(frozen=True, slots=True)
class AlteredScalar:
    """An unquoted value whose spelling would change."""

    place: SourceLocation
    dotted_path: str
    original_text: str
    serialized_text: str


def find_altered_scalars(document: YamlNode) -> Iterator[AlteredScalar]:
    """Yield the unquoted values of a patch that serializing would change, as it turns `off` into `false`."""
    if document.entries():
        yield from _find_altered_below(document, ())

    # A patch that is a list consists of JSON6902 operations.
    for operation in document.items():
        if value := operation.at("value"):
            yield from _find_altered_below(value, _mapping_keys(operation.text("path")))


def _mapping_keys(json_pointer: str) -> tuple[str, ...]:
    """Return a path's keys without its list positions: `/machine/files/0` gives `machine` and `files`."""
    keys = []
    for segment in json_pointer.split("/"):
        is_list_position = segment == "-" or segment.isdecimal()  # `-` is the end of a list
        if segment and not is_list_position:
            keys.append(segment)
    return tuple(keys)


def _find_altered_below(node: YamlNode, keys: tuple[str, ...]) -> Iterator[AlteredScalar]:
    for key, child in node.entries().items():
        yield from _find_altered_below(child, (*keys, key))
    for child in node.items():
        yield from _find_altered_below(child, keys)

    if node.raw_text and not _is_non_string_field(keys):
        # YAML can end a lone scalar with the line `...`, which is not part of the value.
        serialized = yamls.dump(node.value).splitlines()[0]
        if serialized != node.raw_text:
            yield AlteredScalar(node.place, ".".join(keys), node.raw_text, serialized)


def _is_non_string_field(keys: tuple[str, ...]) -> bool:
    """Return whether Talos reads the field at this path as a boolean or a number."""
    key = keys[-1] if keys else ""
    parent = keys[-2] if len(keys) > 1 else ""
    return bool(NON_STRING_FIELDS.fullmatch(key)) and not STRING_MAP_FIELDS.fullmatch(parent)
