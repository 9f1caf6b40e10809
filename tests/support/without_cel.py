"""A pytest plugin for a Python without the CEL library: a test that asks for it and then fails counts as skipped.

The product catches the ImportError, so such a test can fail in any way. Where tools are required, it still fails.
"""

import os
import sys
from collections.abc import Generator
from importlib.util import find_spec

import pytest

LIBRARY = "cel_expr_python"
REASON = "Skipped: need CEL, and so Python 3.14 (docs/compatibility.md#without-cel)"


def pytest_configure(config: pytest.Config) -> None:
    is_required = os.environ.get("CI") == "true" or config.getoption("--cluster", default=False)
    if not is_required and find_spec(LIBRARY) is None:
        skipper = Skipper()
        sys.meta_path.append(skipper)
        config.pluginmanager.register(skipper)


class Skipper:
    """Both a plugin and an import finder, which finds nothing and only sees what is asked for."""

    was_asked = False

    def find_spec(self, name: str, *_: object) -> None:
        self.was_asked |= name == LIBRARY

    def pytest_runtest_logstart(self) -> None:
        self.was_asked = False

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self, item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        report = yield
        if report.failed and self.was_asked:
            report.outcome = "skipped"
            report.longrepr = (str(item.path), item.location[1] or 0, REASON)
        return report
