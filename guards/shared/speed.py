"""Ways to save work that change no result."""

import dataclasses
import gc
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache, wraps
from typing import TYPE_CHECKING

_ALLOCATIONS_BETWEEN_COLLECTIONS = 200_000  # Python's default is 700 or 2,000


def remember_last[T, R](function: Callable[[T], R]) -> Callable[[T], R]:
    """Reuse the last result if the argument is the very same object. Both must be immutable.

    Unlike `lru_cache`, it takes arguments that are large or cannot be hashed.
    """
    last_call: tuple[T, R] | None = None

    @wraps(function)
    def call(argument: T) -> R:
        nonlocal last_call
        known = last_call  # another thread may replace it
        if known is None or known[0] is not argument:
            known = last_call = (argument, function(argument))
        return known[1]

    return call


if TYPE_CHECKING:  # mypy checks the names and types of the fields only for this function
    from dataclasses import replace as replace
else:

    def replace(record, /, **changes):
        """Do what `dataclasses.replace` does. It is ten times as fast for a large record without slots, as RunState."""
        state = vars(record) | changes if hasattr(record, "__dict__") else {}
        if state.keys() != _plain_field_names(type(record)):
            return dataclasses.replace(record, **changes)  # it drops cached properties, and rejects unknown names
        copy = object.__new__(type(record))
        object.__setattr__(copy, "__dict__", state)
        return copy


@cache
def _plain_field_names(record_type: type) -> frozenset[str] | None:
    """Return the names of the fields, or None if the constructor does more than to store them."""
    fields = dataclasses.fields(record_type)
    if hasattr(record_type, "__post_init__") or not all(field.init for field in fields):
        return None
    return frozenset(field.name for field in fields)


@contextmanager
def rare_garbage_collection() -> Iterator[None]:
    """Collect cycles less often within the block. Imports and simulations create many objects, and few cycles."""
    youngest, *older = gc.get_threshold()
    if youngest:  # zero turns the collector off
        gc.set_threshold(max(youngest, _ALLOCATIONS_BETWEEN_COLLECTIONS))
    try:
        yield
    finally:
        gc.set_threshold(youngest, *older)
