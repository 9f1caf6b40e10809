"""A name that nobody knows, and the one that was probably meant."""

import difflib
from collections.abc import Iterable


def did_you_mean(name: str, known: Iterable[str], similarity: float = 0.6) -> str:
    """`, did you mean X?`, or nothing."""
    near = difflib.get_close_matches(name, list(known), 1, similarity)
    return f", did you mean {near[0]}?" if near else ""
