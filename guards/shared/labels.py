"""Label selectors, in the dialects of Kubernetes and of Metal3."""

import re
from collections.abc import Collection, Mapping
from dataclasses import dataclass

SELECTOR_OPERATORS = ("In", "NotIn", "Exists", "DoesNotExist")
HOST_OPERATORS = ("=", "==", "!=", "in", "notin", "exists", "!", "gt", "lt")
"""The operators of Metal3's `hostSelector`, in lower case."""
_INTEGER = re.compile(r"[-+]?[0-9]{1,18}")


@dataclass(frozen=True, slots=True)
class Selector:
    """A Kubernetes label selector.

    An empty selector matches every object. An expression with an unknown operator also matches every object.
    """

    match_labels: Mapping[str, str]
    match_expressions: tuple[tuple[str, str, tuple[str, ...]], ...] = ()  # each as (key, operator, values)

    def matches(self, labels: Mapping[str, str]) -> bool:
        if any(labels.get(key) != value for key, value in self.match_labels.items()):
            return False
        for key, operator, values in self.match_expressions:
            if operator in SELECTOR_OPERATORS and not meets_expression(labels.get(key), operator, values):
                return False
        return True

    def may_overlap(self, other: Selector) -> bool:
        """Return whether both selectors could match the same object, judging by `matchLabels` only."""
        return all(other.match_labels.get(key, value) == value for key, value in self.match_labels.items())


def meets_expression(value: str | None, operator: str, values: Collection[str]) -> bool:
    """Return whether a label's value, or None without the label, satisfies one item of `matchExpressions`.

    Nothing satisfies an unknown operator.
    """
    match operator:
        case "In":
            return value in values
        case "NotIn":
            return value not in values
        case "Exists":
            return value is not None
        case "DoesNotExist":
            return value is None
    return False


def meets_host_requirement(value: str | None, operator: str, values: tuple[str, ...]) -> bool:
    """Return whether a label value satisfies one hostSelector requirement.

    As in Metal3, an invalid requirement matches no host. For example, Metal3 does not accept the operator
    `DoesNotExist`.
    """
    # The patterns also check the number of values: `[_]` is exactly one, and `[_, *_]` is at least one.
    match operator, values:
        case ("=" | "==", [_]) | ("in", [_, *_]):
            return value in values
        case ("!=", [_]) | ("notin", [_, *_]):
            return value not in values
        case ("exists", []):
            return value is not None
        case ("!", []):
            return value is None
        case ("gt" | "lt", [limit]) if value and _INTEGER.fullmatch(value) and _INTEGER.fullmatch(limit):
            return int(value) > int(limit) if operator == "gt" else int(value) < int(limit)
    return False
