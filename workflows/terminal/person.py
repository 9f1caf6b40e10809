"""Identify the user who runs a command. The name is informational; only the audit log is authoritative."""

import getpass
import os
import platform


def whoami() -> str:
    """Return the current user as `user@host`."""
    try:
        user = getpass.getuser()
    except ImportError, KeyError, OSError:  # in a container a user may have no name
        user = str(os.getuid()) if hasattr(os, "getuid") else "unknown"
    return f"{user}@{platform.node()}"
