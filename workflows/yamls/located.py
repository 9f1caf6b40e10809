"""YAML nodes that carry their file and line. They are defined in `guards`, whose rules read them too."""

from guards.shared.located import Node, SourceLocation, to_node

__all__ = ["Node", "SourceLocation", "to_node"]
