"""Each seeded bug is caught by the test that is named for it: what a rule's removal breaks is known, not hoped."""

import multiprocessing
import os
import shutil
import sys
from concurrent.futures import ProcessPoolExecutor
from itertools import repeat
from pathlib import Path

import pytest

from tests.seeded import (
    edge_bugs,
    guard_bugs,
    overlay_bugs,
    preflight_bugs,
    reading_bugs,
    remediation_bugs,
    sight_bugs,
    step_bugs,
    talos_bugs,
    trigger_bugs,
)
from tests.seeded.bug import Bug

pytestmark = pytest.mark.deep

TABLES = (
    guard_bugs,
    preflight_bugs,
    step_bugs,
    reading_bugs,
    remediation_bugs,
    sight_bugs,
    edge_bugs,
    talos_bugs,
    trigger_bugs,
    overlay_bugs,
)
BUGS = tuple(bug for table in TABLES for bug in table.BUGS)
ROOT = Path(__file__).parents[2]
PACKAGES = ("guards", "workflows", "tests", "ci")
"""What a tree has of its own."""
OTHERS = ("pytest", "hypothesis", "jsonschema", "hera.workflows", "kubernetes.client", "typer", "rich.console", "yaml")
"""What all trees share: loaded once, by a process that is forked for each bug. It takes longer than a named test."""
FOREIGN = 99
"""Exit code when the packages were not the tree's own; pytest ends with 1 when a test failed, 2 to 5 otherwise."""


def run(tree: Path, *tests: str) -> tuple[int, str]:
    """These tests of the tree, with the tree's own packages, in a process of their own: exit code and output."""
    for name in [name for name in sys.modules if name.partition(".")[0] in PACKAGES]:
        del sys.modules[name]
    sys.path[:] = [str(tree), *(each for each in sys.path if Path(each).resolve() != ROOT)]
    # No plugins: they take longer to load than the named test to run, and none is needed.
    os.environ |= {"PYTHONPATH": str(tree), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTEST_ADDOPTS": ""}
    os.chdir(tree)
    said = tree / "said"
    with said.open("wb") as file:
        os.dup2(file.fileno(), 1)
        os.dup2(file.fileno(), 2)
    code = int(pytest.main(["-q", "-x", "-p", "no:cacheprovider", *tests]))
    sys.stdout.flush()
    loaded = [module for name, module in sys.modules.items() if name in PACKAGES]
    own = all(Path(path).is_relative_to(tree) for module in loaded for path in module.__path__)
    return code if own else FOREIGN, said.read_text()


def processes() -> ProcessPoolExecutor:
    """One for each core, and a new one for each task."""
    context = multiprocessing.get_context("forkserver")
    context.set_forkserver_preload(list(OTHERS))
    return ProcessPoolExecutor(os.cpu_count(), context, max_tasks_per_child=1)


MADE_HERE = shutil.ignore_patterns(".git", ".venv", "build", "node_modules", ".*_cache", ".hypothesis")


def copy(folder: Path) -> Path:
    """All of the repository, with what Python has compiled: most of a named test's time would go into that."""
    return Path(shutil.copytree(ROOT, folder / "whole", ignore=MADE_HERE))


def caught(bug: Bug, whole: Path, folder: Path) -> str:
    """ "" when the named test fails because of the bug, else what happened instead. `whole`: what `copy` has made."""
    tree = Path(shutil.copytree(whole, folder, copy_function=os.link))
    path = tree / bug.file
    text = path.read_text().replace(bug.old, bug.new)
    path.unlink()  # the other trees have the same file
    path.write_text(text)
    code, said = run(tree, bug.test)
    shutil.rmtree(tree)
    # A crash before the test proves nothing: the test itself has to fail ("1 error" also ends with 1).
    failed = code == 1 and said.rstrip().splitlines()[-1].startswith("1 failed")
    return "" if failed else f"{bug.test} ended with {code}\n{said[-800:]}"


def test_the_named_tests_pass_without_a_bug(tmp_path: Path) -> None:
    with processes() as pool:
        code, said = pool.submit(run, copy(tmp_path), *sorted({bug.test for bug in BUGS})).result()
    assert code == 0, said[-3000:]


def test_every_bug_is_caught(tmp_path: Path) -> None:
    whole = copy(tmp_path)
    with processes() as pool:
        found = list(pool.map(caught, BUGS, repeat(whole), [tmp_path / bug.name for bug in BUGS]))
    escaped = {bug.name: what for bug, what in zip(BUGS, found, strict=True) if what}
    assert not escaped, "\n\n".join(f"{name}: {what}" for name, what in escaped.items())
