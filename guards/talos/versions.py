"""Parsing of Talos version strings."""

import re

Minor = tuple[int, int]


def minor(version: str) -> Minor | None:
    """Return the major and minor number of a version; None if it does not begin with them."""
    match = re.match(r"v?(\d{1,9})\.(\d{1,9})", version)
    return (int(match[1]), int(match[2])) if match else None
