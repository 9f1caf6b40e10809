"""Parse YAML into nodes with source locations. Unknown tags are treated as data, and alias expansion is limited.

The nodes are built from libyaml's parser events, which is twice as fast as using libyaml's own nodes. libyaml stops at
1,000 levels of nesting.

All uses of an alias share one value. If each use got its own copy, nine lines of nested aliases would be enough to hang
the parser.
"""

import re
from collections.abc import Iterator
from functools import lru_cache
from typing import Any

import yaml

from guards.shared.located import Node, Place

_LOADER: Any = getattr(yaml, "CSafeLoader", yaml.SafeLoader)
_CORE = "tag:yaml.org,2002:"
_CONSTANTS: dict[str, Any] = {
    **dict.fromkeys(("", "~", "null", "Null", "NULL")),
    **dict.fromkeys(("yes", "Yes", "YES", "on", "On", "ON", "true", "True", "TRUE"), True),
    **dict.fromkeys(("no", "No", "NO", "off", "Off", "OFF", "false", "False", "FALSE"), False),
}
_OCTAL = re.compile(r"[-+]?0\d+")
_INTEGER = re.compile(r"[-+]?(?:0b[01_]+|0x[\da-fA-F_]+|0o[0-7_]+|[\d][\d_]*)")
_FLOAT = re.compile(r"[-+]?(?:\d[\d_]*\.[\d_]*(?:[eE][-+]?\d+)?|\.\d[\d_]*(?:[eE][-+]?\d+)?|\d[\d_]*[eE][-+]?\d+)")
_INFINITE = re.compile(r"([-+]?)\.(?:inf|Inf|INF)|\.(?:nan|NaN|NAN)")
_TYPES: dict[str, tuple[type, ...]] = {"int": (int,), "float": (float, int), "bool": (bool,), "null": (type(None),)}
"""The allowed Python types for each YAML core tag."""

DIGITS = 400
"""The maximum length of a YAML number, in characters. A longer one is parsed as a string, as in Kubernetes.

The limit also avoids integers of over 4,300 digits, which Python refuses to print.
"""
ALIASED = 100_000
"""The maximum number of values that one document's aliases may expand to. Typical files have a few hundred."""
VALUES = 3_000_000
"""The maximum number of YAML values in one verified repository: about 50,000 manifests, ten seconds and 400 MiB."""
LEVELS = 200
"""The maximum nesting depth of one document. Large CustomResourceDefinitions need a fraction of it."""


class TooMany(Exception):
    """Raised if the YAML files being read exceed a resource limit. The message names the limit."""


class NotYaml(Exception):
    def __init__(self, place: Place, reason: str) -> None:
        super().__init__(reason)
        self.place = place


class Budget:
    """A counter of how many more YAML values may be parsed before the limit is reached. Aliases count as expanded."""

    def __init__(self) -> None:
        self.left = VALUES


def documents(text: str, path: str, before: int = 0, budget: Budget | None = None) -> Iterator[Node]:
    """Yield the non-empty YAML documents in `text`. `before` is the number of lines that precede the text in its file.

    Raises NotYaml at the first invalid document, after yielding the earlier ones. Raises TooMany if a size limit is
    exceeded, and RecursionError if a document is nested more than LEVELS deep.
    """
    budget = budget or Budget()
    try:
        events = yaml.parse(text, Loader=_LOADER)
        for event in events:
            if isinstance(event, yaml.DocumentStartEvent):
                document = _Document(events, path, before, budget.left)
                node = document.root()
                budget.left -= document.size
                if node.value is not None:
                    yield node
    except yaml.MarkedYAMLError as error:
        # An unclosed quote or bracket is detected far below, so report where it opens.
        opens = error.context and re.search("quoted|flow", error.context)
        mark = error.context_mark if opens else error.problem_mark
        assert mark is not None
        place = Place(path, before + mark.line + 1)
        parts = (error.context, error.problem, _hint(text, mark.line))
        raise NotYaml(place, " ".join(part for part in parts if part)) from error
    except yaml.reader.ReaderError as error:
        line = before + text.encode()[: error.position].count(b"\n") + 1  # libyaml counts bytes
        raise NotYaml(Place(path, line), f"{error.reason} (character {error.character!r})") from error


def _hint(text: str, line_number: int) -> str:
    """Return a hint about a tab or no-break space on the error's line or the one before it. Empty if there is none."""
    lines = text.split("\n", line_number + 1)
    nearby = lines[max(line_number - 1, 0) : line_number + 1]
    if any(re.match(" *\t", line) for line in nearby):
        return "(a tab is used for indentation; use spaces)"
    if any("\xa0" in line for line in nearby):
        return "(there is a no-break space, U+00A0; use a space)"
    return ""


