"""Look up the CRD schemas of Cluster API and its providers, and apply their defaults.

`verify` has no API server to ask, so the schemas are bundled in `schemas.json`. The installed provider may be newer
than they are.
"""

import json
from functools import cache
from importlib.resources import files
from typing import Any

from workflows.verify.edits.values import FieldPath, dict_at

Schema = dict[str, Any]

SCHEMA_TYPES: dict[str, tuple[type, str]] = {
    "object": (dict, "a mapping"),
    "array": (list, "a list"),
    "string": (str, "a string"),
    "integer": (int, "a whole number"),
    "boolean": (bool, "true or false"),
}
"""For each schema type, its Python type and how messages describe it."""


@cache
def load_schemas() -> dict[str, dict[str, Schema]]:
    """Return the schema of each kind's spec, by kind and API version."""
    stored = json.loads(files(__package__).joinpath("schemas.json").read_text())

    # The file stores each distinct schema once, and refers to it by name. Replace those names with the schemas.
    by_name: dict[str, Schema] = stored["schemas"]
    for schema in by_name.values():
        schema |= {key: by_name[schema[key]] for key in ("items", "additionalProperties") if key in schema}
        if "properties" in schema:
            schema["properties"] = {key: by_name[name] for key, name in schema["properties"].items()}

    by_kind: dict[str, dict[str, Schema]] = {}
    for key, name in stored["kinds"].items():
        kind, version = key.split("/")
        by_kind.setdefault(kind, {})[version] = by_name[name]
    return by_kind


def get_spec_schema(kind: str, version: str) -> Schema:
    """Return the schema of a spec. Empty, which admits anything, if it is unknown."""
    return load_schemas().get(kind, {}).get(version, {})


def has_field(schema: Schema, path: FieldPath) -> bool:
    """Return whether a schema has the field at the path. Below a field of free form, it has any."""
    if not schema:
        return False
    for key in path:
        if "properties" in schema and key not in schema["properties"]:
            return False
        schema = _child_schema(schema, key)
    return True


def _child_schema(schema: Schema, key: str | int) -> Schema:
    """Return the schema of a declared field, a list item or a map value. Empty if there is none."""
    return dict_at(schema, "properties", key) or dict_at(schema, "items") or dict_at(schema, "additionalProperties")


def apply_schema_defaults(schema: Schema, value: Any, *, add_required: bool = False) -> Any:
    """Return the value without its null fields, and with the schema's defaults.

    `add_required` also adds the required fields, empty, as a webhook does whose Go types never omit them.
    """
    if isinstance(value, list) and "items" in schema:
        return [apply_schema_defaults(schema["items"], item, add_required=add_required) for item in value]
    fields = schema.get("properties")
    if not isinstance(value, dict) or not fields:
        return value

    defaulted = {key: field["default"] for key, field in fields.items() if "default" in field}
    if add_required:
        for key in schema.get("required", ()):
            python_type, _ = SCHEMA_TYPES[fields[key]["type"]]
            defaulted[key] = python_type()
    defaulted |= {key: child for key, child in value.items() if child is not None}
    return {
        key: apply_schema_defaults(fields.get(key, {}), child, add_required=add_required)
        for key, child in defaulted.items()
    }
