"""Build an exported folder with kustomize."""

import subprocess
from pathlib import Path
from typing import Any

import yaml


def build(kustomize: str, folder: Path) -> list[dict[str, Any]]:
    """Run `kustomize build`, assert that it prints no warning, and return the objects."""
    done = subprocess.run([kustomize, "build", str(folder)], capture_output=True, text=True)
    assert (done.returncode, done.stderr) == (0, "")
    return list(yaml.safe_load_all(done.stdout))


def identity(document: dict[str, Any]) -> tuple[str, str, str]:
    return document["kind"], document["metadata"].get("namespace", ""), document["metadata"]["name"]
