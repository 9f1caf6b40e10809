"""The storage hooks that 2a84f003 offered for copying still export, and their exported programs still run."""

import ast
import base64
import json
import re
import shutil
import subprocess
import sys
import textwrap
from pathlib import Path
from uuid import uuid4

import pytest
import yaml

from guards.shared.argo.hooks import HOOK_INPUTS, Phase
from tests.support.export.hooked import by_name, written

pytestmark = pytest.mark.thorough

RELEASED = Path(__file__).with_name("programs") / "hooks"
OSD = str(uuid4())
POD = {
    "nodeSelector": {"kubernetes.io/hostname": "w1"},
    "containers": [{"env": [{"name": "ROOK_OSD_UUID", "value": OSD}]}],
}
DEPLOYMENT = {"metadata": {"name": "osd", "uid": "1", "resourceVersion": "2"}, "spec": {"template": {"spec": POD}}}
KUBECTL = f"""#!/bin/sh
echo "$*" >> "$0.log"
case "$*" in
  *"osd dump"*) echo '{json.dumps({"osds": [{"osd": 7, "uuid": OSD, "up": 0}]})}';;
  *"ceph status"*) echo '{{"pgmap": {{"pgs_by_state": [{{"state_name": "active+clean"}}]}}}}';;
  *rook-ceph-osd*) echo '{json.dumps({"items": [DEPLOYMENT]})}';;
  *) echo '{{"items": []}}';;
esac
"""


@pytest.mark.parametrize(
    ("name", "command"),
    [
        ("rook", "ceph osd purge osd.7"),
        ("longhorn", "get nodes.longhorn.io"),
        ("cloudnativepg", "persistentvolumeclaims"),
    ],
)
def test_copied_hook_exports_with_its_documented_config_and_runs(name: str, command: str, tmp_path: Path) -> None:
    shutil.copytree(RELEASED, tmp_path / "hooks")
    (tmp_path / "kubectl").write_text(KUBECTL)
    (tmp_path / "kubectl").chmod(0o755)
    docstring = ast.get_docstring(ast.parse((RELEASED / f"{name}.py").read_text()), clean=False)
    (block,) = re.findall(r"^    hooks:\n(?:     .*\n)+", docstring, re.MULTILINE)
    hooks = yaml.safe_load(textwrap.dedent(block))["hooks"]
    (after,) = hooks["afterMachine"]
    after["with"] = {"grace_seconds": "0"}
    templates = by_name(written(tmp_path, hooks))

    def run(phase: Phase, **values: str) -> str:
        values = dict.fromkeys(HOOK_INPUTS, "") | {"machine": "old", "node": "w1"} | values
        environment = {"PATH": str(tmp_path), "ROLLOUT_VALUES": base64.b64encode(json.dumps(values).encode()).decode()}
        program = [sys.executable, "-S", "-c", templates[phase.template_of(after["name"])]["script"]["source"]]
        done = subprocess.run(program, env=environment, capture_output=True, text=True)
        assert done.returncode == 0, done.stderr
        return done.stdout

    run(Phase.AFTER_MACHINE, successor="new", successor_node="w1", prepared=run(Phase.BEFORE_MACHINE))
    assert command in (tmp_path / "kubectl.log").read_text()
