"""Add the name of the Kubernetes object to a parse error about one of its nested parts.

A parser that is given only a condition does not know which object the condition belongs to. This module finds the
object, and rewrites the parser's error:

    before    ? ?/?: reason is '5', expected a string
    after     Machine default/cp-1: status.conditions[2].reason is '5', expected a string
"""

from collections.abc import Iterable

from guards.kube.errors import Malformed
from guards.kube.fields import describe_object
from guards.kube.ports import Object


def attribute_to_object(error: Malformed, objects: Iterable[Object]) -> Malformed:
    """Return the error with the object and full path of its field, or unchanged if none of `objects` has that part."""
    if error.path_root is None:
        return error
    for item in objects:
        if path := _path_to(error.path_root, item):
            return Malformed(describe_object(item), f"{path.removeprefix('.')}.{error.problem}", error.field_path)
    return error


def _path_to(part: object, value: object) -> str:
    """Return a path such as `.status.conditions[2]`. Empty unless `part` itself, not a copy, is inside `value`."""
    if isinstance(value, dict):
        children = {f".{key}": child for key, child in value.items()}
    elif isinstance(value, list):
        children = {f"[{index}]": child for index, child in enumerate(value)}
    else:
        return ""

    for segment, child in children.items():
        if child is part:
            return segment
        if rest := _path_to(part, child):
            return segment + rest
    return ""
