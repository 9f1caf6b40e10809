"""Bring a TalosConfigSpec into the form in which the Talos providers compare it.

They compare Go values, not YAML. For example, adding `data: ''` changes nothing.
"""

import json
from typing import Any


def normalize_talos_config(config: Any) -> Any:
    """Return a TalosConfigSpec as its Go type keeps it. The providers tell an empty list from an absent one."""
    if isinstance(config, list):
        return [normalize_talos_config(child) for child in config]
    if not isinstance(config, dict):
        return config

    fields = {}
    for key, child in config.items():
        value = _normalize_patch_value(child) if key == "value" else normalize_talos_config(child)
        if value is None:
            continue
        is_pointer = key in ("value", "imageFactory")  # Go keeps an empty value behind a pointer
        if is_pointer or value not in ("", {}):
            fields[key] = value
    return fields


def _normalize_patch_value(value: Any) -> str | None:
    """Return a patch's `value` as raw JSON. There a null field differs from an absent one, and 1.0 equals 1."""
    if value is None:
        return None
    normalized = json.loads(json.dumps(value), parse_float=_parse_number)
    return json.dumps(normalized, sort_keys=True)


def _parse_number(text: str) -> float:
    number = float(text)
    return int(number) if number.is_integer() else number
