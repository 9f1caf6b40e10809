"""Tests that talosctl accepts the arguments of the example etcd snapshot hook, and tries to connect to a closed
loopback port.
"""

import json
import socket
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from examples.hooks.etcd_snapshot import snapshot
from tests.support.export.fixtures import tool  # noqa: F401 - the fixture

pytestmark = pytest.mark.thorough


def test_talosctl_accepts_the_arguments_of_the_etcd_snapshot_hook(tool: Callable[[str], str], tmp_path: Path) -> None:  # noqa: F811
    program = tool("talosctl")
    text = json.dumps([*snapshot.command[1:], *snapshot.args])
    for name, value in {"namespace": "default", "cluster": "homelab", "run": "rollout-x7k2p"}.items():
        text = text.replace("{{inputs.parameters." + name + "}}", value)
    for volume in snapshot.volumes:
        (tmp_path / volume.name).mkdir()
        text = text.replace(f"{volume.mount_path}/", f"{tmp_path / volume.name}/")
    assert json.loads(text)[-1] == str(tmp_path / "backup/default.homelab.rollout-x7k2p.db")
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{closed.getsockname()[1]}"
        config = {"context": "lab", "contexts": {"lab": {"endpoints": [address], "nodes": ["127.0.0.1"]}}}
        (tmp_path / "talos/default.homelab").write_text(json.dumps(config))
        ran = subprocess.run([program, *json.loads(text)], env={}, capture_output=True, text=True, timeout=30)
    assert (ran.returncode, f"{address}: connect: connection refused" in ran.stderr) == (1, True), ran.stderr
