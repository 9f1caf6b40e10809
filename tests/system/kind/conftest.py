"""A fake host with docker, kind, kubectl and clusterctl for testing scripts/cluster. No command really runs."""

import json
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest

from ci.cluster import lifecycle, processes, settings
from ci.cluster.kind import cluster, docker, pulled

ARGO = ("workflow-controller", "argo-server")


@dataclass
class Machine:
    """A fake host that records commands in `called`, with absolute paths reduced to their base names.

    A command that starts with a key of `refused` exits with code 1 and that key's value on stderr.
    """

    folder: Path
    node: str = ""
    deployments: dict[str, str] = field(default_factory=dict)
    """The image version of each Deployment, by name."""
    available: int = 1
    """The number of available pods of each Deployment."""
    called: list[str] = field(default_factory=list)
    variables: dict[str, str] = field(default_factory=dict)
    """The environment variables passed to the most recent command on the fake host."""
    refused: dict[str, str] = field(default_factory=dict)

    @property
    def kubeconfig(self) -> Path:
        return self.folder / "kubeconfig"

    def run(self, command: Sequence[Any], **options: Any) -> subprocess.CompletedProcess[str]:
        line = " ".join(Path(word).name if str(word).startswith("/") else str(word) for word in command)
        self.called.append(line)
        self.variables = options.get("env") or {}
        why = next((why for begin, why in self.refused.items() if line.startswith(begin)), "")
        return subprocess.CompletedProcess(line, 1 if why else 0, "" if why else self.answer(line), why)

    def answer(self, line: str) -> str:
        if line.startswith("docker ps"):
            return self.node
        if line.startswith("docker rm"):
            self.node = ""
        if line.startswith("docker start"):
            self.node = "running"
        if line.startswith("kind create cluster"):
            self.node = "running"
            self.kubeconfig.touch()
        if line.startswith("kubectl apply") and "install.yaml" in line:
            self.deployments |= dict.fromkeys(ARGO, settings.pins()["ARGO_WF_VERSION"])
        if line.startswith("clusterctl init"):
            self.deployments |= {name: settings.pins()[pin] for name, pin in pulled.PROVIDERS.items()}
        if line.startswith("kubectl -n argo get deployments"):
            return " ".join(f"quay.io/{name}:{self.deployments[name]}" for name in ARGO if name in self.deployments)
        if line.startswith("kubectl get deployments"):
            wanted = [name for name in self.deployments if pulled.LABEL not in line or name not in ARGO]
            return json.dumps({"items": [self.deployment(name) for name in wanted]})
        return ""

    def deployment(self, name: str) -> dict[str, Any]:
        containers = [{"image": f"registry.example:5000/{name}:{self.deployments[name]}"}]
        return {
            "metadata": {"name": name, "namespace": "somewhere", "labels": {pulled.LABEL: name}},
            "spec": {"replicas": 1, "template": {"spec": {"containers": containers}}},
            "status": {"availableReplicas": self.available},
        }

    def did(self, begin: str) -> bool:
        return any(line.startswith(begin) for line in self.called)


@pytest.fixture
def machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Machine:
    """Return a fake host on which every tool is installed and no cluster is running."""
    found = Machine(tmp_path / "kind")
    monkeypatch.setattr(subprocess, "run", found.run)
    monkeypatch.setattr(docker.shutil, "which", lambda program, path=None: f"/usr/bin/{program}")
    for module in (settings, cluster, lifecycle):
        monkeypatch.setattr(module, "KIND", found.folder)
    monkeypatch.setattr("ci.cluster.__main__.KIND", found.folder)
    monkeypatch.setattr(docker, "KUBECONFIG", found.kubeconfig)
    monkeypatch.setattr(docker, "IMAGES", tmp_path)
    monkeypatch.setattr(docker, "single_program", lambda archive, *_: archive.touch())
    monkeypatch.setattr("ci.cluster.kind.talos.BIN", bin_with_a_lab(tmp_path))
    monkeypatch.setattr(lifecycle, "LOCK", tmp_path / "lock")
    monkeypatch.setattr(lifecycle, "tear_down", lambda: pytest.fail("this machine may have a cluster of its own"))
    monkeypatch.setattr(processes, "RECORDS", tmp_path / "processes")
    monkeypatch.setattr(cluster, "pause", lambda seconds: None)
    return found


def bin_with_a_lab(folder: Path) -> Path:
    (folder / ".stamps").mkdir()
    (folder / ".stamps/lab").write_text("0123")
    return folder
