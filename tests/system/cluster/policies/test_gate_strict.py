"""Tests of held scale-downs and of the deletion of a Cluster under `protect`, on a real API server without machines."""

from collections.abc import Iterator

import pytest

from tests.support.admission.case import override
from tests.system.cluster.policies.test_gate_protection import (
    CLOUD,
    FOR_MOVE,
    TALOS,
    WORKERS,
    Case,
    create_pool,
    path,
    to,
)
from tests.system.cluster.support.admission import Answer, Gate, gated, path_of, until
from tests.system.cluster.support.api import Object
from tests.system.cluster.support.management import Management
from workflows.manifests.admission import deletion

pytestmark = pytest.mark.cluster("capi")

HOOK = {"name": "drain", "templateRef": {"name": "storage", "template": "drain"}}
STRICT = {
    "protect": "strict",
    "soak": "30m",
    "parameters": {"maxConcurrentUnavailable": "2"},
    "controlPlane": {"name": "cp", "hooks": {"beforeMachine": [HOOK]}},  # which makes a held step one machine
    "workers": [{"name": "a-cloud-x7k2p", "soak": "0s"}],
}
OPEN = override("MachineDeployment/workers")
EXPIRING = override("MachineDeployment/workers", expiresAt="2999-01-01T00:00:00Z")
CONTROL_PLANE = {"apiGroup": "controlplane.cluster.x-k8s.io", "kind": "TalosControlPlane", "name": "none"}


@pytest.fixture(scope="module")
def gate(management: Management) -> Iterator[Gate]:
    with gated(management, a=STRICT, b={"soak": "30m"}) as gate:
        try:
            for target in (WORKERS, CLOUD, TALOS):
                create_pool(gate, target)
            for name in ("a", "b"):  # without the label of their name, as is usual
                head = {"apiVersion": "cluster.x-k8s.io/v1beta2", "kind": "Cluster", "metadata": {"name": name}}
                spec = {"paused": True, "controlPlaneRef": CONTROL_PLANE}
                gate.must("POST", gate.capi("clusters"), head | {"spec": spec})
            until(lambda: delete(gate, "clusters/a"), "protected by capi-rollout")
            until(lambda: Case(f"{WORKERS}/scale", to(0)).play(gate), "protected by capi-rollout")
            yield gate
        finally:
            gate.label("disabled")
            for plural in ("machinedeployments", "taloscontrolplanes", "clusters"):
                until(lambda plural=plural: gate.send("DELETE", path(gate, plural)), 200)
                for each in gate.must("GET", path(gate, plural))["items"]:
                    gate.send("PATCH", path_of(each), {"metadata": {"finalizers": None}})


def delete(gate: Gate, target: str, version: str = "v1beta2") -> Answer:
    return gate.send("DELETE", gate.capi(target, version), {"dryRun": ["All"]})


@pytest.mark.parametrize("subresource", ["", "/scale"])
@pytest.mark.parametrize(
    ("target", "replicas", "status", "rejected"),
    [
        pytest.param(WORKERS, 4, {}, False, id="one"),
        pytest.param(WORKERS, 3, {}, True, id="two"),
        pytest.param(WORKERS, 3, OPEN, False, id="open pool"),
        pytest.param(WORKERS, 3, EXPIRING, True, id="override that expires"),
        pytest.param(CLOUD, 3, {}, False, id="pool without a soak"),
        pytest.param(TALOS, 3, {}, False, id="control plane"),
    ],
)
def test_step_of_a_held_pool_is_limited_to_what_a_run_can_permit(
    gate: Gate, subresource: str, target: str, replicas: int, status: Object, rejected: bool
) -> None:
    case = Case(target + subresource, to(replicas), status)
    until(lambda: case.play(gate), "removes more than 1 at once (protect: true)" if rejected else 200)


@pytest.mark.parametrize(
    ("target", "version"),
    [("clusters/a", "v1beta2"), ("clusters/a", "v1beta1"), ("clusters?fieldSelector=metadata.name=a", "v1beta2")],
)
@pytest.mark.parametrize(
    ("control_plane", "workers", "rejected"), [(3, 0, True), (0, 1, True), (None, None, True), (0, None, False)]
)
def test_cluster_that_may_have_machines_cannot_be_deleted(
    gate: Gate, target: str, version: str, control_plane: int | None, workers: int | None, rejected: bool
) -> None:
    set_counts(gate, control_plane, workers)
    answer = delete(gate, target, version)
    assert (answer.code >= 400) == rejected, answer.message
    assert ("deleting Cluster a removes" in answer.message) == rejected, answer.message


def set_counts(gate: Gate, control_plane: int | None, workers: int | None) -> None:
    counts = {"controlPlane": control_plane, "workers": workers}
    status = {key: None if count is None else {"replicas": count} for key, count in counts.items()}
    gate.must("PATCH", gate.capi("clusters/a/status"), {"status": {"phase": "Provisioned"} | status})


@pytest.mark.parametrize(
    ("key", "value", "admitted"),
    [
        (FOR_MOVE, "", True),
        (deletion.ALLOW_DELETION_ANNOTATION, "UID", True),
        (deletion.ALLOW_DELETION_ANNOTATION, "x", False),
    ],
)
def test_only_a_move_or_an_annotation_with_its_uid_admits_deleting_a_cluster(
    gate: Gate, key: str, value: str, admitted: bool
) -> None:
    set_counts(gate, 3, 3)
    where = gate.capi("clusters/a")
    uid = gate.must("GET", where)["metadata"]["uid"]
    gate.must("PATCH", where, {"metadata": {"annotations": {key: value.replace("UID", uid)}}})
    try:
        assert (delete(gate, "clusters/a").code < 300) == admitted
    finally:
        gate.must("PATCH", where, {"metadata": {"annotations": {key: None}}})


def test_cluster_with_protect_false_can_be_deleted(gate: Gate) -> None:
    assert delete(gate, "clusters/b").code < 300
