"""Run the garbage collector less often."""

import gc
from collections.abc import Iterator
from contextlib import contextmanager

_ALLOCATIONS_BETWEEN_COLLECTIONS = 200_000  # Python's default is 700 or 2,000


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
