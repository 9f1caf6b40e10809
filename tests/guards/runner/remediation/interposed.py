"""Proxies for a step's Kubernetes and Talos clients that count calls and can crash the process at any of them."""

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from types import FrameType
from typing import Any

CALLS = frozenset(
    ("get", "list", "create", "update", "delete", "allowed", "watch", "wait", "credential", "ask", "connect", "reboot")
)


class Crash(BaseException):
    """A simulated process crash, which the step's exception handlers cannot catch."""


class Interposed:
    """A proxy for the Kubernetes or Talos client `door` that numbers every call with the shared `counter`."""

    def __init__(self, door: Any, counter: Counter) -> None:
        self._door, self._counter = door, counter

    def __getattr__(self, name: str) -> Any:
        found = getattr(self._door, name)
        if name == "connect":
            return self._counter.around(name, lambda machine: type(self)(found(machine), self._counter))
        return self._counter.around(name, found) if name in CALLS else found


class Counter:
    """A call counter that raises Crash before call number `at`, or after it if `after` is set. Never if `at` is 0."""

    def __init__(self, at: int = 0, *, after: bool = False) -> None:
        self.calls: list[str] = []
        self._at, self._after = at, after

    def around(self, name: str, call: Callable[..., Any]) -> Callable[..., Any]:
        def counted(*arguments: Any) -> Any:
            self.calls.append(name)
            mine = len(self.calls) == self._at
            if mine and not self._after:
                raise Crash(name)
            try:
                return call(*arguments)
            finally:  # crash after a failed call too
                if mine:
                    raise Crash(name)

        return counted


@contextmanager
def crash_at_line(number: int, within: str, files: frozenset[Path]) -> Iterator[list[int]]:
    """Raise Crash at the `number`-th executed line of `files` while the function `within` runs.

    With 0, only count lines.
    """
    seen = [0]
    inside = [0]
    names = frozenset(map(str, files))

    def lines(frame: FrameType, event: str, _: object) -> Any:
        if event == "line" and inside[0]:
            seen[0] += 1
            if seen[0] == number:
                raise Crash(f"{frame.f_code.co_filename}:{frame.f_lineno}")
        if event == "return" and frame.f_code.co_name == within:
            inside[0] -= 1
        return lines

    def calls(frame: FrameType, _event: str, _: object) -> Any:
        if frame.f_code.co_filename not in names:
            return None
        if frame.f_code.co_name == within:
            inside[0] += 1
        return lines

    sys.settrace(calls)
    try:
        yield seen
    finally:
        sys.settrace(None)
