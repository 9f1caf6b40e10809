"""Read a user-supplied file with a size limit, so that a wrong path cannot exhaust the memory."""

import errno
from pathlib import Path

MIB = 2**20


def read_limited(path: Path, limit: int = 32 * MIB) -> bytes:
    """Return the content of a file. Raises OSError, also if it has more than `limit` bytes."""
    with path.open("rb") as file:
        data = file.read(limit + 1)
    if len(data) > limit:
        raise OSError(errno.EFBIG, f"too large: the limit is {limit // MIB} MiB")
    return data
