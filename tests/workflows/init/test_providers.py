"""`init`, `doctor` and `rehearse` with control-plane providers other than the default."""

import copy
import json
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from guards.exits import Exit
from guards.kube.capi.control_planes import registry
from tests.support.cli.fakeapi import kubeconfig, status
from tests.support.cli.fixtures import Run
from tests.support.cli.installation import Installation
from tests.workflows.init.test_init import CLUSTERS, DEPLOYMENTS, edit, printed_edits
from workflows.init.found import suggest_strategy_edits
from workflows.site import load

pytestmark = pytest.mark.thorough
OFFLINE = ("init", "--cluster", "homelab", "--machines", "v1alpha3/MetalMachine", "--provider")
MACHINES = "/apis/cluster.x-k8s.io/v1beta2/namespaces/default/machines"


def offline(run: Run, folder: Path, provider: str) -> None:
    (folder / "rollout.yaml").unlink()
    assert run(*OFFLINE, provider).exit_code == 0


@pytest.fixture
def community(run: Run, folder: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Installation]:
    """Yield a simulated management cluster with the community Talos provider and the orchestrator's
    default manifests.
    """
    offline(run, folder, "talos-community")
    installed = Installation(load(folder / "rollout.yaml"), "talos-community")
    installed.the("Deployment", "cacppt")["metadata"]["namespace"] = "cacppt-system"
    monkeypatch.setenv("KUBECONFIG", str(kubeconfig(folder / "config", installed.url)))
    yield installed
    installed.close()


def pod(cluster: Installation) -> dict[str, Any]:
    return cluster.the("Deployment", "cacppt")["spec"]["template"]["spec"]


def results(run: Run, check: str) -> set[str]:
    return {row["result"] for row in json.loads(run("doctor", "-o", "json").stdout)["checks"] if row["check"] == check}


def without_hook(cluster: Installation) -> None:
    edit(cluster, MACHINES, lambda items: [each["metadata"].pop("annotations", None) for each in items])


def stale_policy(cluster: Installation) -> None:
    policy = cluster.the("ValidatingAdmissionPolicy", "capi-rollout-gate")
    policy.update(json.loads(json.dumps(policy).replace("DELETE of every control", "DELETE of the control")))


GATED_DELETE: dict[str, tuple[Callable[[Installation], object], str]] = {
    "as exported": (lambda cluster: None, "good"),
    "another account": (lambda cluster: pod(cluster).update(serviceAccountName="other"), "good"),
    "stale policy": (stale_policy, "bad"),
    "no hook": (without_hook, "bad"),
    "no Deployment": (lambda cluster: cluster.remove("Deployment", "cacppt"), "unknown"),
    "own kubeconfig": (lambda cluster: pod(cluster)["containers"][0]["args"].append("--kubeconfig=/a"), "unknown"),
    "forbidden": (lambda cluster: cluster.replies.update({"/apis/apps/v1/deployments": status(403, "no")}), "unknown"),
}
MAIN_CASES = ("as exported", "stale policy", "no hook")


@pytest.mark.parametrize(
    "case",
    [*MAIN_CASES, *(pytest.param(case, marks=pytest.mark.deep) for case in GATED_DELETE if case not in MAIN_CASES)],
)
def test_doctor_checks_that_the_gate_covers_machine_deletions_by_the_control_plane_provider(
    run: Run, community: Installation, case: str
) -> None:
    change, expected = GATED_DELETE[case]
    change(community)
    assert max(results(run, "gate-provider"), key=["good", "unknown", "bad"].index) == expected


@pytest.mark.parametrize(
    "configured",
    ["talos", pytest.param("kubeadm", marks=pytest.mark.deep), pytest.param("other", marks=pytest.mark.deep)],
)
def test_doctor_fails_if_configured_control_plane_provider_differs_from_the_installed_one(
    run: Run, community: Installation, folder: Path, configured: str
) -> None:
    offline(run, folder, configured)
    done = run("doctor", "-o", "json")
    (row,) = (each for each in json.loads(done.stdout)["checks"] if each["check"] == "clusters")
    assert done.exit_code == Exit.REFUSED
    assert row["result"] == "bad"
    assert "talos-community" in row["next"]


