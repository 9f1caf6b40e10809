"""The CRD schemas of Cluster API and its providers: their defaults, and what they reject. No message quotes a value.

`verify` has no API server to ask, so the schemas are bundled in `schemas.json`, and those of the Talos providers in
`talos_schemas.yaml`. The installed provider may be newer than they are. Where two providers have a kind and it is not
known which one runs, the schema admits what either does.

`validate_spec` walks a spec and its schema together. It checks each value's type, size and format, and descends only
into a value that passes. A placeholder such as `${REPLICAS}` is skipped. Null fields are left to
`check_null_fields`, because their effect depends on how the object is applied.
"""

import json
import re
from collections.abc import Iterator
from datetime import datetime
from difflib import get_close_matches
from functools import cache, reduce
from importlib.resources import files
from typing import Any

import yaml

from guards.shared.yaml_reading import SAFE_LOADER
from workflows.gitops.edits.values import FieldPath, dict_at, has_placeholder, list_at
from workflows.gitops.edits.violations import AdmissionViolation

Schema = dict[str, Any]

_SCHEMA_TYPES: dict[str, tuple[type, str]] = {
    "object": (dict, "a mapping"),
    "array": (list, "a list"),
    "string": (str, "a string"),
    "integer": (int, "a whole number"),
    "boolean": (bool, "true or false"),
}
"""For each schema type, its Python type and how messages describe it."""

_TYPO_SIMILARITY = 0.9  # the similarity from which an unknown name counts as a typo of a known one
_MAX_COMPARED_CHARS = 64  # how much of an unknown name, which may have any length, is compared in the search for a typo
_SIZE_KEYWORD_SUFFIXES: dict[type, str] = {dict: "Properties", list: "Items", str: "Length"}
"""The ending of the schema keywords that limit a value's size, as in `minItems`, by the value's type."""


@cache
def _load_schemas() -> dict[str, dict[str, Schema]]:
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


@cache
def _load_talos_schemas() -> dict[str, dict[str, dict[str, Schema]]]:
    """Return the schema of each kind's spec, by kind, API version and provider."""
    text = files(__package__).joinpath("talos_schemas.yaml").read_text()
    schemas: dict[str, dict[str, dict[str, Schema]]] = yaml.load(text, SAFE_LOADER)  # noqa: S506
    return schemas


@cache
def _schemas_by_version(kind: str, provider: str = "") -> dict[str, Schema]:
    """Return a kind's schemas as one provider serves them. Without a `provider`, or where it has none, as any does."""
    if not kind.startswith("Talos"):
        return _load_schemas().get(kind, {})
    return {
        version: by_provider.get(provider) or reduce(_admit_either, by_provider.values())
        for version, by_provider in _load_talos_schemas().get(kind, {}).items()
    }


def _admit_either(first: Schema, second: Schema) -> Schema:
    """Return a schema with the fields of both, and only the constraints that they share."""
    if not first or not second:
        return first or second
    merged = {key: value for key, value in first.items() if second.get(key) == value}
    if "properties" in first and "properties" in second:
        fields, others = first["properties"], second["properties"]
        merged["properties"] = {key: _admit_either(fields.get(key, {}), others.get(key, {})) for key in fields | others}
    return merged


def get_spec_schema(kind: str, version: str) -> Schema:
    """Return the schema of a spec. Empty, which admits anything, if it is unknown."""
    return _schemas_by_version(kind).get(version, {})


def find_fitting_providers(kind: str, version: str, spec: Any) -> tuple[str, ...]:
    """Return the Talos providers that serve this API version of a kind, with each known field of the spec."""
    providers = _load_talos_schemas().get(kind, {}).get(version, {})
    return tuple(provider for provider in providers if not any(find_foreign_fields(kind, version, spec, provider)))


def find_foreign_fields(kind: str, version: str, spec: Any, provider: str) -> Iterator[FieldPath]:
    """Yield the fields of a spec that only another provider has at this API version."""

    def walk(own: Schema, either: Schema, value: Any, path: FieldPath) -> Iterator[FieldPath]:
        for key, child in dict_at(value).items():
            if shared := dict_at(either, "properties", key):
                field = dict_at(own, "properties", key)
                yield from walk(field, shared, child, (*path, key)) if field else [(*path, key)]

    return walk(_schemas_by_version(kind, provider).get(version, {}), get_spec_schema(kind, version), spec, ("spec",))


def has_field(schema: Schema, path: FieldPath) -> bool:
    """Return whether a schema has the field at the path. Below a field of free form, it has any."""
    if not schema:
        return False
    for key in path:
        if "properties" in schema and key not in schema["properties"]:
            return False
        # A declared field, a list item or a map value.
        schema = (
            dict_at(schema, "properties", key) or dict_at(schema, "items") or dict_at(schema, "additionalProperties")
        )
    return True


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
            python_type, _ = _SCHEMA_TYPES[fields[key]["type"]]
            defaulted[key] = python_type()
    # A null field counts as absent, so it keeps its default.
    defaulted |= {key: child for key, child in value.items() if child is not None}
    for key, child in defaulted.items():
        defaulted[key] = apply_schema_defaults(fields.get(key, {}), child, add_required=add_required)
    return defaulted


def validate_spec(kind: str, version: str, spec: Any) -> Iterator[AdmissionViolation]:
    other_schemas = [schema for name, schema in _schemas_by_version(kind).items() if name != version]
    return _validate_value(get_spec_schema(kind, version), other_schemas, spec, ("spec",))


