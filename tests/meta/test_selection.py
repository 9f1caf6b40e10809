"""The pytest summary lists the tests that did not run, and pytest's count stays the last line."""

import pytest

TESTS = """
import pytest
def test_fast(): pass
def test_tool(): pytest.skip("no helm")
@pytest.mark.thorough
def test_slow(): pass
@pytest.mark.thorough
@pytest.mark.cluster
def test_on_a_cluster(): pass
"""


@pytest.mark.thorough
@pytest.mark.parametrize("processes", ["0", "1"])
def test_the_summary(processes: str, pytester: pytest.Pytester, pytestconfig: pytest.Config) -> None:
    paths = f"testpaths = test_the_summary.py\npythonpath = {pytestconfig.rootpath}"
    pytester.makeini(f"[pytest]\n{paths}\nmarkers =\n thorough\n cluster")
    pytester.makeconftest('pytest_plugins = ["tests.support.selection"]')
    pytester.makepyfile(TESTS)
    result = pytester.runpytest_subprocess("-n", processes)
    result.stdout.fnmatch_lines(["* 1 *: scripts/test --cluster", "* 1 *: scripts/test --thorough", "* 1 *no helm"])
    assert "1 passed, 1 skipped" in result.outlines[-1]
