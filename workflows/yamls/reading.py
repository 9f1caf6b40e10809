"""Parse YAML into nodes with source locations. The parser is in `guards`, which reads Talos patches with it."""

from guards.shared.yaml_reading import LEVELS, Budget, NotYaml, TooMany, documents, plain_value

__all__ = ["LEVELS", "Budget", "NotYaml", "TooMany", "documents", "plain_value"]
