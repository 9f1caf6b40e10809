"""A field of a stored class can be renamed in the code, but its JSON key stays."""

import json
from dataclasses import fields
from pathlib import Path
from pkgutil import resolve_name
from typing import get_args

import pytest
from pydantic import TypeAdapter

from guards.core.checkpoint import RECORD_TYPES, VALUE_FIELDS
from guards.core.run_state import RunState
from guards.shared.stored import stored_key

RELEASED_KEYS = json.loads(Path(__file__).with_name("stored_keys.json").read_text())
WRITTEN_BY_FIELD_NAME = (
    "guards.core.history.",
    "guards.core.notifications.",
    "guards.core.verdict.Finding",
    "guards.drill.",
    "guards.shared.",
    "guards.storage.",
)
"""The prefixes of the classes whose writers, such as `asdict`, ignore `stored_as`."""


@pytest.mark.parametrize("class_name", RELEASED_KEYS)
def test_every_released_key_still_has_a_field(class_name):
    stored_class = resolve_name(class_name)
    keys = set(map(stored_key, VALUE_FIELDS if stored_class is RunState else fields(stored_class)))

    assert set(RELEASED_KEYS[class_name].split()) - keys == set()


@pytest.mark.parametrize("mode", ["validation", "serialization"])
@pytest.mark.parametrize("stored_class", [*map(resolve_name, RELEASED_KEYS), *RECORD_TYPES.values()])
def test_pydantic_uses_the_stored_keys(stored_class, mode):
    definitions = TypeAdapter(list[stored_class]).json_schema(mode=mode)["$defs"]
    keys = [stored_key(field) for field in fields(stored_class) if mode == "validation" or _is_stored(field)]

    assert list(definitions[stored_class.__name__]["properties"]) == keys


def _is_stored(field):
    return not any(getattr(annotation, "exclude", False) for annotation in get_args(field.type))


@pytest.mark.parametrize("class_name", [name for name in RELEASED_KEYS if name.startswith(WRITTEN_BY_FIELD_NAME)])
def test_class_that_is_written_by_field_name_declares_no_other_key(class_name):
    for field in fields(resolve_name(class_name)):
        assert stored_key(field) == field.name
