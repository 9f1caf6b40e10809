"""YAML nodes that carry their file and line. Nodes are immutable: a patch creates new ones."""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any


@dataclass(frozen=True, slots=True, order=True)
class SourceLocation:
    """A line in a file."""

    path: str
    line: int  # starting at 1


@dataclass(frozen=True, slots=True)
class YamlNode:
    """A YAML value with its source location: that of its key, its list item or the start of its document."""

    value: Any  # a scalar, or dict[str, YamlNode], or list[YamlNode]
    place: SourceLocation
    style: str = ""  # of a scalar: a quote character, a block indicator, or "" for plain
    raw_text: str = field(default="", compare=False)  # of an unquoted boolean or number, such as `off` or `1.10`
    tag: str = field(default="", compare=False)  # a scalar's local tag, such as `!secret`; not part of its value

    @property
    def is_block(self) -> bool:
        """Return whether this is a block scalar, whose text starts on the line after its key."""
        return self.style in ("|", ">")

    @property
    def is_quoted(self) -> bool:
        return self.style in ("'", '"')

    def at(self, *path: str | int) -> YamlNode | None:
        """Return the node at the path, or None if it is absent or null."""
        node, missing_path = self.find_nearest(*path)
        if missing_path or node.value is None:
            return None
        return node

    def find_nearest(self, *path: str | int) -> tuple[YamlNode, tuple[str | int, ...]]:
        """Return the deepest existing node on the path and the rest of the path, to locate an absent field."""
        node = self
        for depth, key in enumerate(path):
            child = _child(node.value, key)
            if child is None:
                return node, path[depth:]
            node = child
        return node, ()

    def text(self, *path: str | int) -> str:
        """Return the scalar at the path as a string. Empty if it is absent or not a scalar."""
        node = self.at(*path)
        if node is None or isinstance(node.value, dict | list):
            return ""
        return str(node.value)

    def entries(self, *path: str | int) -> dict[str, YamlNode]:
        """Return the mapping at the path. Empty if it is absent or not a mapping."""
        node = self.at(*path)
        return node.value if node and isinstance(node.value, dict) else {}

    def items(self, *path: str | int) -> list[YamlNode]:
        """Return the list at the path. Empty if it is absent or not a list."""
        node = self.at(*path)
        return node.value if node and isinstance(node.value, list) else []

    def to_python(self) -> Any:
        """Return the value as plain Python data, without source locations."""
        if isinstance(self.value, dict):
            return {key: node.to_python() for key, node in self.value.items()}
        if isinstance(self.value, list):
            return [node.to_python() for node in self.value]
        return self.value

    def map_scalars(self, transform: Callable[[YamlNode], YamlNode]) -> YamlNode:
        """Return a copy with `transform` applied to every scalar, or this node if nothing changed."""
        if isinstance(self.value, dict):
            content: Any = {key: node.map_scalars(transform) for key, node in self.value.items()}
            unchanged = all(content[key] is node for key, node in self.value.items())
        elif isinstance(self.value, list):
            content = [node.map_scalars(transform) for node in self.value]
            unchanged = all(new is old for new, old in zip(content, self.value, strict=True))
        else:
            return transform(self)
        return self if unchanged else YamlNode(content, self.place)


def _child(value: object, key: str | int) -> YamlNode | None:
    """Return the entry of a mapping or the item of a list, or None if `value` has no such key or index."""
    if isinstance(value, dict):
        entry: YamlNode | None = value.get(key)
        return entry
    if isinstance(value, list) and isinstance(key, int) and 0 <= key < len(value):
        item: YamlNode = value[key]
        return item
    return None


def to_node(content: object, place: SourceLocation) -> YamlNode:
    """Convert plain data to nodes that all have the same source location."""
    if isinstance(content, dict):
        return YamlNode({key: to_node(value, place) for key, value in content.items()}, place)
    if isinstance(content, list):
        return YamlNode([to_node(value, place) for value in content], place)
    return YamlNode(content, place)
