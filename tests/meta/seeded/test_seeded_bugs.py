"""Mutation tests: each seeded bug must make its named test fail."""

import multiprocessing
import os
import shutil
import sys
from concurrent.futures import ProcessPoolExecutor
from itertools import repeat
from pathlib import Path

import pytest

from tests.meta.seeded import (
    edge_bugs,
    fault_bugs,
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
from tests.meta.seeded.bug import Bug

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
    fault_bugs,
)
BUGS = tuple(bug for table in TABLES for bug in table.BUGS)
ROOT = Path(__file__).parents[3]
PACKAGES = ("guards", "workflows", "tests", "ci")
"""The packages that each copy of the repository must import from its own tree."""
OTHERS = ("pytest", "hypothesis", "jsonschema", "hera.workflows", "kubernetes.client", "typer", "rich.console", "yaml")
"""Third-party modules that the fork server imports once for all mutation tests, because importing them takes longer
than running a test.
"""
FOREIGN = 99
"""The exit code that signals that a test imported the project's packages from outside its copy of the repository.

pytest itself uses 1 for a failed test, and 2 to 5 for other errors.
"""


def run(tree: Path, *tests: str) -> tuple[int, str]:
    """Run the tests against the repository copy at `tree`, and return pytest's exit code and output.

    Call this function only in a separate process.
    """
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
    """Return a process pool with one worker per core and a new process for each task."""
    context = multiprocessing.get_context("forkserver")
    context.set_forkserver_preload(list(OTHERS))
    return ProcessPoolExecutor(os.cpu_count(), context, max_tasks_per_child=1)


MADE_HERE = shutil.ignore_patterns(".git", ".venv", "build", "node_modules", ".*_cache", ".hypothesis")


def copy(folder: Path) -> Path:
    """Copy the repository with its compiled bytecode, because compiling would take most of each test's time."""
    return Path(shutil.copytree(ROOT, folder / "whole", ignore=MADE_HERE))


def caught(bug: Bug, whole: Path, folder: Path) -> str:
    """Apply the bug to a copy of the repository and run the test that should catch it.

    Return "" if that test fails, else a description of what happened. `whole` is the unmodified copy that `copy`
    returned.
    """
    tree = Path(shutil.copytree(whole, folder, copy_function=os.link))
    path = tree / bug.file
    text = path.read_text().replace(bug.old, bug.new)
    path.unlink()  # the file is hard-linked into the other trees
    path.write_text(text)
    code, said = run(tree, bug.test)
    shutil.rmtree(tree)
    # A crash before the test proves nothing: the test itself has to fail ("1 error" also ends with 1).
    failed = code == 1 and said.rstrip().splitlines()[-1].startswith("1 failed")
    return "" if failed else f"{bug.test} ended with {code}\n{said[-800:]}"


def test_tests_that_must_catch_the_injected_bugs_pass_on_the_unmodified_code(tmp_path: Path) -> None:
    with processes() as pool:
        code, said = pool.submit(run, copy(tmp_path), *sorted({bug.test for bug in BUGS})).result()
    assert code == 0, said[-3000:]


def test_every_seeded_bug_fails_its_named_test(tmp_path: Path) -> None:
    whole = copy(tmp_path)
    with processes() as pool:
        found = list(pool.map(caught, BUGS, repeat(whole), [tmp_path / bug.name for bug in BUGS]))
    escaped = {bug.name: what for bug, what in zip(BUGS, found, strict=True) if what}
    assert not escaped, "\n\n".join(f"{name}: {what}" for name, what in escaped.items())
