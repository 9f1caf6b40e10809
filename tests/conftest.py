"""Settings and fixtures for all tests, and the check that no planted secret leaks."""

import gc
import ipaddress
import os
import re
import shutil
import socket
import subprocess
from collections import Counter
from collections.abc import Callable, Iterator
from datetime import timedelta
from functools import cache
from pathlib import Path
from typing import Any

import pytest
import typer.testing
from hypothesis import HealthCheck, settings

from ci.cluster import network
from tests.support.api.canary import leaks
from tests.support.api.eavesdrop import Ears

pytest_plugins = ["tests.support.selection", "tests.support.without_cel"]


WATCHED = frozenset(("api", "lease", "talos", "remediation", "simulator", "signals"))
"""Names of the test folders that plant secrets and are therefore checked for leaks, with their subfolders."""


# No Hypothesis deadline: the time an example takes only reflects the load of the computer.
settings.register_profile("patient", deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.load_profile("patient")

# Results must not depend on whether talosctl or kustomize is on PATH. The tests that need one set its variable.
os.environ["CAPI_ROLLOUT_TALOSCTL"] = "off"
os.environ["CAPI_ROLLOUT_KUSTOMIZE"] = "off"
# A test must never submit to the Argo Server of whoever runs it.
os.environ.pop("ARGO_SERVER", None)


# Most of the heap is modules and collected tests. By default the garbage collector scans them over and over.
gc.set_threshold(50_000)

# CliRunner would build the whole command tree for each invocation.
typer.testing._get_command = cache(typer.testing._get_command)


def _resolve_only_loopback(host: Any, *arguments: Any, resolve: Any = socket.getaddrinfo, **options: Any) -> Any:
    """Keep a test away from real hosts, such as the registries that the precondition `images` asks by default.

    The system tests have a network namespace of their own, and download the packages of the step image.
    """
    try:
        is_local = ipaddress.ip_address(host).is_loopback
    except ValueError:
        is_local = host in (None, "", "localhost")
    if not is_local and not os.environ.get("PYTEST_CURRENT_TEST", "").startswith("tests/system/"):
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
    return resolve(host, *arguments, **options)


socket.getaddrinfo = _resolve_only_loopback


def pytest_collection_finish() -> None:
    gc.freeze()


@pytest.fixture
def watched_failures(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let a machine that broke before the run be repaired at once, as if an earlier run had seen it down.

    Otherwise a short run grants no permit, whatever the rule under test.
    """
    monkeypatch.setattr("guards.core.gate.conditions.downtime.MAX_CONFIRMATION_TIME", timedelta(0))


_folders: Counter[str] = Counter()


@pytest.fixture
def tmp_path(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a fresh temporary directory, like pytest's fixture but without listing all earlier ones for a number."""
    name = re.sub(r"\W", "_", request.node.name)[:30]
    _folders[name] += 1
    return tmp_path_factory.mktemp(f"{name}-{_folders[name]}", numbered=False)


@cache
def is_watched(file: Path, root: Path) -> bool:
    folders = file.relative_to(root).parts[:-1]
    return not WATCHED.isdisjoint(folders) and file.name != "test_canary.py"


def pytest_collectstart(collector: pytest.Collector) -> None:
    """Request the check for leaks where it is needed. An autouse fixture would slow down every test by a quarter."""
    if isinstance(collector, pytest.Module) and is_watched(collector.path, collector.config.rootpath):
        collector.add_marker(pytest.mark.usefixtures("no_secret_gets_out"))


@pytest.fixture
def no_secret_gets_out(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    ears = Ears(monkeypatch)
    try:
        yield
    finally:
        ears.close()
    assert ears.leaks() == []


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Iterator[None]:
    """Fail a test at teardown if its captured stdout or stderr contains a planted secret."""
    report = yield
    printed = "".join(text for _, text in report.sections)
    if report.when == "teardown" and is_watched(item.path, item.config.rootpath) and leaks(printed):
        report.outcome = "failed"
        report.longrepr = f"{item.nodeid}: a planted secret was printed"
    return report


@pytest.fixture(scope="session")
def promised(request: pytest.FixtureRequest) -> bool:
    """Return whether external tools and modules are required, which they are in CI and with `--cluster`."""
    return os.environ.get("CI") == "true" or bool(request.config.getoption("--cluster", default=False))


@pytest.fixture(scope="session")
def must_have(promised: bool) -> Callable[[str], Any]:
    """Return a function that skips the test for a missing tool, or fails it where tools are required."""

    def missing(what: str) -> None:
        if promised:
            pytest.fail(f"{what}: run scripts/install --cluster")
        pytest.skip(what)

    return missing


@pytest.fixture(scope="session")
def debian_program(tmp_path_factory: pytest.TempPathFactory, promised: bool) -> Callable[[str, str], str]:
    """Return a function that finds a program on PATH, or else unpacks its Debian package without installing it.

    If neither works, the test is skipped, or fails where tools are required.
    """

    @network.outside()
    def program(package: str, name: str) -> str:
        folder = tmp_path_factory.mktemp(package)
        # The system's package lists may be missing or old. Private ones need neither root nor apt's lock.
        apt = 'apt-get -qq -o Dir::State::Lists="$PWD/lists" -o Dir::Cache="$PWD/lists" -o APT::Sandbox::User='
        with_new_lists = f"mkdir -p lists/partial && {apt} update && {apt} download {package}"
        commands = f"(apt-get -qq download {package} || ({with_new_lists})) && dpkg-deb --extract *.deb ."
        if found := shutil.which(name):
            return found
        if subprocess.run(commands, shell=True, cwd=folder, capture_output=True, timeout=300).returncode:
            end_test = pytest.fail if promised else pytest.skip
            end_test(f"no {name} on PATH, and no Debian package {package} to be had")
        return str(folder / "usr/bin" / name)

    return program


@pytest.fixture(scope="session")
def go_module() -> Callable[[str], Path]:
    """Find the source of a `module@version` that ci/cluster/build.sh has compiled. Nothing is downloaded."""
    go_path = os.environ.get("GOPATH", "").partition(os.pathsep)[0] or Path.home() / "go"
    modules = Path(os.environ.get("GOMODCACHE") or Path(go_path, "pkg/mod"))

    def folder(module: str) -> Path:
        if not (modules / module).is_dir():
            pytest.skip(f"{module} was not built on this computer")
        return modules / module

    return folder
