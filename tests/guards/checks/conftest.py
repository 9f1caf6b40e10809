from collections.abc import Iterator
from contextlib import closing

import pytest

from tests.support.checks.sources import Source


@pytest.fixture
def source() -> Iterator[Source]:
    with closing(Source()) as server:
        yield server
