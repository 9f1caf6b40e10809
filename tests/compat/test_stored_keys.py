"""A field of a stored class can be renamed in the code, but its JSON key stays."""

import json
from dataclasses import fields
from pathlib import Path
from pkgutil import resolve_name

import pytest
from pydantic import TypeAdapter

from guards.shared.stored import stored_key

RELEASED_KEYS = json.loads(Path(__file__).with_name("stored_keys.json").read_text())


@pytest.mark.parametrize("class_name", RELEASED_KEYS)
def test_every_released_key_still_has_a_field(class_name):
    keys = {stored_key(field) for field in fields(resolve_name(class_name))}

    assert set(RELEASED_KEYS[class_name].split()) - keys == set()


@pytest.mark.parametrize("mode", ["validation", "serialization"])
@pytest.mark.parametrize("class_name", RELEASED_KEYS)
def test_pydantic_uses_the_stored_keys(class_name, mode):
    stored_class = resolve_name(class_name)
    definitions = TypeAdapter(list[stored_class]).json_schema(mode=mode)["$defs"]

    assert list(definitions[stored_class.__name__]["properties"]) == list(map(stored_key, fields(stored_class)))
