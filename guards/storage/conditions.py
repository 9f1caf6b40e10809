"""Find the Ready condition of a Node, a pod or one of Longhorn's objects."""

from collections.abc import Iterable

from guards.kube.fields import get_str
from guards.kube.ports import Object


def ready_condition(conditions: Iterable[Object]) -> Object:
    """Return the condition of type Ready. Empty if there is none."""
    for condition in conditions:
        if get_str(condition, "type") == "Ready":
            return condition
    return {}
