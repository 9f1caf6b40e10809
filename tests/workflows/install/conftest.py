"""Fixtures that run the CLI against a fake API server."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.cli.fakeapi import kubeconfig
from tests.support.cli.fixtures import ROOT, Run, _pauses_cost_nothing, folder, run  # noqa: F401 - the fixtures
from tests.support.cli.installation import Installation
from workflows.site import load


@pytest.fixture
def cluster(folder: Path, monkeypatch: pytest.MonkeyPatch, request) -> Iterator[Installation]:  # noqa: F811
    """Yield a management cluster without the orchestrator. The working directory is empty."""
    management = Installation(load(ROOT / "tests/support/defaults/rollout.yaml"), getattr(request, "param", "talos"))
    for item in list(management.objects):
        if item["metadata"].get("labels", {}).get("app.kubernetes.io/part-of") == "capi-rollout":
            management.objects.remove(item)
    (folder / "rollout.yaml").unlink()
    monkeypatch.setenv("KUBECONFIG", str(kubeconfig(folder / "config", management.url)))
    yield management
    management.close()


@pytest.fixture
def install(run: Run, cluster: Installation) -> Run:  # noqa: F811
    return lambda *flags: run("install", "--no-connect", "--image", "registry.test/lab/guards:1", *flags)
