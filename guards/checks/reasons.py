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
        if all(isinstance(each, dict) and "message" in each for each in value.values()):
            yield f"{path}={_listed(sorted(value))}"
        for key, each in value.items():
            if isinstance(each, list) and each and all(isinstance(one, str) for one in each):
                yield f"{path}.{printable(key, 60)}={_listed(each)}"
    yield from _conditions(path, value, literals, _DEPTH)


def _conditions(path: str, value: Any, literals: Collection[str], depth: int) -> Iterator[str]:
    if isinstance(value, dict) and depth:
        for key, each in value.items():
            yield from _conditions(f"{path}.{key}", each, literals, depth - 1)
    for each in value if isinstance(value, list) else ():
        if isinstance(each, dict) and str(each.get("type")) in literals and each.get("status", "True") != "True":
            reason = f"({each['reason']})" if each.get("reason") else ""
            yield printable(f"{path}[{each['type']}]={each['status']}{reason}", 160)


def _listed(names: list[str]) -> str:
    return printable(f"[{','.join(names)}]", 200)
