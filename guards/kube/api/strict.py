"""Strict JSON parsing for API responses: anything ambiguous is an error."""

import json
import math
from typing import Any, NoReturn

MAX_JSON_DEPTH = 64  # no API object comes close, and more could exhaust the stack
_CONTAINERS = (dict, list)


def parse_strict_json(data: bytes) -> Any:
    """Parse one UTF-8 JSON document. Raise ValueError for duplicate keys, non-finite numbers or deep nesting."""
    try:
        document = json.loads(
            data.decode(),
            object_pairs_hook=_reject_duplicate_keys,
            parse_constant=_reject_constant,
            parse_float=_parse_finite_float,
        )
    except RecursionError:
        raise ValueError("nested too deeply") from None
    if _is_deeper_than(MAX_JSON_DEPTH, document):
        raise ValueError(f"nested too deeply, expected at most {MAX_JSON_DEPTH} levels")
    return document


def _reject_duplicate_keys(pairs: list[tuple[str, object]]) -> dict[str, object]:
    if not pairs:
        return {}
    members = dict(pairs)
    if len(members) != len(pairs):
        keys = [key for key, _ in pairs]
        duplicate = next(key for key in keys if keys.count(key) > 1)
        raise ValueError(f"the key {duplicate!r} appears twice in one object")
    return members


def _reject_constant(text: str) -> NoReturn:
    raise ValueError(f"{text} is not a JSON number")


def _parse_finite_float(text: str) -> float:
    number = float(text)
    if math.isinf(number):
        raise ValueError(f"{text:.40} is too large a number")
    return number


def _is_deeper_than(levels: int, document: Any) -> bool:
    """Return whether the document is nested deeper than `levels`. Iterative, because the depth is untrusted."""
    containers = [document] if type(document) in _CONTAINERS else []
    for _ in range(levels):
        values: list[Any] = []
        for container in filter(None, containers):  # for speed, skip the many empty mappings in managedFields
            values += container.values() if type(container) is dict else container
        containers = [value for value in values if type(value) in _CONTAINERS]
        if not containers:
            return False
    return True
