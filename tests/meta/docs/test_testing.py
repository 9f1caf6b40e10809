"""Run the tests that docs/testing.md shows, and those that the examples ship."""

import re
import runpy
import warnings
from contextlib import suppress
from pathlib import Path
from unittest.mock import patch

import pytest

import workflows
from workflows import Site

pytestmark = pytest.mark.thorough
ROOT = Path(__file__).parents[3]
HOOKS = """
from hera.workflows import SecretEnv, script

@script(env=[SecretEnv(name="TOKEN", secret_name="shop", secret_key="token")])
def smoke_test(successor):
    import os

    assert os.environ["TOKEN"] == "test"
"""


def run_tests(names: dict) -> None:
    tests = [test for name, test in names.items() if name.startswith("test_")]
    assert tests
    for test in tests:
        test()


def simulate_without_the_gate(site, *, faults=(), hooks=None, **arguments):
    """Simulate the same pools in watch mode, which has no hooks and no checks."""
    site = site if isinstance(site, Site) else Site.load(site)
    faults = [fault for fault in faults if fault._kind != "failing_check"]
    with patch("workflows.library.simulation.caveats.collect_export_warnings", return_value=[]):  # hooks need the gate
        return workflows.simulate(site.model_copy(update={"enforce": False}), faults=faults, **arguments)


def passing_without_the_gate(names: dict) -> list[str]:
    passing = []
    for name, test in names.items():
        if name.startswith("test_") and "simulate" in test.__code__.co_names:
            test.__globals__["simulate"] = simulate_without_the_gate
            with suppress(AssertionError), warnings.catch_warnings(action="ignore"):
                test()
                passing.append(name)
    return passing


@pytest.mark.deep
@pytest.mark.filterwarnings("error::UserWarning")  # as the page recommends, and also for a placeholder image
def test_tests_of_the_page_pass_with_its_config(tmp_path, monkeypatch):
    page, names = (ROOT / "docs/testing.md").read_text(), {}
    (tmp_path / "rollout.yaml").write_text(re.search(r"```yaml\n(.*?)```", page, re.DOTALL)[1])
    monkeypatch.chdir(tmp_path)
    Path("hooks.py").write_text(HOOKS)
    exec("".join(re.findall(r"```python\n(.*?)```", page, re.DOTALL)), names)
    run_tests(names)
    assert passing_without_the_gate(names) == ["test_the_smoke_test_passes"]  # it claims nothing of the gate


@pytest.mark.parametrize("path", sorted(ROOT.glob("examples/**/test_*.py")), ids=lambda path: path.name)
def test_tests_of_an_example_pass_only_with_the_gate(path):
    names = runpy.run_path(str(path))
    run_tests(names)
    assert passing_without_the_gate(names) == []


@pytest.mark.deep
def test_test_of_the_readme_fails_without_the_gate(monkeypatch):
    blocks, names = re.findall(r"```python\n(.*?)```", (ROOT / "README.md").read_text(), re.DOTALL), {}
    monkeypatch.chdir(ROOT)
    exec(next(block for block in blocks if "def test_" in block), names)
    assert passing_without_the_gate(names) == []
