"""The work of `verify` grows linearly with the tree.

Work is counted in executed lines, which do not depend on system load.
"""

import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from tests.meta.bench.manifests import LAYOUTS, Files
from tests.support.verify.trees import report, written

STEP = 24


def lines_executed(folder: Path) -> int:
    count = 0

    def trace(*_: object) -> Any:
        nonlocal count
        count += 1
        return trace

    previous = sys.gettrace()
    sys.settrace(trace)
    try:
        assert report(folder).checked_object_count
    finally:
        sys.settrace(previous)
    return count


@pytest.mark.deep
@pytest.mark.parametrize("layout", LAYOUTS)
def test_number_of_python_lines_that_verify_executes_grows_linearly_with_repository_size(
    layout: Callable[[int], Files], tmp_path: Path
) -> None:
    folders = [written(tmp_path / str(steps), layout(steps * STEP)) for steps in (1, 2, 3)]
    report(folders[-1])  # fills the caches
    small, medium, large = map(lines_executed, folders)
    assert large - medium <= 1.002 * (medium - small)
