"""Checks that modules.toml matches the source tree. survivors.txt is checked by `scripts/test --mutation`."""

import re

import pytest

from tests.meta.mutation.tables import ROOT, modules

pytestmark = pytest.mark.thorough


def test_every_module_and_test_path_in_the_mutation_testing_config_exists() -> None:
    missing = [path for one in modules() for path in (one.path, *one.tests) if not (ROOT / path).exists()]
    assert modules()
    assert missing == []


GITOPS_FOLDERS = ("repository", "kustomize", "appliers", "edits", "clusters", "rules")
COVERED_PACKAGES = ["guards", "workflows/verify", *(f"workflows/gitops/{folder}" for folder in GITOPS_FOLDERS)]


@pytest.mark.parametrize("package", COVERED_PACKAGES)
def test_every_module_with_logic_is_listed_for_mutation_testing(package: str) -> None:
    """Check that modules.toml lists every module with logic, except generated ones and the simulator, which the tests
    use as their reference.
    """
    listed = {one.path for one in modules()}
    for path in (ROOT / package).rglob("*.py"):
        does_something = re.search(r"^ +(return|yield|raise) ", path.read_text(), re.MULTILINE)
        left_out = "simulator" in path.parts or path.name.endswith("_pb2.py")
        assert not does_something or left_out or str(path.relative_to(ROOT)) in listed, path
