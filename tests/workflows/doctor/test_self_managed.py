"""`doctor` on three schedulable control-plane machines that manage themselves."""

from collections.abc import Iterator
from contextlib import closing
from typing import Any

import pytest

from tests.support.cli.doctor import doctor as doctor
from tests.support.cli.doctor import problems
from tests.support.cli.fakeapi import status
from tests.support.cli.fixtures import ROOT, Run
from tests.support.cli.installation import Installation
from tests.support.cli.self_managed import HOSTNAME, ROLE, TAINT, control_plane_node
from tests.support.connect.clusters import item
from workflows.site import load

pytestmark = pytest.mark.thorough
Object = dict[str, Any]
REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
HOST_IP = [{"name": "API_ENDPOINT", "valueFrom": {"fieldRef": {"fieldPath": "status.hostIP"}}}]
PINNED = {"nodeSelector": {HOSTNAME: "cp-1"}}


def terms(operator: str, *nodes: str) -> Object:
    return {"nodeSelectorTerms": [{"matchExpressions": [{"key": HOSTNAME, "operator": operator, "values": nodes}]}]}


def affinity(operator: str, *nodes: str) -> Object:
    return {"affinity": {"nodeAffinity": {REQUIRED: terms(operator, *nodes)}}}


def container(image: str = "sidero-controller-manager", **keys: object) -> Object:
    return {"containers": [{"image": f"example.org/{image}:v1", **keys}]}


def claim(name: str) -> Object:
    return {"volumes": [{"persistentVolumeClaim": {"claimName": name}}]}


def volume(name: str, **spec: object) -> Object:
    spec["claimRef"] = {"namespace": "metal", "name": name, "uid": name}
    return item("v1", "PersistentVolume", name, metadata={"uid": name}, spec=spec)


def deployment(pod: Object, name: str = "manager", **metadata: object) -> Object:
    spec = {"template": {"spec": container() | pod}}
    return item("apps/v1", "Deployment", f"metal/{name}", metadata=metadata, spec=spec)


@pytest.fixture
def cluster() -> Iterator[Installation]:
    with closing(Installation(load(ROOT / "tests/support/defaults/rollout.yaml"))) as installed:
        installed.objects += [
            *map(control_plane_node, (1, 2, 3)),
            volume("local", local={"path": "/data"}, nodeAffinity={"required": terms("In", "cp-3")}),
            volume("shared", nfs={"server": "nas"}),
            item("v1", "ConfigMap", "metal/ironic", data={"URL": "http://192.0.2.2:6385/v1", "PORT": "6180"}),
        ]
        yield installed


TIED = {
    "only on Node cp-1, because of its nodeSelector": PINNED,
    "only on Node cp-2, because of its nodeName": {"nodeName": "cp-2"},
    "only on Node cp-3, because of its node affinity": affinity("NotIn", "cp-1", "cp-2"),
    "on no Node": affinity("In", "gone"),
    "beside other pods": {"affinity": {"podAffinity": {REQUIRED: [{"topologyKey": HOSTNAME}]}}},
    "192.0.2.1, the address of Node cp-1": container(args=["--api-endpoint=192.0.2.1"]),
    "cp-2, the address of Node cp-2": container(args=["--api-endpoint", "cp-2"]),
    "2001:db8::3, the address": container(env=[{"name": "URL", "value": "https://me:hunter2@[2001:db8::3]:80"}]),
    "192.0.2.2, the address": container("ironic", envFrom=[{"configMapRef": {"name": "ironic"}}]),
    "the address of its current Node": container(args=["--api-endpoint=-"], env=HOST_IP),
    "metal/local, which is on Node cp-3": claim("local"),
    "/var/lib/images": {"volumes": [{"hostPath": {"path": "/var/lib/images"}}]},
}
MOVABLE = (
    affinity("In", "cp-1", "cp-2"),
    container(args=["--api-endpoint=192.0.2.100", "--peer=2001:db8::1:1"], env=HOST_IP),
    container(args=["--peers=192.0.2.1,192.0.2.2"], env=[{"name": "no_proxy", "value": "192.0.2.1"}]),
    container(env=[{"name": "PORT", "valueFrom": {"configMapKeyRef": {"name": "ironic", "key": "PORT"}}}]),
    claim("shared"),
    {"volumes": [{"hostPath": {"path": "/dev/net/tun"}}]},
)


def test_each_kind_of_tie_to_one_node_is_a_warning(doctor: Run, cluster: Installation) -> None:
    cluster.objects += [deployment(pod, f"tied-{number}") for number, pod in enumerate(TIED.values())]
    code, rows = problems(doctor, "self-managed")
    assert code == 0
    for cause, row in zip(TIED, rows, strict=True):
        assert cause in row
        assert "hunter2" not in row


@pytest.mark.deep
def test_controllers_that_can_move_pass(doctor: Run, cluster: Installation) -> None:
    cluster.objects += [deployment(pod, f"free-{number}") for number, pod in enumerate(MOVABLE)]
    assert problems(doctor, "self-managed") == (0, [])


@pytest.mark.deep
def test_any_provider_counts_and_no_application_does(doctor: Run, cluster: Installation) -> None:
    pod = container("unheard-of") | PINNED
    cluster.objects += [deployment(pod, "shop"), deployment(pod, labels={"cluster.x-k8s.io/provider": "ipam-x"})]
    assert [row.split()[1] for row in problems(doctor, "self-managed")[1]] == ["metal/manager"]


@pytest.mark.deep
def test_taints_tie_whatever_does_not_tolerate_them(doctor: Run, cluster: Installation) -> None:
    cluster.the("Node", "cp-1")["spec"]["taints"] = [TAINT]
    cluster.the("Node", "cp-2")["spec"]["unschedulable"] = True
    for name in ("capi-controller", "controller-manager"):
        spec = cluster.the("Deployment", name)["spec"]["template"]["spec"]
        spec["tolerations"] = [{"key": ROLE, "operator": "Exists"}]
    subjects = [row.split()[1] for row in problems(doctor, "self-managed")[1]]
    assert subjects == ["programs/cacppt-controller-manager", "programs/workflow-controller", "steps"]


@pytest.mark.deep
def test_unreadable_volumes_are_no_pass_and_hide_no_other_tie(doctor: Run, cluster: Installation) -> None:
    cluster.objects.append(deployment(claim("shared") | PINNED))
    cluster.replies["/api/v1/persistentvolumes"] = status(403, "forbidden")
    pinned, unread = problems(doctor, "self-managed")[1]
    assert "nodeSelector" in pinned
    assert "could not be checked" in unread


@pytest.mark.deep
def test_a_separate_management_cluster_may_pin_its_providers(doctor: Run, cluster: Installation) -> None:
    cluster.objects.append(deployment(PINNED))
    for name in ("cp-1", "cp-2", "cp-3"):
        cluster.the("Node", name)["metadata"]["annotations"] = {}
    assert problems(doctor, "self-managed") == (0, [])
