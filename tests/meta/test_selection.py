"""The pytest summary lists the tests that did not run, and pytest's count stays the last line."""

import pytest

pytestmark = pytest.mark.thorough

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
SLOW_FILE = """
    import pathlib, pytest
    pytestmark = [pytest.mark.filterwarnings("error"), pytest.mark.thorough]  # not pytest.mark.cluster
    pathlib.Path("imported").touch()
    def test_slow(): pass
"""
VARIANTS = """
    import pytest
    pytestmark = pytest.mark.thorough
    @pytest.mark.parametrize("case", [*"abc", pytest.param("z", marks=pytest.mark.deep)])
    def test_variants(case): pass
"""


@pytest.fixture
def project(pytester, pytestconfig):
    markers = "\n thorough\n cluster\n deep"
    pytester.makeini(f"[pytest]\ntestpaths = own\npythonpath = {pytestconfig.rootpath}\nmarkers ={markers}")
    pytester.makeconftest('pytest_plugins = ["tests.support.selection"]')
    pytester.makepyfile(**{"own/test_mixed": TESTS, "own/test_slow": SLOW_FILE})
    return pytester


@pytest.mark.parametrize("processes", ["0", "1"])
def test_summary_counts_the_tests_and_the_files_that_did_not_run(project, processes):
    result = project.runpytest_subprocess("-n", processes)
    result.stdout.fnmatch_lines(
        ["* 1 + * 0 *: scripts/test --cluster", "* 1 + * 1 *: scripts/test --thorough", "* 1 *no helm"]
    )
    assert "1 passed, 1 skipped" in result.outlines[-1]
    assert not (project.path / "imported").exists()


@pytest.mark.parametrize(("argument", "passed"), [("--thorough", 3), ("own/test_slow.py", 1)])
def test_excluded_file_runs_with_its_switch_or_when_it_is_named(project, argument, passed):
    assert project.runpytest_subprocess(argument).parseoutcomes()["passed"] == passed


@pytest.mark.parametrize(
    ("arguments", "cases"),
    [
        ([], ""),
        (["--thorough"], "abc"),
        (["--cluster"], "abc"),
        (["--deep"], "abcz"),
        (["own/test_variants.py::test_variants[z]"], "z"),
    ],
)
def test_ci_runs_every_case_that_is_not_deep(project, arguments, cases):
    project.makepyfile(**{"own/test_variants": VARIANTS})
    result = project.runpytest_subprocess("--collect-only", "-q", *arguments)
    assert "".join(line[-2] for line in result.outlines if "test_variants[" in line) == cases