def test_init_writes_the_control_plane_provider_whatever_its_service_account(
    run: Run, community: Installation, folder: Path
) -> None:
    pod(community)["serviceAccountName"] = "own"
    assert run("init", "--site", "new.yaml").exit_code == 0
    (found,) = load(folder / "new.yaml").enforced
    assert found.control_plane_provider == "talos-community"


def test_init_command_configures_only_the_workers_if_the_control_plane_kind_is_unsupported(
    run: Run, community: Installation, folder: Path
) -> None:
    edit(community, CLUSTERS, lambda items: items[0]["spec"]["controlPlaneRef"].update(kind="RKE2ControlPlane"))
    edit(community, DEPLOYMENTS, lambda items: items[0]["spec"].pop("rollout"))
    result = run("init", "--site", "new.yaml")
    assert "RKE2ControlPlane" in result.stderr
    assert [list(each["spec"]) for each in printed_edits(result.stderr)] == [["rollout"]]
    assert [each.control_plane_provider for each in load(folder / "new.yaml").enforced] == ["other"]
    assert run("export", "--site", "new.yaml").exit_code == 0


@pytest.mark.deep
@pytest.mark.parametrize(
    "command",
    [
        "status",
        "plan",
        "brake --yes",
        "rehearse --from-cluster",
    ],
)
def test_cli_commands_print_the_kind_of_the_control_plane_if_it_is_unsupported(
    run: Run, community: Installation, folder: Path, command: str
) -> None:
    offline(run, folder, "other")
    path = "/apis/cluster.x-k8s.io/v1beta2/namespaces/default/clusters/homelab"
    community.replies[path] = copy.deepcopy(community.answer("GET", path, None))
    community.replies[path][1]["spec"]["controlPlaneRef"]["kind"] = "RKE2ControlPlane"
    assert registry.unsupported_kind_message("RKE2ControlPlane") in " ".join(run(*command.split()).output.split())


@pytest.mark.deep
def test_init_advises_a_cluster_class_user_to_set_the_rollout_strategy_in_the_template_and_topology() -> None:
    cluster = {"spec": {"topology": {"version": "v1.35.0"}}}
    labels = {"topology.cluster.x-k8s.io/owned": "", "topology.cluster.x-k8s.io/deployment-name": "gpu"}
    pool = {"apiVersion": "x/v1beta2", "metadata": {"name": "a-x7k2p", "labels": labels}, "spec": {"replicas": 3}}
    said = [
        *suggest_strategy_edits(cluster, pool, registry.adapter_for_provider("kubeadm")),
        *suggest_strategy_edits(cluster, pool),
    ]
    control_plane, workers = (each["spec"] for each in printed_edits("\n".join([*said, ""])))
    assert control_plane["template"]["spec"]["rollout"]["strategy"]["rollingUpdate"] == {"maxSurge": 0}
    (entry,) = workers["topology"]["workers"]["machineDeployments"]
    assert (entry["name"], entry["rollout"]["strategy"]["rollingUpdate"]["maxUnavailable"]) == ("gpu", 1)


@pytest.mark.deep
@pytest.mark.parametrize(("provider", "code"), [("talos-community", 0), ("kubeadm", 0), ("other", 3)])
def test_rehearse_command_refuses_only_an_unsupported_control_plane(
    run: Run, folder: Path, provider: str, code: int
) -> None:
    offline(run, folder, provider)
    result = run("rehearse", "--site", "rollout.yaml", "--save", "snapshot.yaml")
    assert result.exit_code == code, result.output
    assert provider in (result.stderr if code else (folder / "snapshot.yaml").read_text())
