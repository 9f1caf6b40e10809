"""Keep the JSON key of a stored field when the field has another name in the code.

Leases, RolloutPermits and Workflows outlive the release that wrote them, so their keys never change:

    poll_count: Annotated[int, stored_as("looks")]
"""

import dataclasses
import json
from functools import cache
from typing import Any, get_args

from pydantic import Field, TypeAdapter
from pydantic.fields import FieldInfo


def stored_as(key: str) -> Any:
    """Declare the JSON key of a dataclass field. pydantic reads this key, and writes it with `by_alias=True`."""
    return Field(alias=key)


def not_stored() -> Any:
    """Declare a dataclass field that has no JSON key. It has its default after a read."""
    return Field(exclude=True)


@cache
def stored_key(field: dataclasses.Field[Any]) -> str:
    """Return the JSON key of a dataclass field: the one given to `stored_as`, or else its name."""
    for annotation in get_args(field.type):
        if isinstance(annotation, FieldInfo) and annotation.alias:
            return annotation.alias
    return field.name


def stored_size(value: object, schema: Any) -> int:
    """Return how many bytes the JSON of a value of the type `schema` takes at most."""
    return len(json.dumps(type_adapter(schema).dump_python(value, mode="json", by_alias=True)))


@cache
def type_adapter(schema: Any) -> TypeAdapter[Any]:
    return TypeAdapter(schema)
