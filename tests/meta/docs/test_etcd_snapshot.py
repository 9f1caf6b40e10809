"""The etcd snapshot hook of docs/hooks.md works as it is written."""

import re
from pathlib import Path

import pytest
import yaml

from workflows import export

ROOT = Path(__file__).parents[3]
SECTION = (ROOT / "docs/hooks.md").read_text(encoding="utf-8").partition("## An etcd snapshot")[2]
(CONFIG,) = re.findall(r"```yaml\n(.*?)```", SECTION, re.DOTALL)
HOOK = (ROOT / "examples/hooks/etcd_snapshot.py").read_text(encoding="utf-8")


@pytest.mark.thorough
def test_export_includes_the_hook_and_its_claim(tmp_path: Path) -> None:
    (tmp_path / "rollout.yaml").write_text((ROOT / "tests/support/defaults/rollout.yaml").read_text() + CONFIG)
    (tmp_path / "hooks").mkdir()
    (tmp_path / "hooks/etcd_snapshot.py").write_text(HOOK)

    export(tmp_path / "rollout.yaml", tmp_path)

    template = (tmp_path / "overlay/management/argo-workflows/capi-rollout-workflowtemplate.yaml").read_text()
    assert "claimName: etcd-backup" in template


def test_snapshot_claim_is_bound_to_a_volume_outside_the_cluster() -> None:
    (manifests,) = re.findall(r"<<END\n(.*?)END\n", SECTION, re.DOTALL)
    volume, claim = yaml.safe_load_all(manifests)
    assert (claim["spec"]["volumeName"], claim["spec"]["storageClassName"]) == (volume["metadata"]["name"], "")
    assert "nfs" in volume["spec"]
    assert f'claim_name="{claim["metadata"]["name"]}"' in HOOK