class _Document:
    """A builder of one YAML document from parser events."""

    def __init__(self, events: Iterator[Any], path: str, before: int, max_size: int) -> None:
        self._events = events
        self._max_size = max_size
        self._path = path
        self._before = before
        self._anchors: dict[str, tuple[Node, int] | None] = {}
        """Each anchor's node and expanded size, by name. None while the anchor is still being parsed."""
        self.size = 0
        self._aliased = 0
        self._level = 0

    def root(self) -> Node:
        event = next(self._events)
        return self._node(event, event.start_mark.line)

    def _node(self, event: Any, line: int) -> Node:
        """Build the node that starts with this event. `line` is that of its key, or its own if it has no key."""
        place = Place(self._path, self._before + line + 1)
        if isinstance(event, yaml.AliasEvent):
            node = self._alias(event)
            return Node(node.value, place, node.style, node.typed, node.tag)
        if event.anchor:
            self._anchors[event.anchor] = None
        start = self.size
        self._grow(1)
        self._level += 1
        if self._level > LEVELS:
            raise RecursionError(f"more than {LEVELS} levels")
        if isinstance(event, yaml.ScalarEvent):
            node = _scalar(event, place)
        elif isinstance(event, yaml.MappingStartEvent):
            node = Node(self._mapping(), place)
        else:
            node = Node(self._sequence(), place)
        self._level -= 1
        if event.anchor:
            self._anchors[event.anchor] = node, self.size - start
        return node

    def _alias(self, event: Any) -> Node:
        """Return the node that an alias refers to, within the expansion limits."""
        if event.anchor not in self._anchors:
            raise _error(event, "undefined alias")
        known = self._anchors[event.anchor]
        if known is None:
            raise _error(event, "an alias that contains itself")
        node, size = known
        self._aliased += size
        if self._aliased > ALIASED:
            raise _error(event, f"aliases that stand for more than {ALIASED:,} values")
        self._grow(size)
        return node

    def _grow(self, values: int) -> None:
        self.size += values
        if self.size > self._max_size:
            raise TooMany(f"{VALUES:,} values")

    def _sequence(self) -> list[Node]:
        elements = []
        while not isinstance(event := next(self._events), yaml.SequenceEndEvent):
            elements.append(self._node(event, event.start_mark.line))
        return elements

    def _mapping(self) -> dict[str, Node]:
        entries: dict[str, Node] = {}
        merged: list[Node] = []
        while not isinstance(key := next(self._events), yaml.MappingEndEvent):
            name = self._key(key)
            value = self._node(next(self._events), key.start_mark.line)
            if name == "<<" and isinstance(key, yaml.ScalarEvent) and key.implicit[0]:
                merged += _mappings_to_merge(key, value)
            elif name in entries:  # libraries silently keep the last one, but a human may read the first
                raise _error(key, f"key {name!r} is given twice")
            else:
                entries[name] = value
        for defaults in merged:
            entries = defaults.value | entries
        return entries

    def _key(self, event: Any) -> str:
        if isinstance(event, yaml.AliasEvent):
            value = self._alias(event).value
            if not isinstance(value, dict | list):
                return str(value)
        if not isinstance(event, yaml.ScalarEvent):
            raise _error(event, "a key that is not text")
        if event.anchor:
            node = Node(event.value, Place(self._path, self._before + 1))
            self._anchors[event.anchor] = node, 1
        return str(event.value)


def _mappings_to_merge(key: Any, value: Node) -> list[Node]:
    """Return the mappings that a `<<` key merges. Earlier ones take precedence."""
    nodes = value.value if isinstance(value.value, list) else [value]
    if not all(isinstance(node.value, dict) for node in nodes):
        raise _error(key, "`<<` of something that is not a mapping")
    return nodes


def _error(event: Any, reason: str) -> yaml.MarkedYAMLError:
    return yaml.composer.ComposerError(None, None, reason, event.start_mark)


def _scalar(event: Any, place: Place) -> Node:
    value = _value(event)
    typed = event.value if event.tag is None and isinstance(value, int | float) else ""
    tag = (event.tag or "").replace(_CORE, "!!")
    if not tag.startswith("!") or tag.removeprefix("!!") in (*_TYPES, "str"):
        tag = ""  # only a local tag is kept; the type of the value shows a core tag
    return Node(value, place, event.style or "", typed, tag)


def _value(event: Any) -> Any:
    if event.tag is None:
        return plain_value(event.value) if event.implicit[0] else _text(event)
    kind = event.tag.removeprefix(_CORE)
    if kind not in _TYPES:
        return _text(event)  # unknown tags such as `!secret` or `!vault` are plain data
    value = plain_value(event.value)
    if type(value) not in _TYPES[kind]:
        raise _error(event, f"{event.value[:40]!r} is not a valid {kind}")
    return value


def _text(event: Any) -> Any:
    """Return a scalar's text with NUL replaced by a visible symbol, since paths and arguments cannot contain NUL."""
    return event.value.replace("\0", "\N{SYMBOL FOR NULL}")


@lru_cache(4096)
def plain_value(text: str) -> Any:
    """Return the typed value of an unquoted scalar. Dates and base-60 numbers stay strings, as in Kubernetes."""
    if text in _CONSTANTS:
        return _CONSTANTS[text]
    if text[0] not in "+-.0123456789" or len(text) > DIGITS:
        return text
    if _INTEGER.fullmatch(text):
        return _integer(text)
    if _FLOAT.fullmatch(text):
        return float(text.replace("_", ""))
    infinite = _INFINITE.fullmatch(text)
    return float(text.replace(".", "", 1)) if infinite else text


def _integer(text: str) -> Any:
    digits = text.replace("_", "")
    try:
        return int(digits, 8 if _OCTAL.fullmatch(digits) else 0)
    except ValueError:
        return text
