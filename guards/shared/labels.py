"""Kubernetes label selectors."""

from collections.abc import Mapping
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Selector:
    """A Kubernetes label selector.

    An empty selector matches every object. An expression with an unknown operator also matches every object.
    """

    labels: Mapping[str, str]
    expressions: tuple[tuple[str, str, tuple[str, ...]], ...] = ()
    """The selector's `matchExpressions`, each as (key, operator, values)."""

    def matches(self, labels: Mapping[str, str]) -> bool:
        if any(labels.get(key) != value for key, value in self.labels.items()):
            return False
        return all(_holds(labels, *expression) for expression in self.expressions)

    def may_overlap(self, other: "Selector") -> bool:
        """Return whether both selectors could match the same object, judging by `matchLabels` only."""
        return all(other.labels.get(key, value) == value for key, value in self.labels.items())


def _holds(labels: Mapping[str, str], key: str, operator: str, values: tuple[str, ...]) -> bool:
    match operator:
        case "In":
            return labels.get(key) in values
        case "NotIn":
            return labels.get(key) not in values
        case "Exists":
            return key in labels
        case "DoesNotExist":
            return key not in labels
    return True
