"""YAML nodes that carry their file and line. They are defined in `guards`, whose rules read them too."""

from guards.shared.located import SourceLocation, YamlNode, to_node

__all__ = ["SourceLocation", "YamlNode", "to_node"]
