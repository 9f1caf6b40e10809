"""Suggest the closest known name for a misspelt one."""

import difflib
from collections.abc import Iterable


def did_you_mean(name: str, known: Iterable[str], similarity: float = 0.6) -> str:
    """Return `, did you mean X?` for the closest known name, or "" if none is close."""
    near = difflib.get_close_matches(name, list(known), 1, similarity)
    return f", did you mean {near[0]}?" if near else ""
