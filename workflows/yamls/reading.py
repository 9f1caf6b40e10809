"""Parse YAML into nodes with source locations. The parser is in `guards`, which reads Talos patches with it."""

from guards.shared.yaml_reading import (
    MAX_YAML_DEPTH,
    InvalidYaml,
    ValueQuota,
    YamlLimitExceeded,
    parse_documents,
    parse_plain_scalar,
)

__all__ = ["MAX_YAML_DEPTH", "InvalidYaml", "ValueQuota", "YamlLimitExceeded", "parse_documents", "parse_plain_scalar"]
