"""Tests of the exported Argo CD Lua health checks, on objects recorded from real controllers.

tests/system/gitops runs them in Argo CD itself.
"""

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from lupa.lua51 import LuaError

from tests.support.export.health import BUILT_IN, CONTROL_PLANE, CONTROL_PLANES, DEPLOYMENTS, at
from tests.support.export.lua import Object, health
from workflows.manifests.admission import health as health_hints
from workflows.manifests.admission import health as hints
from workflows.site import Site

KEY = "resource.customizations.health."


@pytest.fixture(scope="session")
def ours(files: Any) -> dict[str, str]:
    """Return the exported Lua health check of each kind."""
    (patch,) = files["argo-cd/argocd-cm-health.yaml"]
    return {key.removeprefix(KEY).rsplit("_")[-1]: lua for key, lua in patch["data"].items()}


@pytest.fixture(scope="session")
def watching() -> dict[str, str]:
    """Return the checks for the same cluster in watch mode."""
    site = Site.model_validate(
        {"image": {"name": "r/guards", "tag": "1"}, "enforce": False, "clusters": [{"name": "homelab"}]}
    )
    return {kind.name: lua for kind, lua in hints.build_health_checks(site).items()}


@pytest.mark.parametrize(("change", "built_in"), BUILT_IN)
@pytest.mark.parametrize(("namespace", "cluster"), [("other", "homelab"), ("default", "other")])
def test_only_a_listed_clusters_machine_deployment_loses_the_status_of_argo_cds_own_check(
    change: Object, built_in: str, namespace: str, cluster: str, ours: dict[str, str], watching: dict[str, str]
) -> None:
    unlisted = {"metadata": {"namespace": namespace}, "spec": {}} | change
    unlisted["spec"] = unlisted["spec"] | {"clusterName": cluster}
    for checks in (ours, watching):
        assert health(checks["MachineDeployment"], unlisted)[0] == built_in
        assert health(checks["MachineDeployment"], at("created", DEPLOYMENTS) | change)[0] == "Healthy"


@pytest.mark.parametrize("kind", ["TalosControlPlane", "KubeadmControlPlane"])
def test_an_unlisted_control_plane_holds_no_sync_wave_as_without_the_patch(kind: str, ours: dict[str, str]) -> None:
    assert health(ours[kind], at("control-plane-deleting", CONTROL_PLANES))[0] == "Progressing"
    assert health(ours[kind], at("control-plane-deleting", CONTROL_PLANES, "other")) == ("Healthy", "not assessed")


def test_health_check_config_keys_contain_group_and_kind(files: Any) -> None:
    (patch,) = files["argo-cd/argocd-cm-health.yaml"]
    assert list(patch["data"]) == [
        f"{KEY}cluster.x-k8s.io_MachineDeployment",
        f"{KEY}controlplane.cluster.x-k8s.io_TalosControlPlane",
        f"{KEY}controlplane.cluster.x-k8s.io_KubeadmControlPlane",
        f"{KEY}capi-rollout.github.io_RolloutPermit",
    ]


def test_lua_test_interpreter_lacks_string_library_like_argo_cd() -> None:
    """No string library: a check that uses one fails in Argo CD, and must fail here."""
    with pytest.raises(LuaError):
        health('return {status = ("x"):upper(), message = ""}', {})
    with pytest.raises(LuaError):
        health("return {status = string.upper('x'), message = ''}", {})
    assert health("return {status = tostring(obj.n), message = obj.l[1]}", {"n": 3, "l": ["a"]}) == ("3", "a")


MOMENTS = ("created", "workers-gone", "control-plane-deleting", "control-plane-new-machine", "control-plane-rolled")


@pytest.mark.parametrize("moment", MOMENTS)
def test_machine_deployment_is_healthy_throughout_rollout_so_next_wave_proceeds(
    moment: str, ours: dict[str, str]
) -> None:
    deployment = at(moment, DEPLOYMENTS)
    status, message = health(ours["MachineDeployment"], deployment)
    assert status == "Healthy"
    assert message.startswith(deployment["status"]["phase"])


@pytest.mark.parametrize("change", [{"spec": {"paused": True}}, {"status": None}, {"status": {"phase": "Failed"}}])
def test_exported_argo_cd_check_reports_a_machine_deployment_as_healthy_even_if_paused_or_failed(
    change: Object, ours: dict[str, str]
) -> None:
    """Argo CD's built-in check would wait forever or fail the sync, so the control plane would never be applied."""
    deployment = at("created", DEPLOYMENTS) | change
    if change.get("status", {}) is None:
        del deployment["status"]
    assert health(ours["MachineDeployment"], deployment)[0] == "Healthy"


@pytest.mark.parametrize("value", ["true", ""])
def test_machine_deployment_health_message_shows_paused_annotation(value: str, ours: dict[str, str]) -> None:
    deployment = at("created", DEPLOYMENTS)
    assert "paused" not in health(ours["MachineDeployment"], deployment)[1]
    deployment["metadata"]["annotations"] = {"cluster.x-k8s.io/paused": value}
    status, message = health(ours["MachineDeployment"], deployment)
    assert (status, message.split(",")[0]) == ("Healthy", "paused")


