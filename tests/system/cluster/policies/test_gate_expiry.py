"""The clock that the gate's admission policy reads from managedFields, and the expiries that rely on it."""

from collections.abc import Iterator
from contextlib import closing
from datetime import UTC, datetime, timedelta
from threading import Event
from uuid import uuid4

import pytest

from guards.kube.api.client import Client
from guards.kube.api.connect import connect
from guards.kube.permits import read_gate
from guards.kube.policy_probe import PolicyEnforcement, probe_enforcement
from tests.support.admission.case import LATER, LEAVE, TOUCH, UPDATE, permit, scale
from tests.system.cluster.support.admission import Answer, Gate, gated, path_of
from tests.system.cluster.support.api import Object
from tests.system.cluster.support.management import ROOT, Management
from workflows.manifests.admission.validations import EXPIRED_MESSAGE, NO_CLOCK_MESSAGE

pytestmark = pytest.mark.cluster("capi")

APPLY = {"content_type": "application/apply-patch+yaml", "field_manager": "controller", "force_conflicts": True}
WRITES = {
    "leaving etcd": ("Machine", LEAVE.body),
    "updating in place": ("Machine", UPDATE.body),
    "worker": ("MachineSet", scale(2)),
}


@pytest.fixture(scope="module")
def gate(management: Management) -> Iterator[Gate]:
    with gated(management) as gate:
        yield gate


@pytest.fixture(autouse=True)
def _closed(gate: Gate) -> None:
    gate.set_status({})


def soon(seconds: float) -> str:
    return f"{datetime.now(UTC) + timedelta(seconds=seconds):%FT%TZ}"  # noqa: TID251 - a real cluster has real time


def permitted(gate: Gate, kind: str, expiry: str | None, **metadata: object) -> Object:
    """Create an object, change its metadata, and give it a permit. Return the object."""
    body = gate.manifest(kind, f"own-{uuid4().hex[:6]}")
    gate.apply(body)
    found = gate.must("PATCH", path_of(body), {"metadata": metadata})
    gate.set_status(permit(kind, uid=found["metadata"]["uid"], expiresAt=expiry))
    return body


def attempt(gate: Gate, body: Object, change: Object, how: str = "patch", *, dry_run: bool = True) -> Answer:
    """Send the change as a merge patch, a server-side apply or an update of the whole object."""
    options = {"dry_run": "All"} if dry_run else {}
    if how == "apply":
        head = {"name": body["metadata"]["name"]} | change["metadata"]
        applied = {"apiVersion": body["apiVersion"], "kind": body["kind"]} | change | {"metadata": head}
        return gate.send("PATCH", path_of(body), applied, **APPLY, **options)
    if how == "patch":
        return gate.send("PATCH", path_of(body), change, **options)
    while True:
        whole = gate.must("GET", path_of(body))
        whole["metadata"].setdefault("annotations", {}).update(change["metadata"]["annotations"])
        whole["spec"] |= change.get("spec", {})
        if (answer := gate.send("PUT", path_of(body), whole, **options)).code != 409:
            return answer


@pytest.mark.parametrize("write", WRITES)
def test_every_kind_of_write_is_rejected_once_time_alone_has_expired_its_permit(gate: Gate, write: str) -> None:
    """Nothing changes the object meanwhile, so all its stored managedFields are older than the expiry."""
    kind, change = WRITES[write]
    body = permitted(gate, kind, LATER, **TOUCH.body["metadata"])
    assert [attempt(gate, body, change, how).code for how in ("patch", "apply", "update")] == [200] * 3
    Event().wait(2)  # for the controllers' first writes
    expiry = soon(2)
    gate.set_status(permit(kind, uid=gate.must("GET", path_of(body))["metadata"]["uid"], expiresAt=expiry))
    Event().wait(2)
    stamps = [each["time"] for each in gate.must("GET", path_of(body))["metadata"]["managedFields"]]
    assert max(stamps) < expiry
    for how in ("patch", "apply", "update"):
        for dry_run in (True, False):
            answer = attempt(gate, body, change, how, dry_run=dry_run)
            assert answer.code == 403, (how, dry_run, answer.message)
            assert EXPIRED_MESSAGE in answer.message, (how, dry_run, answer.message)


def test_second_write_of_a_manager_within_one_second_has_a_clock(gate: Gate) -> None:
    body = permitted(gate, "MachineSet", LATER)
    for number in range(5):
        gate.must("PATCH", path_of(body), {"metadata": {"annotations": {"example.org/touched": str(number)}}})
        assert attempt(gate, body, scale(2)).code == 200


def test_write_that_only_removes_the_replicas_field_has_no_clock(gate: Gate) -> None:
    """It is not stamped, so its time would be stale. Cluster API's webhook defaults the field to 1."""
    body, removal = permitted(gate, "MachineSet", None), {"spec": {"replicas": None}}
    uid = gate.must("GET", path_of(body))["metadata"]["uid"]
    for expiry, codes in ((None, [200, 200]), (LATER, [200, 403])):
        gate.set_status(permit("MachineSet", uid=uid, floor=1, expiresAt=expiry))
        assert [attempt(gate, body, change).code for change in (scale(1), removal)] == codes


def test_stamp_in_the_future_does_not_expire_a_permit(gate: Gate) -> None:
    fields = {"f:metadata": {"f:labels": {"f:cluster.x-k8s.io/cluster-name": {}}}}
    entry = {"manager": "skewed", "operation": "Update", "apiVersion": "cluster.x-k8s.io/v1beta2", "time": LATER}
    body = permitted(gate, "Machine", soon(600), managedFields=[entry | {"fieldsType": "FieldsV1", "fieldsV1": fields}])
    Event().wait(2)  # for the controllers' first writes
    answer = attempt(gate, body, LEAVE.body)
    assert answer.code == 200, answer.message
    assert LATER in [each["time"] for each in answer.body["metadata"]["managedFields"]]


def test_without_managed_fields_only_a_permit_without_an_expiry_is_valid(gate: Gate, management: Management) -> None:
    assert attempt(gate, permitted(gate, "Machine", None, managedFields=[{}]), LEAVE.body).code == 200
    body = permitted(gate, "Machine", LATER, managedFields=[{}])
    answer = attempt(gate, body, LEAVE.body)
    assert answer.code == 403, answer.message
    assert NO_CLOCK_MESSAGE in answer.message, answer.message
    management.run("sh", "-c", f"NS={gate.namespace} MACHINE={body['metadata']['name']}; {restore_command()}")
    assert attempt(gate, body, LEAVE.body).code == 200


def restore_command() -> str:
    (line,) = (
        each for each in (ROOT / "docs/with-kubectl-only.md").read_text().splitlines() if "--server-side" in each
    )
    return line


def test_probe_proves_the_clock_only_while_the_rollout_permit_has_managed_fields(
    gate: Gate, management: Management
) -> None:
    with closing(Client(connect(str(management.kubeconfig)))) as client:

        def found() -> PolicyEnforcement:
            gate.set_status({})
            return probe_enforcement(client, client, read_gate(client, gate.namespace, "a"))

        assert found() == PolicyEnforcement(None, None)
        gate.must("PATCH", path_of(gate.permits[0]), {"metadata": {"managedFields": [{}]}})
        try:
            blind = found()
        finally:
            gate.apply(*gate.permits)
        assert blind.inactive_reason is None
        assert "managedFields" in blind.no_expiry_reason
        assert found().no_expiry_reason is None
