"""Parse YAML into nodes with source locations. Unknown tags are treated as data, and alias expansion is limited.

The nodes are built from libyaml's parser events, which is twice as fast as using libyaml's own nodes. libyaml stops at
1,000 levels of nesting.

All uses of an alias share one value. If each use got its own copy, nine lines of nested aliases would be enough to hang
the parser.

The parser turns `a: [1]` into the events mapping start, scalar, sequence start, scalar, sequence end and mapping end.
`parse_documents` hands this stream to one `_DocumentBuilder` per document. Its methods call each other recursively, and
each consumes exactly the events of its own node.

A scalar's type follows from its tag and quoting: `1` is a number, but `"1"` and `!!str 1` are text. Without either, it
is inferred from the text: `off` is False, `010` is 8, and `1.10` is 1.1.
"""

import re
from collections.abc import Iterator
from functools import lru_cache
from typing import Any, NamedTuple

import yaml

from guards.shared.located import SourceLocation, YamlNode

SAFE_LOADER: Any = getattr(yaml, "CSafeLoader", yaml.SafeLoader)  # the faster one needs libyaml

MAX_ALIASED_VALUES = 100_000  # that one document's aliases may expand to; typical files have a few hundred
MAX_YAML_VALUES = 3_000_000  # in one verified repository: about 50,000 manifests, ten seconds and 400 MiB
MAX_YAML_DEPTH = 200  # of one document; large CustomResourceDefinitions need a fraction of it

_CORE_TAG_PREFIX = "tag:yaml.org,2002:"
_TYPES_BY_TAG: dict[str, tuple[type, ...]] = {
    "int": (int,),
    "float": (float, int),
    "bool": (bool,),
    "null": (type(None),),
}
_MAX_QUOTED_CHARS = 40  # of an invalid value in an error message

_CONSTANTS: dict[str, bool | None] = {
    **dict.fromkeys(("", "~", "null", "Null", "NULL"), None),
    **dict.fromkeys(("yes", "Yes", "YES", "on", "On", "ON", "true", "True", "TRUE"), True),
    **dict.fromkeys(("no", "No", "NO", "off", "Off", "OFF", "false", "False", "FALSE"), False),
}
_OCTAL = re.compile(r"[-+]?0\d+")
_INTEGER = re.compile(r"[-+]?(?:0b[01_]+|0x[\da-fA-F_]+|0o[0-7_]+|[\d][\d_]*)")
_FLOAT = re.compile(
    r"""
    [-+]?
    (?: \d[\d_]*\.[\d_]* (?:[eE][-+]?\d+)?   # 1.5 or 1.5e3
      | \.\d[\d_]* (?:[eE][-+]?\d+)?         # .5 or .5e3
      | \d[\d_]* [eE][-+]?\d+                # 1e3
    )
    """,
    re.VERBOSE,
)
_INFINITY_OR_NAN = re.compile(r"([-+]?)\.(?:inf|Inf|INF)|\.(?:nan|NaN|NAN)")

_MAX_NUMBER_CHARS = 400
"""The maximum length of a YAML number, in characters. A longer one is parsed as a string, as in Kubernetes.

The limit also avoids integers of over 4,300 digits, which Python refuses to print.
"""


class YamlLimitExceeded(Exception):
    """Raised if the YAML files being read exceed a resource limit. The message names the limit."""


class InvalidYaml(Exception):
    """Raised for a syntax error. `place` is its file and line."""

    def __init__(self, place: SourceLocation, reason: str) -> None:
        super().__init__(reason)
        self.place = place


class ValueQuota:
    """A counter of how many more YAML values may be parsed before the limit is reached. Aliases count as expanded."""

    def __init__(self) -> None:
        self.remaining = MAX_YAML_VALUES


def parse_documents(text: str, path: str, line_offset: int = 0, budget: ValueQuota | None = None) -> Iterator[YamlNode]:
    """Yield the non-empty YAML documents in `text`. `line_offset` is the number of lines before it in its file.

    Raises `InvalidYaml` at the first invalid document, after yielding the earlier ones. Raises `YamlLimitExceeded`
    if a size limit is exceeded, and RecursionError if a document is nested more than `MAX_YAML_DEPTH` deep.
    """
    budget = budget or ValueQuota()
    try:
        events = yaml.parse(text, Loader=SAFE_LOADER)
        for event in events:
            if isinstance(event, yaml.DocumentStartEvent):
                builder = _DocumentBuilder(events, path, line_offset, budget.remaining)
                node = builder.root()
                budget.remaining -= builder.size
                if node.value is not None:
                    yield node
    except yaml.MarkedYAMLError as error:
        raise _translate_syntax_error(error, text, path, line_offset) from error
    except yaml.reader.ReaderError as error:
        bytes_before = text.encode()[: error.position]  # libyaml counts bytes
        place = SourceLocation(path, line_offset + bytes_before.count(b"\n") + 1)
        raise InvalidYaml(place, f"{error.reason} (character {error.character!r})") from error