def test_argo_cd_rates_a_machine_deployment_healthy_while_it_waits_for_a_control_plane_upgrade(
    ours: dict[str, str],
) -> None:
    """The recording shows the deadlock: a new minor version applied to the MachineDeployment but
    not the control plane.
    """
    recorded = json.loads(Path(__file__).parent.joinpath("recorded/minor-version.json").read_text())
    deployment = recorded["machineDeployment"]
    deployment["metadata"]["namespace"], deployment["spec"]["clusterName"] = "default", "homelab"
    deployment["metadata"].pop("ownerReferences", None)
    assert deployment["status"]["phase"] == "ScalingUp"
    assert "KubernetesVersionSkew" in json.dumps(recorded["machineSet"]), "a new Machine waits for the control plane"
    assert health(ours["MachineDeployment"], deployment)[0] == "Healthy"


@pytest.mark.parametrize("moment", MOMENTS)
def test_argo_cd_health_check_rates_a_talos_control_plane_as_progressing_during_its_rollout(
    moment: str, ours: dict[str, str]
) -> None:
    status, message = health(ours["TalosControlPlane"], at(moment, CONTROL_PLANES))
    expected, beginning = CONTROL_PLANE[moment]
    assert status == expected, message
    assert message.startswith(beginning), message


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        (lambda o: o["status"].update(observedGeneration=0), "Progressing"),
        (lambda o: o["spec"].update(version="v1.99.0"), "Progressing"),
        (lambda o: o.pop("status"), "Progressing"),
        (lambda o: o["status"].update(conditions=[]), "Progressing"),
        (lambda o: [row.update(status="Unknown") for row in o["status"]["conditions"]], "Progressing"),
        (lambda o: o["status"]["conditions"].append({"type": "EtcdClusterHealthy", "status": "False"}), "Progressing"),
        (lambda o: o["status"].update(failureMessage="no quorum"), "Degraded"),
        (lambda o: o["metadata"].update(annotations={"cluster.x-k8s.io/paused": "true"}), "Suspended"),
    ],
)
def test_argo_cd_does_not_show_a_control_plane_as_healthy_if_it_is_stale_unknown_failed_or_paused(
    change: Callable[[Object], Any], expected: str, ours: dict[str, str]
) -> None:
    control_plane = at("workers-gone", CONTROL_PLANES)
    assert health(ours["TalosControlPlane"], control_plane)[0] == "Healthy"
    change(control_plane)
    assert health(ours["TalosControlPlane"], control_plane)[0] == expected


@pytest.mark.parametrize(
    ("kind", "moment", "path", "scope"),
    [
        ("MachineDeployment", "workers-gone", DEPLOYMENTS, "workers"),
        ("MachineDeployment", "workers-gone", DEPLOYMENTS.replace("v1beta2", "v1beta1"), "workers"),
        ("MachineDeployment", "created", DEPLOYMENTS, None),
        ("TalosControlPlane", "control-plane-deleting", CONTROL_PLANES, "all"),
        ("TalosControlPlane", "created", CONTROL_PLANES, None),
        ("TalosControlPlane", "workers-gone", CONTROL_PLANES, None),
    ],
)
def test_health_message_mentions_the_gate_only_if_an_enforced_pool_has_a_pending_rollout(
    kind: str, moment: str, path: str, scope: str | None, ours: dict[str, str], watching: dict[str, str]
) -> None:
    pool = at(moment, path)
    watched = health(watching[kind], pool)
    assert "held" not in watched[1]

    status, message = health(ours[kind], pool)
    assert status == watched[0]
    assert f"submit --scope {scope} --cluster homelab " in message if scope else message == watched[1]

    pool["metadata"]["annotations"] = {"cluster.x-k8s.io/paused": ""}
    assert "held" not in health(ours[kind], pool)[1]


@pytest.mark.parametrize("listed", [0, health_hints.MAX_CLUSTER_HINTS])
@pytest.mark.parametrize("exempt", ["MachineDeployment", "TalosControlPlane"])
def test_argo_cd_health_message_does_not_report_exempt_pool_as_held_by_the_gate(
    site: Site, exempt: str, listed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(health_hints, "MAX_CLUSTER_HINTS", listed)
    pools = {
        "MachineDeployment": at("workers-gone", DEPLOYMENTS),
        "TalosControlPlane": at("control-plane-deleting", CONTROL_PLANES),
    }
    document = site.model_dump(by_alias=True)
    name = pools[exempt]["metadata"]["name"] if exempt == "MachineDeployment" else "another"
    document["clusters"][0]["exempt"] = {"controlPlane": exempt == "TalosControlPlane", "machineDeployments": [name]}
    checks = {kind.name: lua for kind, lua in hints.build_health_checks(Site.model_validate(document)).items()}
    for kind, pool in pools.items():
        pool["metadata"] |= {"namespace": "default", "ownerReferences": [{"kind": "Cluster", "name": "homelab"}]}
        assert ("held" in health(checks[kind], pool)[1]) == (kind != exempt)


@pytest.mark.parametrize(
    ("permit", "expected"),
    [
        ({}, "no run has reported yet"),
        ({"status": {"run": "argo/r", "message": "next: cp-1"}}, "next: cp-1 (last report of argo/r)"),
        ({"status": {"overrides": {"Cluster/a": {"by": "alice"}}}}, "gate opened for Cluster/a by alice"),
    ],
)
def test_rollout_permit_is_always_healthy_in_argo_cd_and_shows_its_status_message(
    permit: Object, expected: str, ours: dict[str, str]
) -> None:
    status, message = health(ours["RolloutPermit"], permit)
    assert status == "Healthy", message
    assert message.startswith(expected), message
