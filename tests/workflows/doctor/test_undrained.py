"""`doctor` and `plan` name the applications on Talos control-plane Nodes."""

import json
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.support.checks.sources import kubeconfig as stored_kubeconfig
from tests.support.cli.doctor import doctor as doctor
from tests.support.cli.doctor import problems
from tests.support.cli.fakeapi import kubeconfig, status
from tests.support.cli.fixtures import ROOT, Run
from tests.support.cli.installation import Installation
from tests.support.cli.self_managed import TAINT, control_plane_node
from tests.support.connect.clusters import ISSUED, Api, item
from workflows.site import load

pytestmark = pytest.mark.thorough


def pod(name: str, owner: str = "", phase: str = "Running", **spec: object) -> dict[str, Any]:
    kind, _, owner_name = owner.partition("/")
    owners = [{"kind": kind, "name": owner_name, "controller": True}] if owner else []
    metadata = {"ownerReferences": owners, "labels": {"pod-template-hash": "5d8f"}}
    return item("v1", "Pod", name, metadata=metadata, spec={"nodeName": "cp-1"} | spec, status={"phase": phase})


HARMLESS = (
    control_plane_node(1, taints=[TAINT]),
    pod("net/agent-x", "DaemonSet/agent"),
    pod("net/vip-cp-1", "Node/cp-1"),
    pod("kube-system/coredns-5d8f-x", "ReplicaSet/coredns-5d8f"),
    pod("shop/backup-x", "Job/backup"),
    pod("shop/done", phase="Succeeded"),
    pod("shop/cache-0", "StatefulSet/cache", nodeName="worker-1"),
)
APPLICATIONS = (
    pod("shop/web-5d8f-a", "ReplicaSet/web-5d8f"),
    pod("shop/web-5d8f-b", "ReplicaSet/web-5d8f"),
    pod("shop/debug"),
    pod("shop/db-0", "StatefulSet/db", volumes=[{"persistentVolumeClaim": {"claimName": "db-0"}}]),
)
NAMED = "3 applications would stop abruptly: StatefulSet shop/db, Deployment shop/web, Pod shop/debug"


@pytest.fixture
def cluster() -> Iterator[Installation]:
    with closing(Installation(load(ROOT / "tests/support/defaults/rollout.yaml"))) as installed:
        yield installed


def test_doctor_names_the_applications_of_a_connected_cluster(doctor: Run, cluster: Installation) -> None:
    with closing(Api()) as workload:
        workload.put(item("v1", "ServiceAccount", "kube-system/reader"), *HARMLESS)
        cluster.connect(stored_kubeconfig(workload.url, None, {"token": f"{ISSUED}reader"}))
        assert problems(doctor, "undrained")[1] == []
        workload.put(*APPLICATIONS)
        (row,) = problems(doctor, "undrained")[1]
    assert NAMED in row


@pytest.mark.deep
def test_doctor_warns_of_an_empty_node_without_a_taint(doctor: Run, cluster: Installation) -> None:
    cluster.objects.append(control_plane_node(1))
    code, (row,) = problems(doctor, "undrained")
    assert code == 0
    assert "scheduled there" in row


@pytest.mark.deep
@pytest.mark.parametrize(
    ("waivers", "is_named"), [([], False), (["undrained-node"], True), (["undrained-node/*"], True)]
)
def test_doctor_names_none_that_runs_drain(
    doctor: Run, cluster: Installation, folder: Path, waivers: list[str], is_named: bool
) -> None:
    config = yaml.safe_load((folder / "rollout.yaml").read_text())
    config["preconditions"] |= {"localVolumes": True, "waive": waivers}
    (folder / "rollout.yaml").write_text(yaml.safe_dump(config))
    cluster.objects += [*HARMLESS, *APPLICATIONS]
    assert (NAMED in str(problems(doctor, "undrained")[1])) is is_named


@pytest.mark.deep
def test_unreadable_pods_are_no_pass(doctor: Run, cluster: Installation) -> None:
    cluster.objects += HARMLESS
    cluster.replies["/api/v1/pods"] = status(403, "forbidden")
    (row,) = problems(doctor, "undrained")[1]
    assert "could not be read" in row


@pytest.mark.parametrize(
    ("provider", "is_named"), [("talos", True), pytest.param("kubeadm", False, marks=pytest.mark.deep)]
)
def test_plan_names_them_only_if_a_talos_control_plane_rolls(
    run: Run, folder: Path, provider: str, is_named: bool
) -> None:
    with closing(Installation(load(ROOT / "tests/support/defaults/rollout.yaml"), provider)) as cluster:
        cluster.objects += [*HARMLESS, *APPLICATIONS]
        config = kubeconfig(folder / "config", cluster.url)

        def plan(*flags: str) -> str:
            return str(json.loads(run("plan", "--kubeconfig", str(config), "-o", "json", *flags).stdout))

        assert NAMED not in plan()
        cluster.simulation.change_pool_spec(cluster.simulation.control_plane.name, version="v1.35.9")
        assert (NAMED in plan()) is is_named
        assert NAMED not in plan("--scope", "workers")
