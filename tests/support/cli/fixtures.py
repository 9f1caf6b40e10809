"""Fixtures that run the CLI in-process against a fake API server, in a folder with only the example config file."""

import shutil
from collections.abc import Callable, Iterator
from datetime import timedelta
from pathlib import Path

import pytest
from click.testing import Result
from typer.testing import CliRunner

from tests.support.cli.enforced import Enforced
from tests.support.cli.fakeapi import FakeApi, kubeconfig
from tests.support.cli.simulated import Cluster
from tests.support.status.world import world
from workflows.cli import app

ROOT = Path(__file__).resolve().parents[3]
Run = Callable[..., Result]


@pytest.fixture
def api() -> Iterator[FakeApi]:
    fake = FakeApi()
    yield fake
    fake.close()


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    """Yield a simulated cluster whose control plane is being replaced, with no active run."""
    found = Cluster(world("healthy", 3))
    yield found
    found.close()


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return a working directory that holds only the config file, and clear any default kubeconfig."""
    shutil.copy(ROOT / "tests/support/defaults/rollout.yaml", tmp_path)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.delenv("KUBECONFIG", raising=False)
    monkeypatch.setenv("COLUMNS", "120")
    return tmp_path


@pytest.fixture(autouse=True)
def _pauses_cost_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    """Shorten the client's retry and coalescing delays to 10 ms. The real delays are tested with the client."""
    monkeypatch.setattr("guards.kube.api.watch.COALESCE_SECONDS", 0.01)
    monkeypatch.setattr("guards.kube.api.calls.backoff_seconds", lambda attempt: 0.01)
    monkeypatch.setattr("workflows.status.stop._SETTLE_TIME", timedelta(0))


@pytest.fixture
def run(folder: Path) -> Run:
    def invoke(*argv: str) -> Result:
        return CliRunner().invoke(app, argv)

    return invoke


@pytest.fixture
def on(run: Run, api: FakeApi, folder: Path) -> Run:
    """Return a function that runs a CLI command with the fake API server's kubeconfig in the environment."""
    file = kubeconfig(folder / "config", api.url)

    def invoke(*argv: str) -> Result:
        return CliRunner().invoke(app, argv, env={"KUBECONFIG": str(file)})

    return invoke


@pytest.fixture
def lab(folder: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Enforced]:
    (folder / "rollout.yaml").unlink()
    found = Enforced()
    monkeypatch.setenv("KUBECONFIG", str(kubeconfig(folder / "config", found.url)))
    yield found
    found.close()
