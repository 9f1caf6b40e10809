"""`doctor` in enforce mode: each case breaks one part of a complete installation."""

from pathlib import Path
from typing import Any

import pytest

from guards.simulator import faults
from tests.support.cli.doctor import BINDING, GROUP, STATUS, Change, problems, reply
from tests.support.cli.fakeapi import not_found, status
from tests.support.cli.fixtures import Run
from tests.support.cli.installation import READY, Installation
from tests.support.simulator import permit_edits
from tests.workflows.doctor import test_doctor
from tests.workflows.doctor.test_doctor import image

pytestmark = pytest.mark.thorough
cluster, doctor = test_doctor.cluster, test_doctor.doctor

ROLE = "node-role.kubernetes.io/control-plane"


def provider(tag: str) -> Change:
    return image("cacppt", f"x/cluster-api-control-plane-talos-controller:{tag}")


def unsupported(cluster: Installation) -> None:
    path = "/apis/cluster.x-k8s.io/v1beta2/namespaces/default/clusters/homelab"
    cluster.replies[path] = cluster.answer("GET", path, None)
    cluster.replies[path][1]["spec"]["controlPlaneRef"]["kind"] = "RKE2ControlPlane"


def community(cluster: Installation) -> None:
    _, machines = cluster.answer("GET", "/apis/cluster.x-k8s.io/v1beta2/namespaces/default/machines", None)
    hook = "pre-terminate.delete.hook.machine.cluster.x-k8s.io/tcp-cleanup"
    faults.annotate_machine(cluster.simulation, machines["items"][0]["metadata"]["name"], hook)


def no_status_permission(cluster: Installation) -> None:
    for rule in cluster.the("Role", "capi-rollout-runner")["rules"]:
        rule["resources"] = [each.removesuffix("/status") for each in rule["resources"]]


def disabled(cluster: Installation) -> None:
    cluster.the("Namespace", "default")["metadata"]["labels"] = {"capi-rollout/gate": "disabled"}


def watching_template(cluster: Installation) -> None:
    cluster.the("WorkflowTemplate", "capi-rollout-orchestrator")["spec"]["templates"].clear()


def old_policy(cluster: Installation) -> None:
    version = cluster.simulation.admission.cached_revision.resource_version
    cluster.replies[STATUS] = status(422, f"denied request: capi-rollout gate is live at resourceVersion {version}.")


def suspended(**spec: str) -> Change:
    return lambda c: c.the("Workflow", "").update(spec={"suspend": True, **spec}, status={"phase": "Running"})


OLD_CRD = reply(STATUS, status(400, 'strict decoding error: unknown field "status.currentSets"'))
OLD_KUBERNETES = reply(
    "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies/capi-rollout-gate.default",
    status(404, "no such resource"),
)
CASES: dict[str, tuple[str, Change, int]] = {
    "Kubernetes 1.30": ("admission-gate", OLD_KUBERNETES, 3),
    "gate-crd.yaml": ("admission-gate", reply(GROUP, not_found("")), 3),
    "RolloutPermit default/capi-rollout-homelab": ("admission-gate", lambda c: permit_edits.delete(c.simulation), 3),
    "Policy capi-rollout-gate.default": ("admission-gate", lambda c: c.remove("ValidatingAdmissionPolicy", ""), 3),
    "Binding capi-rollout-gate.default.homelab": ("admission-gate", lambda c: c.remove(BINDING, ""), 3),
    "default/homelab is not live": (
        "admission-gate",
        lambda c: setattr(c.simulation.admission, "has_binding", False),
        3,
    ),
    "kubectl label namespace default capi-rollout/gate-": ("admission-gate", disabled, 3),
    "default/homelab in watch mode": ("admission-gate", watching_template, 3),
    "CRD is from an earlier release": ("admission-gate", OLD_CRD, 3),
    "capi-rollout install": ("admission-gate", old_policy, 3),
    "permits do not expire": (
        "admission-gate",
        lambda c: permit_edits.stop_policy_clock(c.simulation),
        0,
    ),
    "capi-rollout explain": ("runs", suspended(), 0),
    "capi-rollout stop": ("runs", suspended(shutdown="Stop"), 3),
    "auth can-i": ("admission-gate", reply(STATUS, status(403, "forbidden")), 0),
    "0.5.12": ("gate-provider", provider("v0.5.12"), 3),
    "0.9.0": ("gate-provider", provider("v0.9.0"), 3),
    "has no version": ("gate-provider", provider("main"), 0),
    "no Deployment": ("gate-provider", lambda c: c.remove("Deployment", "cacppt"), 0),
    "controlPlaneProvider: other": ("gate-provider", unsupported, 3),
    "tcp-cleanup on homelab-cp-1": ("gate-provider", community, 3),
    "alice: repair": ("gate-overrides", lambda c: permit_edits.override(c.simulation, "Cluster/homelab"), 3),
    "update rolloutpermits/status": ("accounts", no_status_permission, 3),
    "could not be checked": ("self-managed", reply("/api/v1/nodes", status(403, "forbidden")), 0),
}
MAIN_CASES = (
    "Binding capi-rollout-gate.default.homelab",
    "default/homelab is not live",
    "0.5.12",
    "tcp-cleanup on homelab-cp-1",
    "alice: repair",
)


