"""Time and memory limits for `verify` and `plan --git` on one repository, whose content may be malicious."""

import signal
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from guards.shared.yaml_reading import YamlLimitExceeded

VERIFY_TIMEOUT_SECONDS = 300
MEMORY_LIMIT_MIB = 2048
"""The memory limit for one `verify` call, in MiB.

The largest accepted repository needs 400 MiB, but repeated variable substitution of a long text is unbounded.
"""
STATM_PATH = Path("/proc/self/statm")
"""The Linux file with this process's memory use in pages. Its sixth number is the data size."""


@contextmanager
def limit_resources(seconds: int) -> Iterator[None]:
    """Limit the time (by SIGALRM, where available), memory and recursion of the block. Raises YamlLimitExceeded."""
    try:
        with _bounded_time(seconds), _bounded_memory():
            yield
    except MemoryError as error:
        raise YamlLimitExceeded(f"{MEMORY_LIMIT_MIB:,} MiB of memory") from error
    except RecursionError as error:
        raise YamlLimitExceeded("a thousand levels in each other") from error


@contextmanager
def _bounded_time(seconds: int) -> Iterator[None]:
    if not hasattr(signal, "SIGALRM"):  # Windows
        yield
        return

    def stop(signal_number: int, frame: object) -> None:
        raise YamlLimitExceeded(f"{seconds} seconds of work")

    previous_handler = signal.signal(signal.SIGALRM, stop)
    signal.alarm(seconds)
    try:
        yield
    finally:
        signal.alarm(0)
        signal.signal(signal.SIGALRM, previous_handler)


@contextmanager
def _bounded_memory() -> Iterator[None]:
    """Let the data segment grow by at most `MEMORY_LIMIT_MIB`.

    An existing limit is kept, and none is set if other threads exist, since it would affect them. git and helm inherit
    the limit. It counts writable memory, not the address space that a Go program reserves.
    """
    if not STATM_PATH.exists() or threading.active_count() > 1:
        yield
        return
    import resource  # not available on Windows

    soft, hard = resource.getrlimit(resource.RLIMIT_DATA)
    used_bytes = int(STATM_PATH.read_text().split()[5]) * resource.getpagesize()
    limit_bytes = soft
    if soft == resource.RLIM_INFINITY:
        limit_bytes = used_bytes + MEMORY_LIMIT_MIB * 2**20
    resource.setrlimit(resource.RLIMIT_DATA, (limit_bytes, hard))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_DATA, (soft, hard))
