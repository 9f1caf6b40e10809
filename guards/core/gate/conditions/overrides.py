"""Decide whether an override may be offered for machines that may have the last copy of some data.

An override skips the checks and hooks, which are the only proof that an earlier successor has rebuilt its copies.
"""

from collections.abc import Collection

from guards.core.gate.conditions.records import unproven_successors
from guards.core.model import Machine
from guards.core.poll import Poll
from guards.core.wording import join_truncated
from guards.shared.remedies import Remedy


def overrides_unless_last_copy(poll: Poll, machines: Collection[Machine], *overrides: Remedy) -> tuple[Remedy, ...]:
    """Return `overrides`, or no remedy at all if removing the machines may destroy a last copy."""
    if last_copy_warning(poll, machines):
        return ()
    return overrides


def last_copy_warning(poll: Poll, machines: Collection[Machine]) -> str:
    """Return a warning to print after the machines' names, or "" if none is needed.

    It is needed while an earlier successor has an open replacement, and so may not have rebuilt its copies.
    """
    successors = unproven_successors(poll, machines)
    if not successors:
        return ""
    return f"may have the last copy of some data unless the storage of {join_truncated(successors)} works"
