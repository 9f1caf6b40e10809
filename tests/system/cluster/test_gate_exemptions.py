"""The exported policy leaves exempt pools open, and only those, on a real API server."""

from collections.abc import Iterator

import pytest

from tests.system.cluster.admission import Gate, gated, owned_by, path_of
from tests.system.cluster.management import Management, wait_for
from tests.system.cluster.test_gate_deletes import HOOK, Delete
from tests.system.cluster.test_gate_policy import LEAVE, MACHINE, PINNED, REVISE, SET, Case, NewSet, scale
from tests.system.cluster.test_gate_updates import START

pytestmark = pytest.mark.cluster("capi")

WORKERS = {
    "removing a worker": Case(SET, scale(0)),
    "new set while pinned": NewSet(PINNED),
    "new revision while pinned": Case(SET, REVISE, PINNED),
}
CONTROL_PLANE = {"leaving etcd": Case(MACHINE, LEAVE), "in-place update": Case(MACHINE, START)}
OTHER_POOLS = {
    "deployment with a longer name": Case("machinesets/workers-2", scale(2)),
    "deployment named control-plane": Case("machinesets/control-plane", scale(2)),
    "same deployment name in another cluster": Case("machinesets/b", scale(2)),
    "same control-plane name in another cluster": Case("machines/b", LEAVE),
}
EXEMPTIONS = {
    "workers": ({"machineDeployments": ["workers"]}, WORKERS),
    "control-plane": ({"controlPlane": True}, CONTROL_PLANE),
}
"""For each scope, the `exempt` setting that exempts its pool from the gate, and the writes that the
gate then admits.
"""


@pytest.fixture(scope="module", params=EXEMPTIONS)
def scope(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture(scope="module")
def gate(management: Management, scope: str) -> Iterator[Gate]:
    with gated(management, exempt=EXEMPTIONS[scope][0]) as gate:
        for name in ("workers-2", "control-plane"):
            gate.create("MachineSet", name, ownerReferences=owned_by("MachineDeployment", name))
        yield gate


@pytest.mark.parametrize("version", ["v1beta1", "v1beta2"])
def test_gate_admits_removals_in_an_exempt_pool_and_still_rejects_them_in_other_pools(
    gate: Gate, scope: str, version: str
) -> None:
    answers = {name: case.play(gate, version) for name, case in (WORKERS | CONTROL_PLANE | OTHER_POOLS).items()}
    admitted = {name for name, answer in answers.items() if answer.code < 300}
    held = {name for name, answer in answers.items() if "held by capi-rollout" in answer.message}
    assert (admitted, held) == (EXEMPTIONS[scope][1].keys(), answers.keys() - admitted)


def test_admission_policy_with_exempt_pools_has_no_cel_type_warnings(gate: Gate) -> None:
    status = wait_for("type checking", lambda: gate.must("GET", path_of(gate.policy))["status"])
    assert status["typeChecking"] == {}


@pytest.mark.parametrize(("exempted", "code"), [("control-plane", 200), ("workers", 403)])
def test_gate_allows_deleting_a_kubeadm_control_plane_machine_if_the_control_plane_is_exempt(
    management: Management, exempted: str, code: int
) -> None:
    with gated(management, provider="kubeadm", exempt=EXEMPTIONS[exempted][0]) as own:
        own.create("Machine", "hooked", ownerReferences=owned_by("KubeadmControlPlane", "cp"), annotations={HOOK: ""})
        assert Delete().play(own, "v1beta2").code == code