class _Anchor(NamedTuple):
    """The node that an anchor names, and its number of values with all aliases expanded."""

    node: YamlNode
    size: int


class _DocumentBuilder:
    """A builder of one YAML document from parser events."""

    def __init__(self, events: Iterator[Any], path: str, line_offset: int, max_size: int) -> None:
        self._events = events
        self._max_size = max_size
        self._path = path
        self._line_offset = line_offset
        self._anchors: dict[str, _Anchor | None] = {}  # None while an anchor is still being parsed
        self.size = 0  # the number of values so far, with all aliases expanded
        self._aliased_values = 0
        self._depth = 0

    def root(self) -> YamlNode:
        event = next(self._events)
        return self._build_node(event, event.start_mark.line)

    def _build_node(self, event: Any, line: int) -> YamlNode:
        """Build the node that starts with this event. `line` is that of its key, or its own if it has no key."""
        place = SourceLocation(self._path, self._line_offset + line + 1)
        if isinstance(event, yaml.AliasEvent):
            node = self._resolve_alias(event)
            return YamlNode(node.value, place, style=node.style, raw_text=node.raw_text, tag=node.tag)

        if event.anchor:
            self._anchors[event.anchor] = None
        size_before = self.size
        self._count_values(1)
        self._depth += 1
        if self._depth > MAX_YAML_DEPTH:
            raise RecursionError(f"more than {MAX_YAML_DEPTH} levels")

        if isinstance(event, yaml.ScalarEvent):
            node = _build_scalar(event, place)
        elif isinstance(event, yaml.MappingStartEvent):
            node = YamlNode(self._build_mapping(), place)
        else:
            node = YamlNode(self._build_sequence(), place)

        self._depth -= 1
        if event.anchor:
            self._anchors[event.anchor] = _Anchor(node, size=self.size - size_before)
        return node

    def _resolve_alias(self, event: yaml.AliasEvent) -> YamlNode:
        """Return the node that an alias refers to, within the expansion limits."""
        if event.anchor not in self._anchors:
            raise _syntax_error(event, "undefined alias")
        anchor = self._anchors[event.anchor]
        if anchor is None:
            raise _syntax_error(event, "an alias that contains itself")

        node, size = anchor
        self._aliased_values += size
        if self._aliased_values > MAX_ALIASED_VALUES:
            raise _syntax_error(event, f"aliases that stand for more than {MAX_ALIASED_VALUES:,} values")
        self._count_values(size)
        return node

    def _count_values(self, count: int) -> None:
        """Add to the number of values in the document, and raise if the limit is exceeded."""
        self.size += count
        if self.size > self._max_size:
            raise YamlLimitExceeded(f"{MAX_YAML_VALUES:,} values")

    def _build_sequence(self) -> list[YamlNode]:
        elements = []
        while not isinstance(event := next(self._events), yaml.SequenceEndEvent):
            elements.append(self._build_node(event, event.start_mark.line))
        return elements

    def _build_mapping(self) -> dict[str, YamlNode]:
        """Consume the events of a mapping and return its entries, including those merged in with `<<`."""
        entries: dict[str, YamlNode] = {}
        merged_mappings: list[YamlNode] = []
        while not isinstance(key_event := next(self._events), yaml.MappingEndEvent):
            name = self._read_key(key_event)
            value = self._build_node(next(self._events), key_event.start_mark.line)
            if name == "<<" and isinstance(key_event, yaml.ScalarEvent) and _is_plain(key_event):
                merged_mappings += _mappings_to_merge(key_event, value)
            elif name in entries:  # libraries silently keep the last one, but a human may read the first
                raise _syntax_error(key_event, f"key {name!r} is given twice")
            else:
                entries[name] = value

        for defaults in merged_mappings:
            entries = defaults.value | entries  # explicit keys and earlier merges take precedence
        return entries

    def _read_key(self, event: yaml.Event) -> str:
        """Return a mapping's key as text. A key can itself be an alias, or define an anchor."""
        if isinstance(event, yaml.AliasEvent):
            value = self._resolve_alias(event).value
            if not isinstance(value, dict | list):
                return str(value)
        if not isinstance(event, yaml.ScalarEvent):
            raise _syntax_error(event, "a key that is not text")
        if event.anchor:
            node = YamlNode(event.value, SourceLocation(self._path, self._line_offset + 1))
            self._anchors[event.anchor] = _Anchor(node, size=1)
        return str(event.value)


