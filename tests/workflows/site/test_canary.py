"""`soak` and `approval` in the config file, and the WorkflowTemplate that they lead to."""

from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from guards.flags import read_parameters
from guards.kube.argo.applied import read_installed_parameters
from guards.kube.argo.suspensions import can_suspend
from guards.parameters import Parameters
from guards.shared.canary import canary_settings_for
from workflows.site import SiteError, load
from workflows.template import build

POOL = "replicas: 3, version: v1.35.0, talosVersion: v1.12, machineTemplate: m"
SITE = f"""\
image: {{tag: "1"}}
#site
clusters:
  - name: lab
    infrastructure: {{version: v1beta2, machines: DevMachine, templates: DevMachineTemplate}}
    #cluster
    controlPlane: {{name: cp, {POOL}}}
    workers:
      - {{name: a, {POOL}}}
      - {{name: b, {POOL}, #pool
        }}
"""


def written(folder: Path, **keys: str) -> Path:
    text = SITE
    for level, line in keys.items():
        text = text.replace(f"#{level}", line)
    (folder / "rollout.yaml").write_text(text)
    return folder / "rollout.yaml"


def received(template: dict[str, Any]) -> Parameters:
    return read_parameters({**read_installed_parameters(template, "default", "lab")})


@pytest.mark.parametrize("key", ["soak: 10m", "approval: {afterFirstMachine: true}"])
@pytest.mark.parametrize(("level", "line"), [("site", 2), ("cluster", 6), ("pool", 10)])
def test_soak_or_approval_in_watch_mode_is_rejected_with_line_number(
    tmp_path: Path, key: str, level: str, line: int
) -> None:
    path = written(tmp_path, **{level: key})
    path.write_text(path.read_text() + "enforce: false\n")
    with pytest.raises(SiteError, match=rf"rollout.yaml:{line}: \S*{key.partition(':')[0]}: .*enforce: false"):
        load(path)


@pytest.mark.parametrize("key", ["soak: 10", "soak: soon", "soak: 200h", "approval: {beforeWorkers: true}"])
def test_invalid_pool_soak_or_approval_is_reported_with_line_number(tmp_path: Path, key: str) -> None:
    with pytest.raises(SiteError, match=r"rollout.yaml:10: clusters\[0\].workers\[1\]"):
        load(written(tmp_path, site="enforce: true", pool=key))


def test_pool_setting_overrides_cluster_and_cluster_overrides_top_level(tmp_path: Path) -> None:
    site = "enforce: true\nsoak: 1h\napproval: {afterFirstMachine: true, beforeWorkers: true}"
    path = written(tmp_path, site=site, cluster="soak: 10m", pool="soak: 0s, approval: {afterFirstMachine: false}")
    template = build(path)
    canary = received(template).canary
    pools = [
        canary_settings_for(canary, *pool) for pool in (("control-plane", "cp"), ("workers", "a"), ("workers", "b"))
    ]
    ten = timedelta(minutes=10)
    assert [(each.soak, each.after_first_machine) for each in pools] == [(ten, True), (ten, True), (0 * ten, False)]
    assert canary_settings_for(canary).before_workers
    suspends = {each["name"]: each["suspend"] for each in template["spec"]["templates"] if "suspend" in each}
    assert suspends["wait-for-approval"]["duration"].endswith("released == inputs.parameters.id ? '0s' : ''}}")
    assert can_suspend({"status": {"storedWorkflowTemplateSpec": template["spec"]}})


@pytest.mark.thorough
def test_step_pods_enforce_the_run_deadline_instead_of_argo_in_enforce_mode(
    tmp_path: Path,
) -> None:
    plain = build(written(tmp_path, site="enforce: true"))
    assert plain["spec"]["activeDeadlineSeconds"] == 365 * 24 * 3600, "it can wait for heartbeats"
    assert received(plain).deadline == timedelta(hours=48)
    assert not can_suspend({"status": {"storedWorkflowTemplateSpec": plain["spec"]}})
    soaking = build(written(tmp_path, site="enforce: true", cluster="soak: 10m"))
    assert [each["name"] for each in soaking["spec"]["templates"]] == [t["name"] for t in plain["spec"]["templates"]]
