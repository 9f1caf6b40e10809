"""The files of docs/your-first-upgrade.md work as they are written."""

import re
from pathlib import Path

import yaml

from tests.checks.test_recipes import CHECKS
from workflows import export

ROOT = Path(__file__).parents[1]
PAGE = (ROOT / "docs/your-first-upgrade.md").read_text(encoding="utf-8")
(CONFIG,) = re.findall(r"```yaml\n(.*?)```", PAGE, re.DOTALL)
(HOOK,) = re.findall(r"```python\n(.*?)```", PAGE, re.DOTALL)


def test_export_of_the_tutorials_config_includes_its_hook_health_checks_and_install_folder(tmp_path: Path) -> None:
    (tmp_path / "rollout.yaml").write_text(CONFIG)
    (tmp_path / "hooks").mkdir()
    (tmp_path / "hooks/etcd_snapshot.py").write_text(HOOK)

    export(tmp_path / "rollout.yaml", tmp_path)

    template = (tmp_path / "overlay/management/argo-workflows/capi-rollout-workflowtemplate.yaml").read_text()
    assert "claimName: etcd-backup" in template
    assert "longhorn-disks" in template
    assert (tmp_path / "overlay/install/kustomization.yaml").exists()


def test_hook_and_checks_in_the_first_upgrade_tutorial_equal_the_tested_examples() -> None:
    assert (ROOT / "examples/hooks/etcd_snapshot.py").read_text().endswith(HOOK)
    assert yaml.safe_load(CONFIG)["checks"] == [CHECKS["longhorn"], CHECKS["longhorn-disks"]]
