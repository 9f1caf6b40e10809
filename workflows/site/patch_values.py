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
from workflows.yamls.located import Node, Place

NOT_TEXT = re.compile(
    r"permissions|mode|defaultMode|mtu|port|debug|persist|wipe|dhcp|ignore|rbac|stableHostname|insecureSkipVerify"
    r"|enabled|disabled|\w+Enabled|(allow|disable|rotate|skip)[A-Z]\w+"
)
"""Matches the names of Talos config fields that hold a boolean or number.

In these fields the spelling does not matter: `0o644` equals `420`.
"""
TEXT_MAPS = re.compile(r"sysctls|sysfs|env|environment|params|\w*([Ll]abels|[Aa]nnotations|Taints|Args|Headers|Tags)")
"""Matches the names of Talos config maps, such as `sysctls` or `nodeLabels`, whose values are all strings."""


@dataclass(frozen=True, slots=True)
class Respelled:
    place: Place
    key: str
    typed: str
    serialized: str


def respelled(document: Node) -> Iterator[Respelled]:
    """Yield the unquoted values in a Talos patch that would be written differently after parsing and re-serializing the
    YAML, such as `off` becoming `false`.
    """
    if document.entries():
        yield from _below(document, ())
    for operation in document.items():
        if value := operation.at("value"):
            keys = operation.text("path").split("/")
            yield from _below(value, tuple(key for key in keys if key not in ("", "-") and not key.isdecimal()))


def _below(node: Node, keys: tuple[str, ...]) -> Iterator[Respelled]:
    for key, child in node.entries().items():
        yield from _below(child, (*keys, key))
    for child in node.items():
        yield from _below(child, keys)
    if node.typed and not _spelling_is_irrelevant(keys):
        serialized = yamls.dump(node.value).splitlines()[0]
        if serialized != node.typed:
            yield Respelled(node.place, ".".join(keys), node.typed, serialized)


def _spelling_is_irrelevant(keys: tuple[str, ...]) -> bool:
    parent, key = ("", "", *keys)[-2:]
    return bool(NOT_TEXT.fullmatch(key)) and not TEXT_MAPS.fullmatch(parent)
