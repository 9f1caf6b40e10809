"""Tests of the gate's admission rule for providers that delete a Machine before its etcd member leaves, on a real API
server.
"""

import json
from collections.abc import Iterator
from dataclasses import dataclass, field

import pytest

from guards.shared.naming import GATES_DELETE
from tests.system.cluster.admission import Answer, Gate, gated, path_of
from tests.system.cluster.api import Object
from tests.system.cluster.management import Management, wait_for
from tests.system.cluster.test_gate_policy import ADMITTED, HELD, THEN, override, permit

pytestmark = pytest.mark.cluster("capi")

HOOK = "pre-terminate.delete.hook.machine.cluster.x-k8s.io/kcp-cleanup"
KCP = "system:serviceaccount:capi-kubeadm-control-plane-system:capi-kubeadm-control-plane-manager"
CONDITIONS = {
    "remediating": {"HealthCheckSucceeded": "False", "OwnerRemediated": "False"},
    "unhealthy": {"HealthCheckSucceeded": "False"},
    "recovered": {"HealthCheckSucceeded": "True", "OwnerRemediated": "False"},
}


@dataclass(frozen=True)
class Delete:
    machine: str = "hooked"
    status: Object = field(default_factory=dict)
    user: str = KCP

    def play(self, gate: Gate, version: str) -> Answer:
        uid = gate.must("GET", gate.capi(f"machines/{self.machine}"))["metadata"]["uid"]
        gate.set_status(json.loads(json.dumps(self.status).replace("$UID", uid)))
        return gate.send("DELETE", gate.capi(f"machines/{self.machine}", version), user=self.user, dry_run="All")


HELD_DELETES = {
    "no permit": Delete(),
    "permit of a namesake": Delete(status=permit("Machine", uid="other")),
    "revoked permit": Delete(status=permit("Machine", revokedAt=THEN)),
    "override of another machine": Delete(status=override("Machine/other")),
    "unhealthy, but not handed to its owner": Delete("unhealthy"),
    "override with an expiry": Delete(status=override("Machine/hooked", expiresAt="2999-01-01T00:00:00Z")),
    "pool override with an expiry": Delete(status=override("Cluster/a", expiresAt="2999-01-01T00:00:00Z")),
    "healthy again": Delete("recovered"),
}
ADMITTED_DELETES = {
    "permit": Delete(status=permit("Machine")),
    "expired permit": Delete(status=permit("Machine", expiresAt=THEN)),
    "machine override": Delete(status=override("Machine/hooked")),
    "open control plane": Delete(status=override("KubeadmControlPlane/cp")),
    "open cluster": Delete(status=override("Cluster/a")),
    "by hand": Delete(user=""),
    "teardown has removed the hook": Delete("a"),
    "health check remediation": Delete("remediating"),
    "already deleting": Delete("deleting"),
    "Talos cluster in the same namespace": Delete("talos"),
    "watch mode": Delete("unguarded"),
}


@pytest.fixture(scope="module")
def gate(management: Management) -> Iterator[Gate]:
    with gated(management, provider="kubeadm") as gate:
        hooked = {"annotations": {HOOK: ""}}
        owner = {"apiVersion": "test.invalid/v1", "kind": "KubeadmControlPlane", "name": "cp", "uid": "none"}
        gate.create("Machine", "hooked", ownerReferences=[owner], **hooked)
        gate.create("Machine", "talos", "b", **hooked)
        gate.create("Machine", "unguarded", "watched", **hooked)
        gate.create("Machine", "deleting", finalizers=["example.org/keep"], **hooked)
        gate.must("DELETE", gate.capi("machines/deleting"))
        for name, conditions in CONDITIONS.items():
            gate.create("Machine", name, **hooked)
            rows = [
                {"type": kind, "status": value, "reason": "Test", "message": "", "lastTransitionTime": THEN}
                for kind, value in conditions.items()
            ]
            gate.must("PATCH", gate.capi(f"machines/{name}/status"), {"status": {"conditions": rows}})
        yield gate


@pytest.mark.parametrize("version", ["v1beta1", "v1beta2"])
@pytest.mark.parametrize("name", HELD_DELETES)
def test_provider_delete_without_a_valid_permit_is_rejected(gate: Gate, name: str, version: str) -> None:
    answer = HELD_DELETES[name].play(gate, version)
    assert (answer.code, "held by capi-rollout" in answer.message) == (403, True), answer.message


@pytest.mark.parametrize("version", ["v1beta1", "v1beta2"])
@pytest.mark.parametrize("name", ADMITTED_DELETES)
def test_admission_policy_allows_deleting_a_machine_that_has_a_permit_an_override_or_an_exemption(
    gate: Gate, name: str, version: str
) -> None:
    answer = ADMITTED_DELETES[name].play(gate, version)
    assert answer.code in (200, 202), answer.message


def test_policy_that_gates_machine_deletes_still_requires_a_permit_to_leave_etcd_or_remove_a_worker(
    gate: Gate,
) -> None:
    assert {HELD[name].play(gate).code for name in ("leaving etcd", "removing a worker")} == {403}
    assert {ADMITTED[name].play(gate).code for name in ("other change of a machine", "set permit")} == {200}


def test_policys_response_to_a_dry_run_shows_whether_it_gates_machine_deletes_for_that_cluster(gate: Gate) -> None:
    talos = gate.send("PATCH", f"{path_of(gate.permits[1])}/status", {"status": {"probe": True}}, dry_run="All")
    assert [(each.code, GATES_DELETE in each.message) for each in (gate.probe(), talos)] == [(422, True), (422, False)]


def test_api_server_stores_the_admission_policy_unchanged_and_reports_no_type_warnings(gate: Gate) -> None:
    assert gate.must("GET", path_of(gate.policy))["spec"] == gate.policy["spec"]
    status = wait_for("type checking", lambda: gate.must("GET", path_of(gate.policy))["status"])
    assert status["typeChecking"] == {}
