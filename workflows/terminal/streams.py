"""Wrappers for stdout and stderr that detect failed writes, such as a full disk or a closed pipe.

Typer and Rich would exit with 1 at a closed pipe, which says that a rollout has failed, and they let a full disk raise.
The default action of SIGPIPE would also end the program when a server closes a connection.
"""

import io
import os
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any, TextIO

SIGPIPE_EXIT_CODE = 141  # what a shell reports when the reader (head, less) has closed the pipe


class OutputWriteError(Exception):
    """Raised if output cannot be written. It is not an OSError, so that unrelated handlers do not catch it."""

    def __init__(self, error: OSError) -> None:
        super().__init__(f"cannot write the output ({error.strerror})")
        self.is_broken_pipe = isinstance(error, BrokenPipeError)


class _CheckedFile(io.FileIO):
    def write(self, data: Any, /) -> int:
        try:
            return super().write(data)
        except OSError as error:
            # Python flushes the remaining output again at exit. Send it to /dev/null, so that it cannot fail twice.
            os.dup2(os.open(os.devnull, os.O_WRONLY), self.fileno())
            raise OutputWriteError(error) from None


@contextmanager
def detect_write_errors() -> Iterator[None]:
    """Make failed writes to stdout and stderr raise `OutputWriteError` within the context, and flush both on exit."""
    with ExitStack() as cleanup:
        for name in ("stdout", "stderr"):
            original: TextIO | None = getattr(sys, name)
            if original is not None:  # None if the parent process closed it
                stream = _wrap(original)
                cleanup.callback(setattr, sys, name, original)
                cleanup.callback(stream.close)
                setattr(sys, name, stream)
        yield


def _wrap(stream: TextIO) -> TextIO:
    buffered = io.BufferedWriter(_CheckedFile(stream.fileno(), "w", closefd=False))
    return io.TextIOWrapper(buffered, stream.encoding, stream.errors, line_buffering=stream.isatty())
