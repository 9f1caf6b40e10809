"""A private YAML dumper and loader for the generated manifests and for rollout.yaml.

Importing Hera changes PyYAML's own dumpers, but not these classes. YAML 1.1 and 1.2 readers must agree on every scalar,
so any string that either could read as a boolean, a number or null is quoted.
"""

import re
from collections.abc import Hashable, Iterable
from functools import lru_cache
from typing import Any

import yaml

try:  # the same bytes in a tenth of the time; PyYAML's wheels have libyaml, a build from source may not
    from yaml import CSafeDumper as SafeDumper
    from yaml import CSafeLoader as SafeLoader
except ImportError:
    from yaml import SafeDumper, SafeLoader  # type: ignore[assignment]

_PLAIN = re.compile(r"[A-Za-z/](?:[\w.,/()=<>@+-]|:(?!\s|$)| (?![\s#]|$))*", re.ASCII)
"""Matches a string that needs no quotes: it starts with a letter or '/', and has no ': ', ' #' or trailing space."""

_UNFIT_FOR_A_BLOCK = re.compile(r"[ \t]\n|[ \t]$|^\s|\r|[^\x20-\x7e\n]")
"""Matches what a literal block could hide: leading or trailing white space, and anything but printable ASCII."""

_UNLIMITED_WIDTH = 2**31 - 1  # the largest C int, which is what libyaml takes
_RESERVED = frozenset({"y", "n", "yes", "no", "on", "off", "true", "false", "null"})


class _Dumper(SafeDumper):
    """A YAML dumper with block style, no anchors, no line wrapping, and keys in insertion order."""

    def ignore_aliases(self, data: object) -> bool:
        return True


def is_safe_unquoted(text: str) -> bool:
    """Return whether every YAML reader parses the unquoted text as a string."""
    return bool(_PLAIN.fullmatch(text)) and text.lower() not in _RESERVED


@lru_cache(4096)
def _style(text: str) -> str | None:
    if "\n" in text and not _UNFIT_FOR_A_BLOCK.search(text):
        return "|"
    return None if is_safe_unquoted(text) else '"'


def _represent_string(_: _Dumper, text: str) -> yaml.ScalarNode:
    return yaml.ScalarNode("tag:yaml.org,2002:str", text, style=_style(text))


_Dumper.add_representer(str, _represent_string)


def dump(document: object) -> str:
    """Serialize plain dicts, lists, strings, numbers and booleans as one YAML document."""
    return yaml.dump(document, Dumper=_Dumper, sort_keys=False, width=_UNLIMITED_WIDTH, allow_unicode=True)


def dump_all(documents: Iterable[object]) -> str:
    """Serialize several YAML documents, separated by `---`."""
    return "---\n".join(dump(document) for document in documents)


class _Loader(SafeLoader):
    """A YAML loader that rejects duplicate keys, of which PyYAML silently keeps the last."""

    def construct_mapping(self, node: yaml.MappingNode, deep: bool = False) -> dict[Hashable, Any]:
        seen: set[str] = set()
        for key, _ in node.value:
            if isinstance(key, yaml.ScalarNode) and key.value in seen:
                raise yaml.constructor.ConstructorError(None, None, f"key {key.value!r} is given twice", key.start_mark)
            seen.add(str(key.value))
        return super().construct_mapping(node, deep)


def load(text: str) -> Any:
    """Parse a single YAML document. Raises yaml.YAMLError with line and column."""
    return yaml.load(text, Loader=_Loader)  # noqa: S506 - a SafeLoader


def load_all(text: str) -> list[Any]:
    """Parse all YAML documents of a text. Raises yaml.YAMLError with line and column."""
    return list(yaml.load_all(text, Loader=_Loader))
