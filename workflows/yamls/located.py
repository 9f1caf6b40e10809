"""YAML nodes that carry their file and line. They are defined in `guards`, whose rules read them too."""

from guards.shared.located import Node, Place, written

__all__ = ["Node", "Place", "written"]
