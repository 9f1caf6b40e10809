"""Parsing of Talos version strings."""

import re

MinorVersion = tuple[int, int]


def parse_minor_version(version: str) -> MinorVersion | None:
    """Return the major and minor number of a version; None if it does not begin with them."""
    match = re.match(r"v?(\d{1,9})\.(\d{1,9})", version)
    return (int(match[1]), int(match[2])) if match else None
