"""The reasons that an object gives for its state, in the lists and maps that a failed expression reads.

An expression that searches a list or a map has no single value that explains why it is false. This module picks out the
entries that are likely to explain it. It recognizes three shapes:

    status.ceph.details=[MON_DOWN,OSD_DOWN]       a map of codes that each have a message
    status.instancesStatus.failed=[db-2]          a list of names within a map
    status.conditions[Ready]=False(DiskFull)      a condition that the expression names, and that is not True
"""

from collections.abc import Collection, Iterator
from typing import Any

from guards.shared.text import printable

_MAX_DEPTH = 3
"""How many levels below a field to search for conditions. This reaches `status.diskStatus.DISK.conditions`."""


def extract_reasons(path: str, value: Any, literals: Collection[str]) -> Iterator[str]:
    """Yield the reasons in `value`, which is the content of the field at `path`.

    `literals` are the string literals of the expression. Only conditions of these types are reported.
    """
    if isinstance(value, dict) and value:
        if all(isinstance(entry, dict) and "message" in entry for entry in value.values()):
            yield f"{path}={_format_list(sorted(value))}"
        for key, entry in value.items():
            is_list_of_names = isinstance(entry, list) and all(isinstance(name, str) for name in entry)
            if entry and is_list_of_names:
                yield f"{path}.{printable(key, 60)}={_format_list(entry)}"
    yield from _unmet_conditions(path, value, literals, _MAX_DEPTH)


def _unmet_conditions(path: str, value: Any, literals: Collection[str], depth: int) -> Iterator[str]:
    """Yield the conditions within `value` whose type is in `literals`, and whose status is not True."""
    if isinstance(value, dict) and depth:
        for key, entry in value.items():
            yield from _unmet_conditions(f"{path}.{key}", entry, literals, depth - 1)
    elif isinstance(value, list):
        for condition in value:
            if not isinstance(condition, dict) or str(condition.get("type")) not in literals:
                continue
            if condition.get("status", "True") != "True":
                reason = f"({condition['reason']})" if condition.get("reason") else ""
                yield printable(f"{path}[{condition['type']}]={condition['status']}{reason}", 160)


def _format_list(names: list[str]) -> str:
    return printable(f"[{','.join(names)}]", 200)