def _mappings_to_merge(key_event: yaml.ScalarEvent, value: YamlNode) -> list[YamlNode]:
    """Return the mappings that a `<<` key merges. Earlier ones take precedence."""
    nodes = value.value if isinstance(value.value, list) else [value]
    if not all(isinstance(node.value, dict) for node in nodes):
        raise _syntax_error(key_event, "`<<` of something that is not a mapping")
    return nodes


def _build_scalar(event: yaml.ScalarEvent, place: SourceLocation) -> YamlNode:
    value = _scalar_value(event)
    raw_text = ""
    if event.tag is None and isinstance(value, bool | int | float):
        raw_text = event.value  # the value alone loses a spelling such as `off` or `1.10`
    return YamlNode(value, place, style=event.style or "", raw_text=raw_text, tag=_tag_to_keep(event.tag))


def _is_plain(event: yaml.ScalarEvent) -> bool:
    """Return whether a scalar event is unquoted, so that YAML infers its type from its text."""
    return bool(event.implicit[0])


def _scalar_value(event: yaml.ScalarEvent) -> object:
    """Return the Python value of a scalar event, according to its tag and its quoting."""
    if event.tag is None:
        return parse_plain_scalar(event.value) if _is_plain(event) else _scalar_text(event)
    kind = event.tag.removeprefix(_CORE_TAG_PREFIX)
    if kind not in _TYPES_BY_TAG:
        return _scalar_text(event)  # unknown tags such as `!secret` or `!vault` are plain data
    value = parse_plain_scalar(event.value)
    if type(value) not in _TYPES_BY_TAG[kind]:
        raise _syntax_error(event, f"{event.value[:_MAX_QUOTED_CHARS]!r} is not a valid {kind}")
    return value


def _scalar_text(event: Any) -> Any:
    """Return a scalar's text with NUL replaced by a visible symbol, since paths and arguments cannot contain NUL."""
    return event.value.replace("\0", "\N{SYMBOL FOR NULL}")


def _tag_to_keep(full_tag: str | None) -> str:
    """Return a tag such as `!secret` or `!!binary`. Return "" for a URI, or if the value's type shows the tag."""
    if full_tag is None:
        return ""
    tag = full_tag.replace(_CORE_TAG_PREFIX, "!!")
    kind = tag.removeprefix("!!")
    if kind == "str" or kind in _TYPES_BY_TAG:
        return ""
    return tag if tag.startswith("!") else ""


@lru_cache(4096)
def parse_plain_scalar(text: str) -> Any:
    """Return the typed value of an unquoted scalar. Dates and base-60 numbers stay strings, as in Kubernetes."""
    if text in _CONSTANTS:
        return _CONSTANTS[text]
    if text[0] not in "+-.0123456789" or len(text) > _MAX_NUMBER_CHARS:
        return text
    if _INTEGER.fullmatch(text):
        return _parse_integer(text)
    if _FLOAT.fullmatch(text):
        return float(text.replace("_", ""))
    if _INFINITY_OR_NAN.fullmatch(text):
        return float(text.replace(".", "", 1))  # YAML's `.inf` is Python's `inf`
    return text


def _parse_integer(text: str) -> int | str:
    """Parse an integer, where a leading zero means octal. Return the text itself if it is invalid, such as `09`."""
    digits = text.replace("_", "")
    try:
        return int(digits, 8 if _OCTAL.fullmatch(digits) else 0)
    except ValueError:
        return text


def _syntax_error(event: Any, reason: str) -> yaml.MarkedYAMLError:
    return yaml.composer.ComposerError(None, None, reason, event.start_mark)


def _translate_syntax_error(error: yaml.MarkedYAMLError, text: str, path: str, line_offset: int) -> InvalidYaml:
    """Convert PyYAML's error about `text`, which begins after `line_offset` lines of the file `path`."""
    line_index = _find_error_line(error)
    place = SourceLocation(path, line_offset + line_index + 1)
    parts = (error.context, error.problem, _whitespace_hint(text, line_index))
    return InvalidYaml(place, " ".join(part for part in parts if part))


def _find_error_line(error: yaml.MarkedYAMLError) -> int:
    """Return the line to report for a syntax error, counted from 0."""
    mark = error.problem_mark
    if error.context and re.search("quoted|flow", error.context):
        # An unclosed quote or bracket is detected far below, so report where it opens.
        mark = error.context_mark
    assert mark is not None
    return mark.line


def _whitespace_hint(text: str, line_index: int) -> str:
    """Return a hint about a tab or no-break space on the error's line or the one before it. Empty if there is none."""
    lines = text.split("\n", line_index + 1)
    nearby = lines[max(line_index - 1, 0) : line_index + 1]
    if any(re.match(" *\t", line) for line in nearby):
        return "(a tab is used for indentation; use spaces)"
    if any("\xa0" in line for line in nearby):
        return "(there is a no-break space, U+00A0; use a space)"
    return ""
