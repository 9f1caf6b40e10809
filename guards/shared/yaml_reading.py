"""Parse YAML into nodes with source locations. Unknown tags are treated as data, and alias expansion is limited.

The nodes are built from libyaml's parser events, which is twice as fast as using libyaml's own nodes. libyaml stops at
1,000 levels of nesting.

All uses of an alias share one value. If each use got its own copy, nine lines of nested aliases would be enough to hang
the parser.

The parser turns `a: [1]` into the events mapping start, scalar, sequence start, scalar, sequence end and mapping end.
`parse_documents` hands this stream to one `_DocumentBuilder` per document. Its methods call each other recursively, and
each consumes exactly the events of its own node. `build_scalar` decides which type an unquoted value has.
"""

from collections.abc import Iterator
from typing import Any, NamedTuple

import yaml

from guards.shared.located import SourceLocation, YamlNode
from guards.shared.yaml_errors import InvalidYaml, YamlLimitExceeded, syntax_error, translate_syntax_error
from guards.shared.yaml_tags import build_scalar, is_plain

_LOADER: Any = getattr(yaml, "CSafeLoader", yaml.SafeLoader)

MAX_ALIASED_VALUES = 100_000
"""The maximum number of values that one document's aliases may expand to. Typical files have a few hundred."""
MAX_YAML_VALUES = 3_000_000
"""The maximum number of YAML values in one verified repository: about 50,000 manifests, ten seconds and 400 MiB."""
MAX_YAML_DEPTH = 200
"""The maximum nesting depth of one document. Large CustomResourceDefinitions need a fraction of it."""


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
        events = yaml.parse(text, Loader=_LOADER)
        for event in events:
            if isinstance(event, yaml.DocumentStartEvent):
                builder = _DocumentBuilder(events, path, line_offset, budget.remaining)
                node = builder.root()
                budget.remaining -= builder.size
                if node.value is not None:
                    yield node
    except yaml.MarkedYAMLError as error:
        raise translate_syntax_error(error, text, path, line_offset) from error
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
        self._anchors: dict[str, _Anchor | None] = {}
        """The anchors by name. None while an anchor is still being parsed."""
        self.size = 0
        """The number of values so far, with all aliases expanded."""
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
            node = build_scalar(event, place)
        elif isinstance(event, yaml.MappingStartEvent):
            node = YamlNode(self._build_mapping(), place)
        else:
            node = YamlNode(self._build_sequence(), place)

        self._depth -= 1
        if event.anchor:
            self._anchors[event.anchor] = _Anchor(node, size=self.size - size_before)
        return node

    def _resolve_alias(self, event: Any) -> YamlNode:
        """Return the node that an alias refers to, within the expansion limits."""
        if event.anchor not in self._anchors:
            raise syntax_error(event, "undefined alias")
        anchor = self._anchors[event.anchor]
        if anchor is None:
            raise syntax_error(event, "an alias that contains itself")

        node, size = anchor
        self._aliased_values += size
        if self._aliased_values > MAX_ALIASED_VALUES:
            raise syntax_error(event, f"aliases that stand for more than {MAX_ALIASED_VALUES:,} values")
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
            if name == "<<" and isinstance(key_event, yaml.ScalarEvent) and is_plain(key_event):
                merged_mappings += _mappings_to_merge(key_event, value)
            elif name in entries:  # libraries silently keep the last one, but a human may read the first
                raise syntax_error(key_event, f"key {name!r} is given twice")
            else:
                entries[name] = value

        for defaults in merged_mappings:
            entries = defaults.value | entries  # explicit keys and earlier merges take precedence
        return entries

    def _read_key(self, event: Any) -> str:
        """Return a mapping's key as text. A key can itself be an alias, or define an anchor."""
        if isinstance(event, yaml.AliasEvent):
            value = self._resolve_alias(event).value
            if not isinstance(value, dict | list):
                return str(value)
        if not isinstance(event, yaml.ScalarEvent):
            raise syntax_error(event, "a key that is not text")
        if event.anchor:
            node = YamlNode(event.value, SourceLocation(self._path, self._line_offset + 1))
            self._anchors[event.anchor] = _Anchor(node, size=1)
        return str(event.value)


def _mappings_to_merge(key_event: Any, value: YamlNode) -> list[YamlNode]:
    """Return the mappings that a `<<` key merges. Earlier ones take precedence."""
    nodes = value.value if isinstance(value.value, list) else [value]
    if not all(isinstance(node.value, dict) for node in nodes):
        raise syntax_error(key_event, "`<<` of something that is not a mapping")
    return nodes
