"""A pytest plugin that selects tests by the switches of scripts/test, and reports what did not run."""

import re
from collections import Counter
from pathlib import Path
from typing import Any

import pytest
from hypothesis import settings

SWITCHES = {
    "kind": "need Docker and kind",
    "nodes": "need real nodes in Docker",
    "gitops": "need Argo CD or Flux",
    "cluster": "need the test cluster or its programs",
    "deep": "are further variants of tests in CI",
    "thorough": "are slow: whole rollouts, processes",
}
"""The pytest markers whose tests do not run by default, each with the reason. `--<marker>` enables those tests."""

DESELECTED = pytest.StashKey[dict[str, int]]()
"""The stash key for the number of deselected tests per marker."""
IGNORED = pytest.StashKey[dict[str, str]]()
"""The stash key for the test files that were not imported, each with the marker that excludes it."""


def pytest_addoption(parser: pytest.Parser) -> None:
    for marker, reason in SWITCHES.items():
        parser.addoption(f"--{marker}", action="store_true", help=f"also run the tests that {reason}")


def excluded_markers(config: pytest.Config) -> list[str]:
    """Return the markers whose tests are deselected. Naming a file, --cluster and --deep include --thorough."""
    thorough = config.getoption("--cluster") or config.getoption("--deep") or config.args != config.getini("testpaths")
    return [each for each in SWITCHES if not (config.getoption(f"--{each}") or (each == "thorough" and thorough))]


def pytest_configure(config: pytest.Config) -> None:
    if "thorough" in excluded_markers(config):
        settings.register_profile("quick", settings(), max_examples=25)
        settings.load_profile("quick")


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Do not import a file whose `pytestmark` excludes all its tests, because every worker would pay for that.

    pytest does not ask about a file that is named on the command line.
    """
    if not collection_path.match("test_*.py"):
        return None
    assignment = re.search(r"^pytestmark = [^#\n]*", collection_path.read_text(encoding="utf-8"), re.MULTILINE)
    markers = re.findall(r"pytest\.mark\.(\w+)", assignment[0]) if assignment else []
    for marker in excluded_markers(config):
        if marker in markers:
            config.stash.setdefault(IGNORED, {})[str(collection_path)] = marker
            return True
    return None


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    excluded, left_out = excluded_markers(config), {}
    for item in items:
        markers = {each.name for each in item.iter_markers()}
        if item.nodeid in config.args:  # a deep test runs when it is named in full
            markers.discard("deep")
        if reason := next((each for each in excluded if each in markers), None):
            left_out[item] = reason
    items[:] = [item for item in items if item not in left_out]
    config.hook.pytest_deselected(items=[*left_out])
    config.stash[DESELECTED] = dict(Counter(left_out.values()))
    getattr(config, "workeroutput", {})["not run"] = config.stash[DESELECTED], config.stash.get(IGNORED, {})


@pytest.hookimpl(optionalhook=True)
def pytest_testnodedown(node: Any) -> None:
    """Copy the deselection counts from an xdist worker, because only the workers collect tests."""
    if not_run := getattr(node, "workeroutput", {}).get("not run"):
        node.config.stash[DESELECTED], node.config.stash[IGNORED] = not_run


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    tests, files = Counter(config.stash.get(DESELECTED, {})), Counter(config.stash.get(IGNORED, {}).values())
    lines = ["tests  files"] if tests or files else []
    for marker in sorted(tests | files):
        switch = "--cluster --deep" if marker == "deep" and config.getoption("--cluster") else f"--{marker}"
        lines.append(f"{tests[marker]:>5} + {files[marker]:>4} {SWITCHES[marker]}; run: scripts/test {switch}")
    skipped = Counter(report.longrepr[2] for report in terminalreporter.stats.get("skipped", ()))
    lines += [f"{count:>5} {reason}" for reason, count in skipped.most_common()]
    if skipped:
        lines.append("      To get the missing programs: scripts/install --tools")
    if lines:
        terminalreporter.section("not run")
        terminalreporter.line("\n".join(lines))
