"""Volumes for an API server, and an operator who pastes a printed line into rollout.yaml."""

import re
from pathlib import Path
from typing import Any

from tests.support.connect.clusters import item

NFS = {"nfs": {"server": "nas.example.org", "path": "/data"}}


def volume(name: str, driver: str = "", **spec: Any) -> dict[str, Any]:
    spec |= {"csi": {"driver": driver, "volumeHandle": name}} if driver else {}
    spec |= {"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"]}
    spec |= {"claimRef": {"namespace": "shop", "name": name, "uid": name}}
    return item("v1", "PersistentVolume", name, spec=spec, status={"phase": "Bound"})


def printed_lines(output: str) -> list[tuple[str, str]]:
    """Return each distinct line that the output proposes, with its key."""
    return list(dict.fromkeys(re.findall(r"add `(- \{.*?\})` to the cluster's `(\w+)`", " ".join(output.split()))))


def paste(config: Path, line: str, key: str) -> None:
    text = config.read_text()
    if not re.search(rf"(?m)^    {key}:", text):
        text = text.replace("    infrastructure:", f"    {key}:\n    infrastructure:")
    text, count = re.subn(rf"(?m)^    {key}:.*\n", lambda match: f"{match[0]}      {line}\n", text)
    assert count == 1
    config.write_text(text)
