"""What the backstop's ServiceAccount can do to a RolloutPermit, on a real API server."""

import json
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace

import pytest

from guards.kube.api.client import Client
from guards.kube.api.connect import connect
from guards.runner.backstop.permissions import withdraw_permissions
from tests.support.admission.case import LATER, THEN, override, permit
from tests.system.cluster.support.admission import GROUP, Answer, Gate, path_of, until
from tests.system.cluster.support.api import Object
from tests.system.cluster.support.private_api import private_api
from workflows.yamls import plain as yamls

pytestmark = pytest.mark.cluster("tools")

(GRANTED,) = permit("Machine", uid="1", expiresAt=LATER)["permits"]
(REVOKED,) = permit("Machine", uid="2", revokedAt=THEN)["permits"]
EXPIRED = override("Machine/a", expiresAt=THEN, untilRemoved=True)["overrides"]
ENDLESS = override("MachineDeployment/workers")["overrides"]
STORED = {
    "permits": [GRANTED, REVOKED],
    "overrides": EXPIRED | ENDLESS,
    "currentSets": {"workers": "a"},
    "replacements": {"w-1": {"pool": "workers/workers", "openedAt": THEN}},
}
WITHDRAWALS = {
    "mark the Lease": {"hadLease": True},
    "remove an override": {"overrides": ENDLESS},
    "remove all overrides": {"overrides": None},
    "revoke a permit": {"permits": [GRANTED | {"revokedAt": THEN}, REVOKED]},
    "release the workers of a deleted pool": {"released": ["1"]},
    "note that copies are back": {"rebuilt": ["w-1/w-4"]},
}
GRANTS = {
    "change a streak of failures": {"failures": {"workers/workers": {"machine": "w-2", "since": THEN}}},
    "add an override": {"overrides": EXPIRED | override("Cluster/a")["overrides"]},
    "extend an override": override("Machine/a", expiresAt=LATER, untilRemoved=True),
    "take the end from an override": override("Machine/a"),
    "add a permit": {"permits": [GRANTED, REVOKED, GRANTED | {"uid": "3"}]},
    "renew a permit": {"permits": [GRANTED | {"expiresAt": "3000-01-01T00:00:00Z"}, REVOKED]},
    "undo a revocation": {"permits": [GRANTED, *permit("Machine", uid="2")["permits"]]},
    "hide a permit": {"permits": [REVOKED]},
    "release a MachineSet": {"currentSets": None},
    "close a replacement": {"replacements": {}},
    "add a field": {"currentSetsExpireAt": THEN},
}


@pytest.fixture(scope="module")
def kubeconfig(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    with private_api(tmp_path_factory.mktemp("api")) as kubeconfig:
        yield kubeconfig


@pytest.fixture(scope="module")
def gate(kubeconfig: Path) -> Gate:
    gate = Gate(SimpleNamespace(kubeconfig=kubeconfig), GROUP)
    gate.site = gate.site.model_copy(update={"backstop": True})
    gate.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": gate.namespace}})
    gate.protection = []  # it needs Cluster API's CRDs
    gate.install()
    until(lambda: gate.send("GET", path_of(gate.permits[0]), user=backstop(gate)), 200)
    return gate


def backstop(gate: Gate) -> str:
    return f"system:serviceaccount:{gate.namespace}:capi-rollout-backstop"


def write(gate: Gate, fields: Object, user: str, stored: Object = STORED) -> Answer:
    """Replace these fields of the status in a dry run. None removes one."""
    gate.set_status(stored)
    status = {key: value for key, value in (stored | fields).items() if value is not None}
    body = gate.must("GET", path_of(gate.permits[0])) | {"status": status}
    return gate.send("PUT", gate.status_path, body, user=user, dry_run="All")


@pytest.mark.parametrize("name", WITHDRAWALS)
def test_backstop_can_take_a_permission_away(gate: Gate, name: str) -> None:
    answer = write(gate, WITHDRAWALS[name], backstop(gate))
    assert answer.code == 200, answer.message


@pytest.mark.parametrize("name", GRANTS)
def test_backstop_can_grant_nothing(gate: Gate, name: str) -> None:
    assert write(gate, GRANTS[name], user="").code == 200
    assert "the backstop may only" in write(gate, GRANTS[name], backstop(gate)).message


@pytest.mark.parametrize("fields", [{"permits": [GRANTED]}, {"overrides": ENDLESS}], ids=["permit", "override"])
def test_backstop_can_grant_nothing_in_an_empty_status(gate: Gate, fields: Object) -> None:
    assert "the backstop may only" in write(gate, fields, backstop(gate), stored={}).message


@pytest.mark.parametrize("mark", [None, False])
def test_backstop_cannot_remove_the_mark_of_the_lease(gate: Gate, mark: bool | None) -> None:
    assert "the backstop may only" in write(gate, {"hadLease": mark}, backstop(gate), {"hadLease": True}).message


def test_backstop_can_write_only_the_status(gate: Gate) -> None:
    path = path_of(gate.permits[0])
    for method, body in (("PUT", gate.must("GET", path)), ("PATCH", {}), ("DELETE", {"dryRun": ["All"]})):
        assert gate.send(method, path, body, user=backstop(gate), dry_run="All").code == 403


def test_pass_withdraws_with_the_rights_of_the_backstop(gate: Gate, kubeconfig: Path, tmp_path: Path) -> None:
    gate.set_status(STORED)
    config = yamls.load(kubeconfig.read_text())
    account = f"/api/v1/namespaces/{gate.namespace}/serviceaccounts/capi-rollout-backstop"
    token = gate.must("POST", f"{account}/token", {"spec": {}})["status"]["token"]
    for user in config["users"]:
        user["user"] = {"token": token}
    (tmp_path / "kubeconfig").write_text(json.dumps(config))

    clusters = tuple(f"{gate.namespace}/{name}" for name in ("watched", "a", "b"))
    with closing(Client(connect(str(tmp_path / "kubeconfig")))) as client:
        (report,) = withdraw_permissions(client, client, clusters)
    status = gate.must("GET", path_of(gate.permits[0]))["status"]
    assert not report.exit, report.message
    assert status["overrides"] == ENDLESS
    assert [("revokedAt" in each) for each in status["permits"]] == [True, True]