def _validate_value(
    schema: Schema, other_schemas: list[Schema], value: Any, path: FieldPath
) -> Iterator[AdmissionViolation]:
    """Yield each way in which the value at `path` violates its schema.

    `other_schemas` are the schemas of the same path in the kind's other API versions.
    """
    if not schema or has_placeholder(value):
        return
    if problem := _check_type(schema, value) or _check_size(schema, value) or _check_format(schema, value):
        yield AdmissionViolation(path, problem)
    elif isinstance(value, list):
        for index, child in enumerate(value):
            other_items = _subschemas(other_schemas, "items")
            yield from _validate_value(schema.get("items", {}), other_items, child, (*path, index))
    elif isinstance(value, dict):
        yield from _validate_mapping(schema, other_schemas, value, path)


def _validate_mapping(
    schema: Schema, other_schemas: list[Schema], mapping: dict[str, Any], path: FieldPath
) -> Iterator[AdmissionViolation]:
    for key in schema.get("required", ()):
        if key not in mapping:
            yield AdmissionViolation((*path, key), "is required")

    fields = schema.get("properties", {})
    for key, value in mapping.items():
        if fields and key not in fields:  # a mapping without declared fields takes any key
            yield _report_unknown_field(fields, other_schemas, (*path, key))
        elif value is not None:
            field_schema = fields.get(key) or schema.get("additionalProperties", {})
            yield from _validate_value(field_schema, _subschemas(other_schemas, "properties", key), value, (*path, key))


def check_null_fields(schema: Schema, value: Any, path: FieldPath) -> Iterator[AdmissionViolation]:
    """Yield the known fields that are written without a value. A client-side apply drops them."""
    # The children of a mapping have string keys, those of a list have indexes, and a scalar has none.
    children: list[tuple[Any, Any]] = [*dict_at(value).items(), *enumerate(list_at(value))]
    for key, child in children:
        field_schema = (
            schema.get("items") or schema.get("additionalProperties") or schema.get("properties", {}).get(key, {})
        )
        if child is None and "type" in field_schema and isinstance(key, str):
            yield AdmissionViolation(
                (*path, key), "has no value, which a server-side apply does not admit", is_certain=False
            )
        elif field_schema:
            yield from check_null_fields(field_schema, child, (*path, key))


def _subschemas(schemas: list[Schema], *path: str) -> list[Schema]:
    children = []
    for schema in schemas:
        child = dict_at(schema, *path)
        if child:
            children.append(child)
    return children


def _report_unknown_field(
    fields: dict[str, Schema], other_schemas: list[Schema], path: FieldPath
) -> AdmissionViolation:
    """Return the violation for a field that the schema lacks.

    It is certain if the field is misplaced, misspelt or from another API version. Any other field may have been added
    by a newer release of the provider.
    """
    name = str(path[-1])
    if _subschemas(other_schemas, "properties", name):
        return AdmissionViolation(path, "belongs to another API version")
    for parent, field_schema in fields.items():
        if name in field_schema.get("properties", ()):
            return AdmissionViolation(path, f"belongs below {parent}")

    spellings = {key.lower(): key for key in fields}
    typed_name = name.lower()[:_MAX_COMPARED_CHARS]
    if similar := get_close_matches(typed_name, spellings, n=1, cutoff=_TYPO_SIMILARITY):
        return AdmissionViolation(path, f"is not a field, but {spellings[similar[0]]} is")
    return AdmissionViolation(path, "is not a known field", is_certain=False)


def _check_type(schema: Schema, value: object) -> str:
    """Return the problem if the value has the wrong type, or else an empty string."""
    if "x-kubernetes-int-or-string" in schema:
        return "" if type(value) in (int, str) else "must be a whole number or a string"
    if schema.get("type") not in _SCHEMA_TYPES:
        return ""

    expected_type, description = _SCHEMA_TYPES[schema["type"]]
    is_whole_float = isinstance(value, float) and value.is_integer()
    if type(value) is expected_type or (expected_type is int and is_whole_float):  # 3.0 counts as 3
        return ""
    return f"must be {description}"


def _check_size(schema: Schema, value: Any) -> str:
    """Return the problem if the value is too small or too large, or else an empty string."""
    if suffix := _SIZE_KEYWORD_SUFFIXES.get(type(value)):
        if len(value) < schema.get(f"min{suffix}", 0):
            return "is too short" if value else "must not be empty; leave it out"
        if len(value) > schema.get(f"max{suffix}", len(value)):
            return "is too long"
    elif type(value) is int:
        if value < schema.get("minimum", value):
            return f"must be {schema['minimum']} or more"
        if value > schema.get("maximum", value):
            return f"must be {schema['maximum']} or less"
    return ""


def _check_format(schema: Schema, value: object) -> str:
    """Return the problem if the value violates `enum`, `format` or `pattern`, or else an empty string."""
    if "enum" in schema and value not in schema["enum"]:
        return f"must be one of {', '.join(schema['enum'])}"
    if schema.get("format") == "date-time" and parse_timestamp(value) is None:
        return "must be a time such as 2030-01-31T12:00:00Z"
    if isinstance(value, str) and not re.search(schema.get("pattern", ""), value):
        return "is not of the required form"
    return ""


def parse_timestamp(value: object) -> datetime | None:
    """Parse an ISO 8601 time. Return None if it is invalid or has no time zone."""
    try:
        moment = datetime.fromisoformat(str(value))
    except ValueError:
        return None
    return moment if moment.tzinfo else None
