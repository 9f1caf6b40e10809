"""Fixtures that locate the binaries built by `scripts/install --cluster`.

Tests that use such a binary are marked `cluster` and fail if it is missing.
"""

import shutil
from collections.abc import Callable

import pytest

from ci.cluster.settings import BIN


@pytest.fixture(scope="session")
def program() -> Callable[[str], str]:
    """Return a function that finds the path of a program built by scripts/install --cluster."""

    def path(name: str) -> str:
        found = shutil.which(name, path=str(BIN))
        if found is None:
            pytest.fail(f"no {name} in {BIN}: run scripts/install --cluster")
        return found

    return path
