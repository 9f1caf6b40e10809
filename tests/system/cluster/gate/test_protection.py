"""Tests that `protect` rejects deleting a pool or scaling it down too far, with the real controllers."""

import json
import shlex
import subprocess
import sys

import pytest

from tests.system.cluster.gate.support.lab import CLUSTER, CP, DB, WEB, Lab, NewLab
from tests.system.cluster.gate.support.layout import KUBEADM, Layout
from tests.system.cluster.gate.support.verdict import condition
from tests.system.cluster.support.management import Management, Object, wait_for, whoami

pytestmark = pytest.mark.cluster("capi")


@pytest.fixture
def settings(management: Management) -> Object:
    """Return settings with `protect`.

    If Cluster API runs outside a pod, set `clusterApiUser` to the tests' user, which it shares.
    """
    if management.list("pods", "capi-system"):
        return {"protect": "strict"}
    return {"protect": "strict", "clusterApiUser": whoami(management)}


def sync(lab: Lab, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Run kubectl as a GitOps tool with full permissions."""
    user = "--as=system:serviceaccount:flux-system:kustomize-controller", "--as-group=system:masters"
    return lab.management.run("kubectl", "-n", lab.namespace, *user, *arguments, check=False)


def rejection(lab: Lab, *arguments: str) -> str:
    done = sync(lab, *arguments)
    assert done.returncode, done.stdout
    assert "protected by capi-rollout" in done.stderr
    return done.stderr


def run_its_command(lab: Lab, message: str) -> None:
    arguments = message.partition("To allow it: capi-rollout ")[2].strip()
    lab.execute(f"{shlex.quote(sys.executable)} -m workflows {arguments} --site {shlex.quote(str(lab.site))}")


def accept(lab: Lab, *arguments: str) -> None:
    """Retry a kubectl command until it succeeds, because admission sees an override or a new status after a short
    delay.
    """
    wait_for(f"kubectl {arguments[0]} to succeed", lambda: sync(lab, *arguments).returncode == 0, 60, 1)


def delete_cluster(lab: Lab) -> None:
    assert lab.seen.status.get("overrides", {}) == {}
    delete = "delete", "cluster", CLUSTER, "--wait=false"
    lab.execute(rejection(lab, *delete).partition("To allow it: ")[2])
    accept(lab, *delete)
    kinds = f"clusters,{lab.control_planes},machinedeployments,machinesets,machines,devmachines,devclusters"
    wait_for("the Cluster and its pools to be deleted", lambda: not lab.kubectl("get", kinds, "-o", "name"), 150, 2)


def test_pruning_a_renamed_pool_is_rejected_until_the_gate_is_opened_for_that_pool(
    new_lab: NewLab, settings: Object
) -> None:
    lab = new_lab({CP: 1, WEB: 2, DB: 1}, settings=settings)
    old = lab.machines(WEB)
    *_, renamed = Layout().objects(lab.namespace, {CP: 1, "new": 1})
    lab.management.apply(json.dumps(renamed))
    prune = "delete", "machinedeployment", WEB, "--wait=false"

    message = rejection(lab, *prune)
    assert f"MachineDeployment {WEB} has 2 machine(s), and deleting it removes them all at once" in message
    rejection(lab, "scale", "machinedeployment", WEB, "--replicas=0")
    rejection(lab, "delete", lab.control_planes, CP, "--wait=false")
    for kind in ("devmachines", "devclusters", "rolloutpermits"):
        rejection(lab, "delete", kind, "--all", "--wait=false")
    lab.assert_held(5)
    assert lab.machines(WEB) == old
    doctor = json.loads(lab.management.workflows("doctor", "--site", str(lab.site), "-o", "json").stdout)
    assert next(row["seen"] for row in doctor["checks"] if row["check"] == "protect").endswith("a dry-run probe")

    run_its_command(lab, message)
    accept(lab, *prune)
    wait_for("the old pool's machines to go", lambda: not lab.machines(WEB), 90, 1)
    assert sorted(each.machine for each in lab.seen.departures) == sorted(old)

    lab.cli("gate", "close")
    rejection(lab, "delete", "machinedeployment", DB, "--wait=false")
    delete_cluster(lab)


@pytest.mark.deep
def test_protected_pool_cannot_be_scaled_down_again_until_the_previous_machine_is_deleted(
    new_lab: NewLab, settings: Object
) -> None:
    lab = new_lab({CP: 3, WEB: 3}, layout=KUBEADM, settings=settings)
    hook, scale = "pre-drain.delete.hook.machine.cluster.x-k8s.io/test", ("scale", "machinedeployment", WEB)
    rejection(lab, "scale", lab.control_planes, CP, "--replicas=1")
    rejection(lab, "delete", lab.control_planes, CP, "--wait=false")
    lab.kubectl("annotate", "machines", *lab.machines(WEB), f"{hook}=slow")

    accept(lab, *scale, "--replicas=2")
    wait_for("a departure", lambda: lab.seen.departures)
    lab.assert_held(5)
    assert "has 3 machines, and scaling it to 1" in rejection(lab, *scale, "--replicas=1")

    lab.kubectl("annotate", "machines", *lab.machines(WEB), f"{hook}-")
    accept(lab, *scale, "--replicas=1")
    delete_cluster(lab)


@pytest.mark.deep
def test_protected_pool_cannot_be_removed_from_a_cluster_topology_without_an_override(
    new_lab: NewLab, settings: Object
) -> None:
    lab = new_lab({CP: 3, WEB: 2, DB: 1}, layout=Layout("kubeadm", cluster_class=True), settings=settings)
    entry = "/spec/topology/workers/machineDeployments/0"

    def patch(**operation: object) -> tuple[str, ...]:
        return "patch", "cluster", CLUSTER, "--type=json", "-p", json.dumps([operation])

    def is_held() -> bool:
        cluster = lab.management.get("clusters", CLUSTER, lab.namespace)
        return condition(cluster, "TopologyReconciled") == "False" and "protected by" in json.dumps(cluster["status"])

    rejection(lab, *patch(op="remove", path=entry))
    accept(lab, *patch(op="replace", path=f"{entry}/replicas", value=0))
    wait_for("the rejection on the Cluster", is_held, 60, 1)
    message = rejection(lab, *patch(op="remove", path=entry))
    lab.assert_held(5)
    assert f"removing {WEB} from the topology" in message
    assert lab.seen.departures == []

    run_its_command(lab, message)
    accept(lab, *patch(op="remove", path=entry))
    wait_for("the machines of the entry to go", lambda: len(lab.seen.machines) == 4, 90, 1)
    lab.cli("gate", "close")
    delete_cluster(lab)
