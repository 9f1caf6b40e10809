"""Two ways to save work that change no result."""

import gc
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import wraps
from typing import TypeVar

T = TypeVar("T")
R = TypeVar("R")

_ALLOCATIONS_BETWEEN_COLLECTIONS = 200_000


def remember_last(function: Callable[[T], R]) -> Callable[[T], R]:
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
