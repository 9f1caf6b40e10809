"""Find and read a user-supplied file. A size limit keeps a wrong path from exhausting the memory."""

import errno
from pathlib import Path

MIB = 2**20


def may_exist(path: Path) -> bool:
    """Return False only if the file is certainly absent. `Path.exists` also returns False if it is inaccessible."""
    try:
        path.stat()
    except OSError as error:
        return not isinstance(error, FileNotFoundError | NotADirectoryError)
    return True


def read_limited(path: Path, limit: int = 32 * MIB) -> bytes:
    """Return the content of a file. Raises OSError, also if it has more than `limit` bytes."""
    with path.open("rb") as file:
        data = file.read(limit + 1)
    if len(data) > limit:
        raise OSError(errno.EFBIG, f"too large: the limit is {limit // MIB} MiB")
    return data
