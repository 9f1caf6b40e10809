"""Validate objects against a JSON schema or a CRD, rejecting unknown keys."""

from collections.abc import Iterator
from typing import Any

from jsonschema import Draft202012Validator

Schema = dict[str, Any]


def strict(node: Any) -> Any:
    """Return the schema with `additionalProperties: false` wherever it lists properties."""
    if isinstance(node, list):
        return [strict(value) for value in node]
    if not isinstance(node, dict):
        return node
    closed = {key: strict(value) for key, value in node.items()}
    if "properties" in closed and not closed.get("x-kubernetes-preserve-unknown-fields"):
        closed.setdefault("additionalProperties", False)
    return closed


def problems(document: Any, schema: Schema) -> list[str]:
    found = Draft202012Validator(schema).iter_errors(document)
    return [f"{error.json_path}: {error.message}" for error in found]


def versions(crd: dict[str, Any]) -> Iterator[tuple[str, Schema]]:
    """Yield (apiVersion, strict schema) for each version of a CRD, adding the `metadata` that CRDs leave out."""
    for version in crd["spec"]["versions"]:
        schema = version["schema"]["openAPIV3Schema"]
        schema["properties"]["metadata"] = {"type": "object"}
        for node in integers_or_strings(schema):
            node.pop("anyOf", None)
        yield f"{crd['spec']['group']}/{version['name']}", strict(schema)


def integers_or_strings(node: Any) -> Iterator[dict[str, Any]]:
    if isinstance(node, dict):
        if node.get("x-kubernetes-int-or-string"):
            yield node
        node = list(node.values())
    for value in node if isinstance(node, list) else ():
        yield from integers_or_strings(value)
