"""The result of comparing two manifests of a machine pool.

Each edited field that matters becomes an `EditConsequence`, which says whether existing machines are replaced.
"""

from dataclasses import dataclass
from enum import Enum, auto

from workflows.verify.edits.values import FieldPath, format_field_path


class Effect(Enum):
    """What the edit of one field does to a pool's existing machines."""

    REPLACES = auto()
    MAY_REPLACE = auto()
    """It depends on the machines, which the manifests do not show."""
    NOT_APPLIED = auto()
    """The field configures machines, but the existing ones neither get it nor are replaced for it."""


@dataclass(frozen=True, slots=True)
class EditConsequence:
    """An edited field of a pool, and its effect on the machines."""

    effect: Effect
    field_path: FieldPath
    description: str
    """The field, and if that is not obvious, why it has this effect. It quotes no value that may be secret."""


def short_field_name(path: FieldPath) -> str:
    """Return a short name that ends at the first list index, because a Talos patch may hold secrets in its keys."""
    head, bracket, _ = format_field_path(path).partition("]")
    return head.removeprefix("spec.").removeprefix("template.spec.") + bracket
