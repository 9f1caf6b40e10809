"""Decide whether an override may be offered for machines that may have the last copy of some data.

An override skips the checks and hooks, which are the only proof that an earlier successor has rebuilt its copies.
"""

from collections.abc import Collection

from guards.core.gate.conditions.records import unproven_successors
from guards.core.model import Machine
from guards.core.poll import Poll
from guards.core.wording import few
from guards.shared.remedies import Remedy


def unless_last_copy(poll: Poll, going: Collection[Machine], *overrides: Remedy) -> tuple[Remedy, ...]:
    """Return the remedies that override the gate for `going`, or none if that may destroy a last copy."""
    if last_copy_warning(poll, going):
        return ()
    return overrides


def last_copy_warning(poll: Poll, going: Collection[Machine]) -> str:
    """Return a warning to follow the names of `going`. Empty if no successor is unproven."""
    unproven = unproven_successors(poll, going)
    if not unproven:
        return ""
    return f"may have the last copy of some data unless the storage of {few(unproven)} works"