@pytest.mark.thorough
@pytest.mark.parametrize(
    "named", [*MAIN_CASES, *(pytest.param(case, marks=pytest.mark.deep) for case in CASES if case not in MAIN_CASES)]
)
def test_doctor_names_each_broken_part_of_enforce_mode_setup(doctor: Run, cluster: Installation, named: str) -> None:
    check, change, expected = CASES[named]
    change(cluster)
    code, rows = problems(doctor, check)
    assert (code, [named in row for row in rows]) == (expected, [True]), rows


@pytest.mark.deep
@pytest.mark.parametrize(("writes_since", "code"), [(0, 3), (1, 0)])
def test_doctor_fails_while_a_gate_override_is_unused_and_passes_once_it_is_used(
    doctor: Run, cluster: Installation, writes_since: int, code: int
) -> None:
    _, sets = cluster.answer("GET", "/apis/cluster.x-k8s.io/v1beta2/namespaces/default/machinesets", None)
    head = sets["items"][0]["metadata"]
    permit_edits.override(cluster.simulation, "Machine/gone")
    permit_edits.override(
        cluster.simulation, f"MachineSet/{head['name']}", generation=head["generation"] - writes_since, floor=2
    )
    assert doctor().exit_code == code


@pytest.mark.deep
@pytest.mark.parametrize(("year", "code"), [(2000, 0), (2999, 3)])
def test_doctor_fails_until_an_override_has_expired(doctor: Run, cluster: Installation, year: int, code: int) -> None:
    permit_edits.override(cluster.simulation, "Cluster/homelab", expiresAt=f"{year}-01-01T00:00:00Z")
    assert doctor().exit_code == code


def test_doctor_flags_leftover_policy_binding_in_watch_mode(doctor: Run, cluster: Installation, folder: Path) -> None:
    site = folder / "rollout.yaml"
    site.write_text(site.read_text().replace("enforce: true", "enforce: false"))
    code, (row,) = problems(doctor, "gate-leftovers")
    assert (code, row.split()[-3:]) == (3, ["delete", BINDING.lower(), "capi-rollout-gate.default.homelab"])
    cluster.remove(BINDING, "")
    assert problems(doctor, "gate-leftovers")[1] == []


def node(name: str, labels: dict[str, str], **spec: object) -> dict[str, Any]:
    owner = {"cluster.x-k8s.io/cluster-name": "homelab", "cluster.x-k8s.io/cluster-namespace": "default"}
    metadata = {"name": name, "labels": labels, "annotations": owner}
    return {"apiVersion": "v1", "kind": "Node", "metadata": metadata, "spec": spec, **READY}


@pytest.mark.deep
@pytest.mark.parametrize(
    ("cordoned", "argo", "warned"),
    [
        (False, {}, []),
        (True, {}, ["programs/workflow-controller", "steps"]),
        (True, {"tolerations": [{"key": ROLE, "operator": "Exists"}]}, ["steps"]),
        (False, {"nodeSelector": {"disk": "ssd"}}, ["programs/workflow-controller"]),
    ],
)
def test_doctor_warns_if_self_managed_cluster_has_no_spare_node_for_argo_pods(
    doctor: Run, cluster: Installation, cordoned: bool, argo: dict[str, Any], warned: list[str]
) -> None:
    cluster.objects.append(node("cp", {ROLE: ""}, taints=[{"key": ROLE, "effect": "NoSchedule"}]))
    cluster.objects += [node("w1", {"disk": "ssd"}), node("w2", {}, unschedulable=cordoned)]
    for name in ("capi-controller", "cacppt", "controller-manager"):
        cluster.the("Deployment", name)["spec"]["template"]["spec"]["tolerations"] = [{"operator": "Exists"}]
    cluster.the("Deployment", "workflow")["spec"]["template"]["spec"].update(argo)
    code, rows = problems(doctor, "self-managed")
    assert (code, [row.split()[1] for row in rows]) == (0, warned)
