"""Run the tests that docs/testing.md shows, and those that the examples ship."""

import re
import runpy
from pathlib import Path

import pytest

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


@pytest.mark.filterwarnings("error::UserWarning")  # as the page recommends, and also for a placeholder image
def test_tests_of_the_page_pass_with_its_config(tmp_path, monkeypatch):
    page, names = (ROOT / "docs/testing.md").read_text(), {}
    (tmp_path / "rollout.yaml").write_text(re.search(r"```yaml\n(.*?)```", page, re.DOTALL)[1])
    monkeypatch.chdir(tmp_path)
    Path("hooks.py").write_text(HOOKS)
    exec("".join(re.findall(r"```python\n(.*?)```", page, re.DOTALL)), names)
    run_tests(names)


@pytest.mark.parametrize("path", sorted(ROOT.glob("examples/**/test_*.py")), ids=lambda path: path.name)
def test_tests_of_an_example_pass(path):
    run_tests(runpy.run_path(str(path)))
