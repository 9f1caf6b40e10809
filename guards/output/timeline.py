"""The log of one step attempt, stored as a Workflow output. Middle lines are dropped to fit a size limit."""

from collections import deque

from guards.shared.messages.text import truncate_bytes

MAX_ATTEMPT_LOG_BYTES = 16 * 1024
MAX_RETRIED_LOG_BYTES = 8 * 1024
MAX_RUN_LOG_BYTES = 64 * 1024
"""The size limit in bytes for all logs that a run's steps store as outputs.

Argo keeps outputs in the Workflow object, which it compresses above 1 MiB.
"""

_MARKER_BYTES = 40  # reserved for the line that replaces the omitted lines


class HeadTailBuffer[T]:
    """A buffer that keeps the beginning and the end of a growing sequence, and drops the items in the middle.

    The beginning and the end may each take up to `bytes_per_end` bytes.
    """

    def __init__(self, bytes_per_end: int) -> None:
        self._head: list[T] = []
        self._tail: deque[tuple[T, int]] = deque()
        self._free_head_bytes = bytes_per_end
        self._free_tail_bytes = bytes_per_end
        self.dropped_count = 0
        self.first_dropped: T | None = None

    def append(self, item: T, size: int) -> None:
        """Add an item of `size` bytes. Once the head is full, items go to the tail, and push out its oldest ones."""
        is_filling_head = not self._tail and not self.dropped_count
        if is_filling_head and size <= self._free_head_bytes:
            self._head.append(item)
            self._free_head_bytes -= size
            return

        self._tail.append((item, size))
        self._free_tail_bytes -= size
        while self._free_tail_bytes < 0:
            oldest, oldest_size = self._tail.popleft()
            self._free_tail_bytes += oldest_size
            if not self.dropped_count:
                self.first_dropped = oldest
            self.dropped_count += 1

    def items(self, *marker: T) -> list[T]:
        """Return the first and the last items, with `marker` between them in place of the dropped ones."""
        return [*self._head, *marker, *(item for item, _ in self._tail)]


class Timeline(HeadTailBuffer[str]):
    """A log that keeps only its first and last lines, so that it never exceeds `limit` bytes."""

    def __init__(self, limit: int = MAX_ATTEMPT_LOG_BYTES) -> None:
        self._bytes_per_end = (limit - _MARKER_BYTES) // 2
        super().__init__(self._bytes_per_end)

    def add(self, line: str) -> None:
        line = truncate_bytes(line, self._bytes_per_end - len("\n"))
        self.append(line, len(line.encode()) + len("\n"))

    def text(self) -> str:
        if not self.dropped_count:
            return "\n".join(self.items())
        return "\n".join(self.items(f"… lines left out: {self.dropped_count} …"))
