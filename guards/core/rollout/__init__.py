"""Decide whether a run may start, continues, is complete or fails: the preflight checks and the budget rules."""

from collections.abc import Callable, Iterator

from guards.core.poll import Poll
from guards.core.verdict import Finding

Rule = Callable[[Poll], Iterator[Finding]]
"""The type of a rollout rule: a function that yields blocking or informational findings for a poll."""
