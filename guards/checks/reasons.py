"""The reasons that an object gives for its state, in the lists and maps that a failed expression reads."""

from collections.abc import Collection, Iterator
from typing import Any

from guards.shared.text import printable

_DEPTH = 3
"""How far below a field conditions are looked for. That reaches a map of parts which each have a list of them."""


def reasons(path: str, value: Any, literals: Collection[str]) -> Iterator[str]:
    """Yield what the value of one field reports. `literals` are the strings in the expression.

    That is a map's codes if each has a message, its lists of names, and the named conditions that are not True.
    """
    if isinstance(value, dict) and value:
        if all(isinstance(entry, dict) and "message" in entry for entry in value.values()):
            yield f"{path}={_format_list(sorted(value))}"
        for key, entry in value.items():
            if isinstance(entry, list) and entry and all(isinstance(name, str) for name in entry):
                yield f"{path}.{printable(key, 60)}={_format_list(entry)}"
    yield from _conditions(path, value, literals, _DEPTH)


def _conditions(path: str, value: Any, literals: Collection[str], depth: int) -> Iterator[str]:
    if isinstance(value, dict) and depth:
        for key, entry in value.items():
            yield from _conditions(f"{path}.{key}", entry, literals, depth - 1)
    elif isinstance(value, list):
        for condition in value:
            if not isinstance(condition, dict) or str(condition.get("type")) not in literals:
                continue
            if condition.get("status", "True") != "True":
                reason = f"({condition['reason']})" if condition.get("reason") else ""
                yield printable(f"{path}[{condition['type']}]={condition['status']}{reason}", 160)


def _format_list(names: list[str]) -> str:
    return printable(f"[{','.join(names)}]", 200)
