"""`init` detects the controllers' sync period, `doctor` checks it, and the runs and `status` use it."""

import copy
import json
import shlex
from collections.abc import Iterator
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from guards.flags import read_parameters
from tests.support.cli.fakeapi import kubeconfig, status
from tests.support.cli.fixtures import ROOT, Run
from tests.support.cli.installation import Installation
from workflows.doctor.checks.sync_period import detect_sync_period
from workflows.site import SiteError, load

CORE = "capi-controller-manager"


@pytest.fixture
def cluster() -> Iterator[Installation]:
    installed = Installation(load(ROOT / "tests/support/defaults/rollout.yaml"))
    yield installed
    installed.close()


@pytest.fixture
def cli(run: Run, cluster: Installation, folder: Path) -> Run:
    file = kubeconfig(folder / "config", cluster.url)
    return lambda *argv: run(*argv, "--kubeconfig", str(file))


def container(deployment: dict[str, Any]) -> dict[str, Any]:
    return deployment["spec"]["template"]["spec"]["containers"][-1]


def warnings(cli: Run) -> list[dict[str, str]]:
    checks = json.loads(cli("doctor", "-o", "json").stdout)["checks"]
    found = [row for row in checks if row["check"] == "sync-period" and row["result"] != "good"]
    assert all(row["result"] == "unknown" for row in found)
    return found


def configure(folder: Path, period: str) -> Path:
    site = folder / "rollout.yaml"
    site.write_text(f"{site.read_text()}syncPeriod: {period}\n")
    return site


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("args", "seconds"),
    [
        ([], 600),
        (["--sync-period", "90s"], 90),
        (["--sync-period=5m", "--sync-period=1m0s"], 60),
        (["--sync-period=500ms"], 1),
        (["--sync-period=0"], 17 * 60),
        (["--sync-period=$(UNSET)"], None),
    ],
)
def test_sync_period_flag_is_parsed_like_the_controller_does(
    cluster: Installation, args: list[str], seconds: int | None
) -> None:
    core = cluster.the("Deployment", CORE)
    container(core)["args"] = args
    assert detect_sync_period([core], ["talos"]) == (seconds and timedelta(seconds=seconds))


@pytest.mark.thorough
def test_sync_period_detection_ignores_the_kubeadm_controller_if_no_cluster_uses_kubeadm(cluster: Installation) -> None:
    core = cluster.the("Deployment", CORE)
    kubeadm = copy.deepcopy(core)
    container(kubeadm).update(image="registry.k8s.io/cluster-api/kubeadm-control-plane-controller:v1.14.2", args=[])
    assert detect_sync_period([core, kubeadm], ["talos"]) == timedelta(minutes=1)
    assert detect_sync_period([core, kubeadm], ["kubeadm"]) == timedelta(minutes=10)
    assert detect_sync_period([core], ["kubeadm"]) is None


@pytest.mark.deep
@pytest.mark.parametrize(
    ("args", "path", "value"), [(["--leader-elect"], "args/-", "--sync-period=1m"), ([], "args", ["--sync-period=1m"])]
)
def test_doctor_suggests_a_kubectl_patch_that_sets_sync_period_on_the_cluster_api_controller(
    cli: Run, cluster: Installation, args: list[str], path: str, value: object
) -> None:
    core = cluster.the("Deployment", CORE)
    container(core)["args"] = args
    core["spec"]["template"]["spec"]["containers"].insert(0, {"name": "proxy", "image": "proxy"})
    (row,) = warnings(cli)
    *command, patch = shlex.split(row["next"])
    assert " ".join(command) == f"kubectl -n programs patch deployment {CORE} --type json -p"
    assert json.loads(patch) == [{"op": "add", "path": f"/spec/template/spec/containers/1/{path}", "value": value}]


@pytest.mark.deep
def test_doctor_suggests_patching_the_core_provider_if_the_capi_operator_owns_the_deployment(
    cli: Run, cluster: Installation
) -> None:
    core = cluster.the("Deployment", CORE)
    container(core)["args"] = []
    owner = {"apiVersion": "operator.cluster.x-k8s.io/v1alpha2", "kind": "CoreProvider", "name": "cluster-api"}
    core["metadata"]["ownerReferences"] = [owner]
    (row,) = warnings(cli)
    patch = '{"spec":{"manager":{"syncPeriod":"1m"}}}'
    kind = "coreproviders.operator.cluster.x-k8s.io"
    assert row["next"] == f"kubectl -n programs patch {kind} cluster-api --type merge -p '{patch}'"
    assert 'deployment: {"containers": [{"name": "manager", "args": {"--sync-period": "1m"}}]}' in row["seen"]


@pytest.mark.deep
def test_doctor_patches_the_provider_of_turtles_without_setting_the_flag_twice(cli: Run, cluster: Installation) -> None:
    core = cluster.the("Deployment", CORE)
    container(core)["args"] = ["--sync-period=5m"]
    owner = {"apiVersion": "turtles-capi.cattle.io/v1alpha1", "kind": "CAPIProvider", "name": "cluster-api"}
    core["metadata"]["ownerReferences"] = [owner]
    (row,) = warnings(cli)
    *command, patch = shlex.split(row["next"])
    assert "capiproviders.turtles-capi.cattle.io" in command
    assert json.loads(patch)["spec"]["manager"] == {"syncPeriod": "1m", "additionalArgs": {"--sync-period": None}}


@pytest.mark.thorough
def test_doctor_warns_if_configured_sync_period_is_shorter_than_the_controller_flag(cli: Run, folder: Path) -> None:
    configure(folder, "30s")
    (row,) = warnings(cli)
    assert row["next"].startswith("set syncPeriod: 1m in rollout.yaml")


@pytest.mark.deep
def test_doctor_reports_not_checked_if_it_cannot_read_the_sync_period_of_a_cluster_api_controller(
    cli: Run, cluster: Installation
) -> None:
    container(cluster.the("Deployment", CORE))["args"] = ["--sync-period=soon"]
    assert [row["seen"].startswith("not checked: ") for row in warnings(cli)] == [True]
    cluster.remove("Deployment", CORE)
    assert [row["seen"] for row in warnings(cli)] == ["not checked: no Deployment runs cluster-api-controller"]
    cluster.replies["/apis/apps/v1/deployments"] = status(403, "forbidden")
    assert ["could not be checked" in row["seen"] for row in warnings(cli)] == [True]


@pytest.mark.thorough
@pytest.mark.parametrize(("visible", "seconds"), [(True, 60), (False, 0)])
def test_init_writes_the_detected_controller_sync_period_into_the_run_parameters(
    cli: Run, cluster: Installation, folder: Path, visible: bool, seconds: int
) -> None:
    if not visible:
        cluster.remove("Deployment", CORE)
    site = folder / "new.yaml"
    assert cli("init", "--site", str(site)).exit_code == 0
    values = load(site).parameters_of("default", "homelab")
    assert read_parameters({"clusterName": "homelab", **values}).sync_period == timedelta(seconds=seconds)


@pytest.mark.parametrize("period", ["0s", "soon"])
def test_invalid_sync_period_in_config_file_is_rejected(run: Run, folder: Path, period: str) -> None:
    with pytest.raises(SiteError, match=f"syncPeriod.*{period}"):
        load(configure(folder, period))
