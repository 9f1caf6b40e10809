"""Argo CD evaluates its own health checks and ours, offline, on objects recorded from real controllers."""

import json
import os
import subprocess
from pathlib import Path

import pytest
import yaml

from ci.cluster.settings import BIN
from tests.support.export.health import BUILT_IN, CONTROL_PLANE, CONTROL_PLANES, DEPLOYMENTS, at
from tests.support.export.lua import Object
from tests.system.cluster.support.management import ROOT

pytestmark = pytest.mark.gitops

OVERLAY = ROOT / "overlay/management"
OURS = yaml.safe_load((OVERLAY / "argo-cd/argocd-cm-health.yaml").read_text())["data"]
SKEWED = json.loads((ROOT / "tests/workflows/manifests/recorded/minor-version.json").read_text())["machineDeployment"]


def health(item: Object, overrides: dict[str, str], folder: Path) -> str | None:
    """Return the health status, or None if Argo CD has no check for the kind."""
    config = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "argocd-cm"}, "data": overrides}
    (folder / "cm.json").write_text(json.dumps(config))
    (folder / "item.json").write_text(json.dumps(item))
    command = [BIN / "argocd", "admin", "settings", "resource-overrides", "health", "item.json"]
    env = {"HOME": str(folder), "KUBECONFIG": os.devnull}
    printed = subprocess.check_output([*command, "--argocd-cm-path", "cm.json"], cwd=folder, env=env, text=True)
    return None if "is not configured" in printed else printed.partition("STATUS: ")[2].split()[0]


@pytest.mark.parametrize(
    ("change", "default"),
    [
        pytest.param({}, "Progressing", id="new cluster"),
        pytest.param({"status": SKEWED["status"]}, "Progressing", id="new minor version"),
        pytest.param({"spec": {"paused": True}}, "Suspended", id="paused"),
        pytest.param({"status": {"phase": "Failed"}}, "Degraded", id="failed"),
        pytest.param(at("workers-gone", DEPLOYMENTS), "Healthy", id="mid-rollout, so the default is no gate either"),
    ],
)
def test_exported_argo_cd_check_reports_even_a_paused_or_failed_machine_deployment_as_healthy(
    change: Object, default: str, tmp_path: Path
) -> None:
    deployment = at("created", DEPLOYMENTS) | change
    assert (health(deployment, {}, tmp_path), health(deployment, OURS, tmp_path)) == (default, "Healthy")


@pytest.mark.parametrize(("change", "status"), BUILT_IN)
def test_unlisted_machine_deployment_has_the_same_status_with_and_without_the_patch(
    change: Object, status: str, tmp_path: Path
) -> None:
    deployment = at("created", DEPLOYMENTS, "other") | change
    assert (health(deployment, {}, tmp_path), health(deployment, OURS, tmp_path)) == (status, status)


@pytest.mark.parametrize("moment", CONTROL_PLANE)
def test_exported_argo_cd_health_check_rates_the_control_plane_correctly_throughout_a_rollout(
    moment: str, tmp_path: Path
) -> None:
    assert health(at(moment, CONTROL_PLANES), OURS, tmp_path) == CONTROL_PLANE[moment][0]


@pytest.mark.parametrize(("version", "status"), [("v1beta2", "Healthy"), ("v1beta1", "Degraded")])
def test_default_argo_cd_check_reports_a_v1beta1_cluster_as_degraded_during_a_rollout(
    version: str, status: str, tmp_path: Path
) -> None:
    """The Degraded status is the reason why the example puts the Cluster in the last sync wave."""
    assert health(at("control-plane-deleting", f"cluster.x-k8s.io/{version}/clusters"), {}, tmp_path) == status


def test_only_cluster_and_machine_deployment_have_a_default_argo_cd_health_check(tmp_path: Path) -> None:
    """A health check that a later Argo CD release adds for another kind could block a sync wave."""
    items = [each for path in OVERLAY.glob("homelab/*.yaml") for each in yaml.safe_load_all(path.read_text())]
    by_kind = {each["kind"]: each for each in items if each["kind"] != "Kustomization"}
    assert {kind for kind, each in by_kind.items() if health(each, {}, tmp_path)} == {"Cluster", "MachineDeployment"}
