"""The exported policy holds the first step of a control plane's in-place update, on a real API server."""

from collections.abc import Iterator

import pytest

from tests.system.cluster.admission import LEAVING, Gate, gated
from tests.system.cluster.api import Object
from tests.system.cluster.management import Management

pytestmark = pytest.mark.cluster("capi")

UPDATE = "in-place-updates.internal.cluster.x-k8s.io/update-in-progress"
START = {"metadata": {"annotations": {UPDATE: ""}}}
BEFORE, CHANGED, AFTER = (f"2026-01-01T00:00:0{second}Z" for second in range(3))


@pytest.fixture(scope="module")
def gate(management: Management) -> Iterator[Gate]:
    with gated(management) as gate:
        yield gate


def permit(gate: Gate, machine: str, at: str) -> Object:
    uid = gate.must("GET", gate.capi(f"machines/{machine}"))["metadata"]["uid"]
    return {"permits": [{"kind": "Machine", "name": machine, "uid": uid, "grantedAt": at}]}


def override(_: Gate, machine: str, at: str) -> Object:
    return {"overrides": {f"Machine/{machine}": {"by": "alice", "reason": "test", "at": at}}}


def test_starting_an_in_place_update_needs_a_permit_or_override(gate: Gate) -> None:
    gate.set_status({})
    answer = gate.attempt("machines/a", START)
    assert (answer.code, "held by capi-rollout" in answer.message) == (403, True)
    for status in (permit(gate, "a", BEFORE), {"overrides": {"TalosControlPlane/cp": {"by": "alice", "reason": "x"}}}):
        gate.set_status(status)
        assert gate.attempt("machines/a", START).code == 200


def test_machine_can_be_modified_without_a_permit_once_its_in_place_update_has_started(gate: Gate) -> None:
    gate.set_status({})
    gate.create("Machine", "updating", annotations={UPDATE: ""})
    steps: list[Object] = [
        {"spec": {"version": "v1.35.1"}},
        {"metadata": {"annotations": {"runtime.cluster.x-k8s.io/pending-hooks": "UpdateMachine"}}},
        {"metadata": {"annotations": {UPDATE: None}}},
    ]
    assert [gate.attempt("machines/updating", step).code for step in steps] == [200] * 3


@pytest.mark.parametrize("owner", ["MachineSet", "RKE2ControlPlane"])
def test_starting_an_in_place_update_needs_no_permit_for_a_worker_or_an_rke2_control_plane_machine(
    gate: Gate, owner: str
) -> None:
    gate.set_status({})
    owners = [{"apiVersion": "test.invalid/v1", "kind": owner, "name": "other", "uid": "other"}]
    gate.create("Machine", owner.lower(), ownerReferences=owners)
    assert gate.attempt(f"machines/{owner.lower()}", START).code == 200


@pytest.mark.parametrize("entry", [permit, override])
@pytest.mark.parametrize(("at", "code"), [(BEFORE, 403), (CHANGED, 403), (AFTER, 200)])
def test_policy_ignores_a_permit_or_override_issued_before_the_machines_last_in_place_update_ended(
    gate: Gate, entry, at: str, code: int
) -> None:
    gate.create("Machine", "updated")
    ended = {"type": "Updating", "status": "False", "reason": "NotUpdating", "message": ""}
    conditions = [ended | {"lastTransitionTime": CHANGED}]
    gate.must("PATCH", gate.capi("machines/updated/status"), {"status": {"conditions": conditions}})
    gate.set_status(entry(gate, "updated", at))
    leave = {"metadata": {"annotations": {LEAVING: "true"}}}
    assert [gate.attempt("machines/updated", step).code for step in (START, leave)] == [code] * 2
