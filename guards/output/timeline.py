"""The log of one step attempt, stored as a Workflow output. Middle lines are dropped to fit a size limit."""

from collections import deque
from typing import Generic, TypeVar

from guards.shared.text import cut

OF_AN_ATTEMPT = 16 * 1024
OF_A_RETRIED_ATTEMPT = 8 * 1024
OF_A_RUN = 64 * 1024
"""The size limit in bytes for all logs that a run's steps store as outputs.

Argo keeps outputs in the Workflow object, which it compresses above 1 MiB.
"""

_MARKER = 40
"""Bytes reserved for the line that replaces the omitted lines."""

T = TypeVar("T")


class Excerpt(Generic[T]):
    """A buffer that keeps the beginning and the end of a growing sequence, and drops the items in the middle.

    The beginning and the end may each take up to `half` bytes.
    """

    def __init__(self, half: int) -> None:
        self._first: list[T] = []
        self._last: deque[tuple[T, int]] = deque()
        self._room_first = self._room_last = half
        self.left_out = 0
        self.first_left_out: T | None = None

    def keep(self, item: T, size: int) -> None:
        if not self._last and not self.left_out and size <= self._room_first:
            self._first.append(item)
            self._room_first -= size
            return
        self._last.append((item, size))
        self._room_last -= size
        while self._room_last < 0:
            oldest, freed = self._last.popleft()
            self._room_last += freed
            if not self.left_out:
                self.first_left_out = oldest
            self.left_out += 1

    def items(self, *marker: T) -> list[T]:
        """Return the first and the last items, with `marker` between them in place of the dropped ones."""
        return [*self._first, *marker, *(item for item, _ in self._last)]


class Timeline(Excerpt[str]):
    """A log that keeps only its first and last lines, so that it never exceeds `limit` bytes."""

    def __init__(self, limit: int = OF_AN_ATTEMPT) -> None:
        self._half = (limit - _MARKER) // 2
        super().__init__(self._half)

    def add(self, line: str) -> None:
        line = cut(line, self._half - 1)
        self.keep(line, len(line.encode()) + 1)

    def text(self) -> str:
        marker = [f"… lines left out: {self.left_out} …"] if self.left_out else []
        return "\n".join(self.items(*marker))
