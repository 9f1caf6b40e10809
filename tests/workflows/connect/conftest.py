"""Fixtures that run the CLI against a fake management cluster and a fake workload cluster."""

import base64
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import yaml
from click.testing import Result
from typer.testing import CliRunner

from tests.support.checks.sources import TOKEN
from tests.support.connect.clusters import ISSUED, Api, machine_and_node, registered
from tests.support.connect.sites import config, with_only
from workflows.cli import app


@dataclass
class World:
    management: Api
    workload: Api
    folder: Path

    def configure(self, **keys: Any) -> None:
        (self.folder / "rollout.yaml").write_text(yaml.safe_dump(config(**with_only(**keys))))

    def run(self, *argv: str, answer: str | None = None) -> Result:
        """Run a command with tracebacks on, and fail if it prints a token in any encoding or ends in a bug."""
        words = ["--debug", *argv, "--kubeconfig", str(self.folder / "management")]
        result = CliRunner().invoke(app, words, input=answer, catch_exceptions=False)
        for token in (ISSUED, TOKEN):
            shifted = (base64.b64encode(b"xx"[:shift] + token.encode())[4:-4].decode() for shift in range(3))
            assert not [each for each in (token, *shifted) if each in result.output]
        return result

    def connect(self, *argv: str) -> Result:
        result = self.run("connect", *argv)
        assert result.exit_code == 0, result.output
        return result

    def refused(self, *argv: str) -> tuple[int, str]:
        """Run `connect`, require that it writes nothing, and return its exit code and error."""
        before = self.writes
        result = self.run("connect", *argv)
        assert self.writes == before
        return result.exit_code, result.stderr[result.stderr.lower().rfind("error:") :].strip()

    @property
    def writes(self) -> list[str]:
        return [*self.management.writes, *self.workload.writes]


@pytest.fixture
def world(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[World]:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.delenv("KUBECONFIG", raising=False)
    monkeypatch.setattr("workflows.connect.proof.MAX_ATTEMPTS", 2)
    monkeypatch.setattr("workflows.connect.proof.RETRY_SECONDS", 0)
    with closing(Api("argo")) as management, closing(Api("kube-node-lease", "shop")) as workload:
        management.put(*registered("homelab", workload.url, workload.kubeconfig()))
        workload.put(machine_and_node("homelab", "homelab-x7k2p")[1])
        (tmp_path / "management").write_bytes(management.kubeconfig())
        (tmp_path / "workload").write_bytes(workload.kubeconfig())
        found = World(management, workload, tmp_path)
        found.configure()
        yield found
