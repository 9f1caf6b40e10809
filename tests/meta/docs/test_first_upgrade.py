"""The files of docs/your-first-upgrade.md work as they are written."""

import re
from pathlib import Path
from typing import Any

import pytest
import yaml
from pydantic.alias_generators import to_camel

from workflows import export
from workflows.init import text
from workflows.site.enforce_only import KEYS

ROOT = Path(__file__).parents[3]
PAGE = (ROOT / "docs/your-first-upgrade.md").read_text(encoding="utf-8")
(CONFIG,) = re.findall(r"```yaml\n(.*?)```", PAGE, re.DOTALL)
(HOOK,) = re.findall(r"```python\n(.*?)```", PAGE, re.DOTALL)


@pytest.mark.thorough
def test_export_of_the_tutorials_config_includes_its_hook_storage_and_install_folder(tmp_path: Path) -> None:
    (tmp_path / "rollout.yaml").write_text(CONFIG)
    (tmp_path / "hooks").mkdir()
    (tmp_path / "hooks/etcd_snapshot.py").write_text(HOOK)

    export(tmp_path / "rollout.yaml", tmp_path)

    template = (tmp_path / "overlay/management/argo-workflows/capi-rollout-workflowtemplate.yaml").read_text()
    assert "claimName: etcd-backup" in template
    assert "hook-after-machine-storage-cloudnativepg" in template
    assert (tmp_path / "overlay/install/kustomization.yaml").exists()


def test_hook_in_the_first_upgrade_tutorial_equals_the_tested_example() -> None:
    assert (ROOT / "examples/hooks/etcd_snapshot.py").read_text().endswith(HOOK)


def test_snapshot_claim_is_bound_to_a_volume_outside_the_cluster() -> None:
    (manifests,) = re.findall(r"<<END\n(.*?)END\n", PAGE, re.DOTALL)
    volume, claim = yaml.safe_load_all(manifests)
    assert (claim["spec"]["volumeName"], claim["spec"]["storageClassName"]) == (volume["metadata"]["name"], "")
    assert "nfs" in volume["spec"]
    assert f'claim_name="{claim["metadata"]["name"]}"' in HOOK


def test_tutorials_config_keeps_every_safeguard_that_init_enables() -> None:
    enabled = set(re.findall(r"(\w+): true", text.FILE + text.HOSTS))
    assert {"localVolumes", "images"} <= enabled <= set(re.findall(r"(\w+): true", CONFIG))


@pytest.mark.parametrize(
    "config", [CONFIG, (ROOT / "tests/compat/enforced.yaml").read_text()], ids=["tutorial", "every key"]
)
def test_first_step_of_uninstalling_leaves_a_file_that_exports_the_folders_to_delete(
    config: str, tmp_path: Path
) -> None:
    section = (ROOT / "docs/install.md").read_text(encoding="utf-8").partition("## Uninstall")[2]
    keys = set(re.findall(r"`(\w+)`", section.partition("\n1. ")[2].partition("\n2. ")[0]))
    assert keys == {"enforce", *map(to_camel, KEYS)}

    def without(part: Any) -> Any:
        if isinstance(part, dict):
            return {key: without(value) for key, value in part.items() if key not in keys}
        return list(map(without, part)) if isinstance(part, list) else part

    (tmp_path / "rollout.yaml").write_text(yaml.safe_dump(without(yaml.safe_load(config))))
    export(tmp_path / "rollout.yaml", tmp_path)
    folders = re.findall(r"kubectl delete -k (\S+)", section)
    assert {(tmp_path / folder / "kustomization.yaml").exists() for folder in folders} == {True}
