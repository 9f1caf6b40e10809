"""The exported CRD, policy, bindings and RBAC on a real API server."""

import json
import re
import shlex
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass, field, fields, replace
from datetime import datetime
from types import SimpleNamespace
from uuid import uuid4

import pytest
import typer

from guards.core.gate import commands
from guards.core.permits import Permit
from guards.core.replacements import Cause, Departure, Records, Replacement
from guards.kube.api.client import Client
from guards.kube.api.connect import connect
from guards.kube.permits import is_stored, read_gate, write_gate
from tests.system.cluster.admission import DESIRED, LEAVING, REVISION, Answer, Gate, gated, owned_by, path_of, until
from tests.system.cluster.api import Object
from tests.system.cluster.management import Management, wait_for
from workflows.cli import app
from workflows.manifests.monitoring import REJECTIONS

pytestmark = pytest.mark.cluster("capi")

MACHINE, SET = "machines/a", "machinesets/a"
LEAVE = {"metadata": {"annotations": {LEAVING: "true"}}}
TOUCH = {"metadata": {"annotations": {"example.org/touched": "yes"}}}
ON_DELETE = "cluster.x-k8s.io/disable-machine-create"
THEN = "2026-01-01T00:00:00Z"
REVISE = {"metadata": {"annotations": {REVISION: "3"}}}
TWO_READY = "machinesets/two-ready"
PINNED = {"currentSets": {"workers": "current"}}


def scale(replicas: int, annotations: Object | None = None) -> Object:
    return {"metadata": {"annotations": annotations or {}}, "spec": {"replicas": replicas}}


def permit(kind: str, **values: object) -> Object:
    """Return a RolloutPermit status with one permit, in which $UID is a placeholder for the target's UID."""
    one_write = {"generation": 1, "floor": 2} if kind == "MachineSet" else {}
    return {"permits": [{"kind": kind, "name": "a", "uid": "$UID", "grantedAt": THEN} | one_write | values]}


def override(target: str, **values: object) -> Object:
    return {"overrides": {target: {"by": "alice", "reason": "test"} | values}}


@dataclass(frozen=True)
class Case:
    target: str
    change: Object
    status: Object = field(default_factory=dict)
    version: str = "v1beta2"
    """The Cluster API version used for the request, unless the `play` method is passed another version."""

    def play(self, gate: Gate, version: str = "") -> Answer:
        uid = gate.must("GET", gate.capi(self.target))["metadata"]["uid"]
        gate.set_status(json.loads(json.dumps(self.status).replace("$UID", uid)))
        return gate.attempt(self.target, self.change, version or self.version)


@dataclass(frozen=True)
class NewSet:
    """A test case that tries to create a MachineSet under the given RolloutPermit status."""

    status: Object = field(default_factory=dict)
    name: str = "new"
    cluster: str = "a"
    owner: tuple[str, str] = ("MachineDeployment", "workers")

    def play(self, gate: Gate, version: str = "v1beta2") -> Answer:
        gate.set_status(self.status)
        body = gate.manifest("MachineSet", self.name, self.cluster, ownerReferences=owned_by(*self.owner))
        body["apiVersion"] = f"cluster.x-k8s.io/{version}"
        if version == "v1beta1":
            reference = body["spec"]["template"]["spec"]["infrastructureRef"]
            reference["apiVersion"] = f"{reference.pop('apiGroup')}/v1beta2"
        return gate.send("POST", gate.capi("machinesets", version), body, dry_run="All")


HELD = {
    "leaving etcd": Case(MACHINE, LEAVE),
    "leaving changes from false": Case("machines/staying", LEAVE),
    "permit of a namesake": Case(MACHINE, LEAVE, permit("Machine", uid="other")),
    "revoked machine permit": Case(MACHINE, LEAVE, permit("Machine", revokedAt=THEN)),
    "override of another machine": Case(MACHINE, LEAVE, override("Machine/other")),
    "override of a namesake": Case(MACHINE, LEAVE, override("Machine/a", uid="other")),
    "override of another kind": Case(MACHINE, LEAVE, override("MachineSet/a", generation=1, floor=0)),
    "override of another kind of pool": Case(MACHINE, LEAVE, override("MachineDeployment/cp")),
    "override of another cluster": Case(MACHINE, LEAVE, override("Cluster/b")),
    "override in a neighbour's object": Case("machines/b", LEAVE, override("Cluster/b")),
    "removing a worker": Case(SET, scale(2)),
    "scaling and removing in one write": Case(SET, scale(1, {DESIRED: "2"})),
    "desired replicas missing": Case(SET, scale(2, {DESIRED: None})),
    "desired replicas unreadable": Case(SET, scale(2, {DESIRED: "two"})),
    "desired replicas negative": Case(SET, scale(2, {DESIRED: "-1"})),
    "not OnDelete": Case(SET, scale(2, {ON_DELETE: "false"})),
    "below the floor": Case(SET, scale(1), permit("MachineSet")),
    "another generation": Case(SET, scale(2), permit("MachineSet", generation=2)),
    "permit of another set": Case(SET, scale(2), permit("MachineSet", uid="other")),
    "revoked set permit": Case(SET, scale(2), permit("MachineSet", revokedAt=THEN)),
    "below an override's floor": Case(SET, scale(1), override("MachineSet/a", generation=1, floor=2)),
    "used override": Case(SET, scale(2), override("MachineSet/a", generation=0, floor=2)),
    "override of another deployment": Case(SET, scale(2), override("MachineDeployment/other")),
    "a machine has failed since the grant": Case(TWO_READY, scale(2), permit("MachineSet", ready=3)),
    "a machine has recovered since the grant": Case(TWO_READY, scale(2), permit("MachineSet", ready=1)),
    "no machine is Ready any more": Case(SET, scale(2), permit("MachineSet", ready=1)),
    "new set while pinned": NewSet(PINNED),
    "new set while two deployments are pinned": NewSet({"currentSets": {"other": "new", "workers": "current"}}),
    "new revision while pinned": Case(SET, REVISE, PINNED),
    "revision removed while pinned": Case(SET, {"metadata": {"annotations": {REVISION: None}}}, PINNED),
    "new revision of a permitted set": Case(SET, scale(2, {REVISION: "3"}), PINNED | permit("MachineSet")),
}
ADMITTED = {
    "other change of a machine": Case(MACHINE, TOUCH),
    "leaving is false": Case(MACHINE, {"metadata": {"annotations": {LEAVING: "false"}}}),
    "already leaving": Case("machines/leaving", TOUCH),
    "being deleted": Case("machines/deleting", LEAVE),
    "annotation on a set": Case(SET, LEAVE),
    "machine permit": Case(MACHINE, LEAVE, permit("Machine")),
    "machine override": Case(MACHINE, LEAVE, override("Machine/a")),
    "machine override with uid": Case(MACHINE, LEAVE, override("Machine/a", uid="$UID")),
    "open control plane": Case(MACHINE, LEAVE, override("TalosControlPlane/cp")),
    "open cluster, machine": Case(MACHINE, LEAVE, override("Cluster/a")),
    "same size below desired": Case(SET, scale(3, {DESIRED: "5"})),
    "scaling up": Case(SET, scale(4, {DESIRED: "5"})),
    "scaling down": Case(SET, scale(2, {DESIRED: "2"})),
    "scaling to zero": Case(SET, scale(0, {DESIRED: "0"})),
    "OnDelete": Case(SET, scale(2, {ON_DELETE: "true"})),
    "set without a deployment": Case("machinesets/alone", scale(2)),
    "set permit": Case(SET, scale(2), permit("MachineSet")),
    "above the floor": Case(SET, scale(2), permit("MachineSet", floor=1)),
    "set override": Case(SET, scale(2), override("MachineSet/a", generation=1, floor=2)),
    "open deployment": Case(SET, scale(0), override("MachineDeployment/workers")),
    "open cluster, set": Case(SET, scale(0), override("Cluster/a")),
    "watch mode, machine": Case("machines/watched", LEAVE),
    "watch mode, set": Case("machinesets/watched", scale(0)),
    "as many Ready as at the grant": Case(TWO_READY, scale(2), permit("MachineSet", ready=2)),
    "as many Ready, older API": Case(TWO_READY, scale(2), permit("MachineSet", ready=2), "v1beta1"),
    "none Ready, as at the grant": Case(SET, scale(2), permit("MachineSet", ready=0)),
    "permit of an earlier release": Case(TWO_READY, scale(2), permit("MachineSet")),
    "set permit while pinned": Case(SET, scale(2), PINNED | permit("MachineSet")),
    "other change while pinned": Case(SET, TOUCH, PINNED),
    "revision on a machine": Case("machines/of-a-deployment", REVISE, PINNED),
    "new revision": Case(SET, REVISE),
    "new revision of the pinned set": Case(SET, REVISE, {"currentSets": {"workers": "a"}}),
    "new revision in an open deployment": Case(SET, REVISE, PINNED | override("MachineDeployment/workers")),
    "new set": NewSet(),
    "pinned set is created again": NewSet(PINNED, name="current"),
    "new set of another deployment": NewSet(PINNED, owner=("MachineDeployment", "other")),
    "new set without a deployment": NewSet(PINNED, owner=("Cluster", "workers")),
    "new set of another cluster": NewSet(PINNED, cluster="b"),
    "new set in an open deployment": NewSet(PINNED | override("MachineDeployment/workers")),
    "new set in an open cluster": NewSet(PINNED | override("Cluster/a")),
}
CLAUSES = {
    "being deleted": ("!has(oldObject.metadata.deletionTimestamp)", "true"),
    "annotation on a set": ("request.kind.kind == 'Machine'", "true"),
    "leaving is false": (f"object.metadata.?annotations[?'{LEAVING}'].orValue('') == 'true'", "true"),
    "already leaving": (f"oldObject.metadata.?annotations[?'{LEAVING}'].orValue('') != 'true'", "true"),
    "set without a deployment": ("pool.startsWith('MachineDeployment/')", "true"),
    "scaling up": ("variables.replicas < oldObject.spec.?replicas.orValue(0)", "true"),
    "desired replicas negative": ("!variables.desired.matches('^[0-9]{1,10}$')", "false"),
    "removing a worker": ("variables.replicas < int(variables.desired)", "false"),
    "OnDelete": (f"object.metadata.?annotations[?'{ON_DELETE}'].orValue('') != 'true'", "true"),
    "open cluster, set": ("('Cluster/' + variables.cluster) in variables.opened", "false"),
    "open deployment": ("pool in variables.opened", "false"),
    "open control plane": ("leavesEtcd || variables.open", "leavesEtcd"),
    "set override": ("variables.target in variables.opened", "false"),
    "revoked set permit": ("!has(p.revokedAt) && (!has(p.uid)", "(!has(p.uid)"),
    "machine override": ("!has(p.uid)", "false"),
    "permit of a namesake": ("|| p.uid == oldObject.metadata.uid", "|| true"),
    "machine permit": ("size(variables.permits) > 0", "false"),
    "another generation": ("(p, p.generation == oldObject.metadata.generation", "(p, true"),
    "below the floor": ("variables.replicas >= p.floor", "true"),
    "permit of an earlier release": ("!has(p.ready)", "false"),
    "a machine has failed since the grant": ("p.ready == variables.ready", "p.ready >= variables.ready"),
    "a machine has recovered since the grant": ("p.ready == variables.ready", "p.ready <= variables.ready"),
    "as many Ready as at the grant": ("oldObject.?status.?readyReplicas.orValue(0)", "0"),
    "as many Ready, older API": ("oldObject.?status.?v1beta2.?readyReplicas", "oldObject.?status.?readyReplicas"),
    "new set while pinned": ("&& (request.operation == 'CREATE'", "&& request.operation != 'CREATE' && (false"),
    "new set while two deployments are pinned": (".all(name,", ".exists(name,"),
    "new revision while pinned": (f"!= oldObject.metadata.?annotations[?'{REVISION}'].orValue('')", "== 'never'"),
    "other change while pinned": ("!variables.becomesCurrent", "false"),
    "revision on a machine": ("request.kind.kind == 'MachineSet' && (request", "(request"),
    "new set": ("request.operation == 'CREATE' || !has(", "!has("),
    "new set of another deployment": ("!(('MachineDeployment/' + name) in variables.pools)", "false"),
    "pinned set is created again": ("params.status.currentSets[name] == object.metadata.name", "false"),
    "new set in an open deployment": ("becomesCurrent || variables.open", "becomesCurrent"),
    "new set without a deployment": ("(request.operation == 'CREATE' ? object : oldObject)", "oldObject"),
}
"""For each test case name, the policy's CEL clause that decides the case, and replacement text that disables the
clause.
"""


@pytest.fixture(scope="module")
def gate(management: Management) -> Iterator[Gate]:
    with gated(management) as gate:
        gate.create("MachineSet", "alone", owned=False)
        gate.create("Machine", "leaving", annotations={LEAVING: "true"})
        gate.create("Machine", "staying", annotations={LEAVING: "false"})
        gate.create("Machine", "deleting", finalizers=["example.org/keep"])
        gate.must("DELETE", gate.capi("machines/deleting"))
        gate.create("Machine", "of-a-deployment", ownerReferences=owned_by("MachineDeployment", "workers"))
        gate.create("MachineSet", "two-ready")
        counts = {"readyReplicas": 2, "deprecated": {"v1beta1": {"readyReplicas": 3}}}  # v1beta1 counts differently
        gate.must("PATCH", gate.capi(f"{TWO_READY}/status"), {"status": counts})
        yield gate


@pytest.mark.parametrize("version", ["v1beta1", "v1beta2"])
@pytest.mark.parametrize("name", HELD)
def test_admission_policy_rejects_a_machine_removal_that_has_no_valid_permit_or_override(
    gate: Gate, name: str, version: str
) -> None:
    answer = HELD[name].play(gate, version)
    assert (answer.code, "held by capi-rollout" in answer.message) == (403, True), answer.message


@pytest.mark.parametrize("version", ["v1beta1", "v1beta2"])
@pytest.mark.parametrize("name", ADMITTED)
def test_admission_policy_allows_writes_that_have_a_permit_or_an_override_or_need_neither(
    gate: Gate, name: str, version: str
) -> None:
    answer = ADMITTED[name].play(gate, version)
    assert answer.code in (200, 201), answer.message


@pytest.mark.deep
@pytest.mark.parametrize("name", CLAUSES)
def test_every_cel_clause_of_the_admission_policy_is_needed_to_admit_or_deny_some_request(
    gate: Gate, name: str
) -> None:
    (clause, replacement), text = CLAUSES[name], json.dumps(gate.policy)
    assert text.count(clause) == 1
    gate.apply(json.loads(text.replace(clause, replacement).replace("'capi-rollout gate", "'mutant capi-rollout gate")))
    try:
        until(gate.probe, "mutant")
        assert ((HELD | ADMITTED)[name].play(gate).code < 300) is (name in HELD)
    finally:
        gate.apply(gate.policy)
        until(gate.probe, ": capi-rollout gate")


def test_used_worker_permit_cannot_be_used_again_after_the_machine_set_is_scaled_back_up(gate: Gate) -> None:
    gate.set_status({})
    gate.create("MachineSet", "reverted")
    assert Case("machinesets/reverted", scale(2), permit("MachineSet")).play(gate).code == 200
    for replicas in (2, 3):
        gate.must("PATCH", gate.capi("machinesets/reverted"), scale(replicas))
    assert gate.attempt("machinesets/reverted", scale(2)).code == 403


@pytest.mark.parametrize(
    ("target", "change", "scope"), [("machines/b", LEAVE, "all"), ("machinesets/b", scale(2), "workers")]
)
def test_admission_policys_rejection_message_ends_with_a_valid_capi_rollout_submit_command(
    gate: Gate, target: str, change: Object, scope: str
) -> None:
    verb, *words = shlex.split(re.split(r"capi-rollout (?=submit )", gate.attempt(target, change).message)[1])
    given = typer.main.get_command(app).commands[verb].make_context(verb, words).params
    wanted = {"scope": scope, "cluster_name": "b", "cluster_namespace": gate.namespace, "namespace": gate.namespace}
    assert (verb, {name: given[name] for name in wanted}) == ("submit", wanted)


def test_admission_policy_rejects_the_dry_run_probe_even_while_an_override_opens_the_gate(gate: Gate) -> None:
    gate.set_status(override("Cluster/a"))
    assert gate.probe().code == 422


@pytest.mark.parametrize(
    ("status", "problem"),
    [
        (override("Machine/a", by=None), "by: Required"),
        (override("Machine/a", reason=""), "reason: Invalid"),
        (override("machinedeployment/workers"), "KIND/NAME"),
        (override("MachineSet/a", floor=2), "needs generation and floor"),
        (override("MachineSet/a", generation=1), "needs generation and floor"),
        ({"permits": [{"kind": "Machine", "name": "a"}]}, "uid: Required"),
        ({"replacements": {"a": {"openedAt": THEN}}}, "pool: Required"),
        ({"replacements": {"a": {"pool": "control-plane"}}}, "openedAt: Required"),
    ],
)
def test_crd_rejects_permits_overrides_and_replacement_records_with_missing_or_invalid_fields(
    gate: Gate, status: Object, problem: str
) -> None:
    gate.set_status({})
    assert problem in gate.send("PATCH", gate.status_path, {"status": status}).message


def test_rollout_permit_crd_keeps_every_status_field_that_a_run_writes(gate: Gate, management: Management) -> None:
    then = datetime.fromisoformat(THEN)
    times = dict.fromkeys(("opened_at", "departed_at", "gone_at", "node_changed_at", "available_at"), then)
    flags = dict.fromkeys(("in_place", "scale_down", "was_ready"), True)
    names = dict.fromkeys(("name", "departed", "successor", "waiting_for"), "w-1")
    departure = Departure("w-1", "node", "10.0.0.1,node", "v1.35.0", {"rook": '{"osd": 1}'})
    hooks = {"permitted": departure, "pending": (departure, Departure("w-0"))}
    record = Replacement(pool="workers/w", cause=Cause.PERMIT, **times, **flags, **names, **hooks)
    assert {*times, *flags, *names, *hooks, "pool", "cause"} == {each.name for each in fields(record)}
    wanted = {
        "permits": (Permit("MachineSet", "a", "uid", 1, 2, then, then, ready=3),),
        "current_sets": {"w": "current"},
        "records": Records((record,), {"workers/w": frozenset({"w-2", "w-3"}), "workers/empty": frozenset()}, "uid"),
    }
    with closing(Client(connect(str(management.kubeconfig)))) as client:
        written = write_gate(client, replace(read_gate(client, gate.namespace, "a"), **wanted))
    assert {name: getattr(written, name) for name in wanted} == wanted
    assert is_stored(written)


def test_suggested_command_deletes_only_the_named_machines_record_from_the_rollout_permit(
    gate: Gate, management: Management
) -> None:
    record = {"pool": "workers/w", "openedAt": THEN}
    status = permit("Machine") | {"replacements": {"w-1": record, "w-2": record}, "roster": {"workers/w": "w-3"}}
    gate.set_status(status)
    poll = SimpleNamespace(snapshot=SimpleNamespace(cluster=SimpleNamespace(name="a", namespace=gate.namespace)))
    management.run("sh", "-c", commands.close(poll, "w-1"))
    assert gate.must("GET", gate.status_path)["status"] == status | {"replacements": {"w-2": record}}


def test_rollout_permit_status_is_still_shown_by_kubectl_get_after_its_manifest_is_applied_again(
    gate: Gate, management: Management
) -> None:
    gate.set_status({"run": "argo/r", "message": "next: cp-1"} | override("Cluster/a"))
    gate.apply(*gate.permits)
    table = management.kubectl("-n", gate.namespace, "get", f"rolloutpermits.{gate.group}", "-o", "wide")
    assert [text for text in ("argo/r", "next: cp-1", "alice") if text not in table] == []


def test_api_server_stores_the_gates_admission_policy_and_bindings_unchanged_and_without_type_warnings(
    gate: Gate,
) -> None:
    for each in (gate.policy, *gate.bindings):
        assert gate.must("GET", path_of(each))["spec"] == each["spec"]
    status = wait_for("type checking", lambda: gate.must("GET", path_of(gate.policy))["status"])
    assert status["typeChecking"] == {}


def test_runner_can_write_permit_status_but_not_cluster_api_or_gate_objects(gate: Gate) -> None:
    runner = f"system:serviceaccount:{gate.namespace}:capi-rollout-runner"
    gate.set_status(permit("Machine"), user=runner)
    paths = (
        *map(gate.capi, (MACHINE, SET, "machinedeployments/workers", "clusters/a")),
        *map(path_of, (gate.permits[0], gate.policy, gate.bindings[0])),
        f"/api/v1/namespaces/{gate.namespace}",
    )
    for path in paths:
        for method, verb in {"PATCH": "patch", "PUT": "update", "DELETE": "delete"}.items():
            assert f"cannot {verb} resource" in gate.send(method, path, {}, runner, dry_run="All").message


def test_write_rejected_by_the_admission_policy_increments_the_metrics_that_the_alert_uses(
    gate: Gate, management: Management
) -> None:
    def counts() -> list[float]:
        binding = f'policy_binding="capi-rollout-gate.{gate.namespace}.b"'
        series = (
            (f"{REJECTIONS}{{", binding, 'enforcement_action="deny"'),
            ("apiserver_request_total{", 'group="cluster.x-k8s.io"', ',resource="machinesets"', 'code="403"'),
        )
        lines = management.kubectl("get", "--raw", "/metrics").splitlines()
        return [sum(float(line.split()[-1]) for line in lines if all(p in line for p in parts)) for parts in series]

    before = counts()
    gate.attempt("machinesets/b", TOUCH)
    gate.attempt("machinesets/b", scale(2))
    after = counts()
    assert (after[0] - before[0], after[1] > before[1]) == (1, True)


def test_missing_rollout_permit_blocks_writes_for_its_own_cluster_but_not_for_other_clusters(
    gate: Gate, management: Management
) -> None:
    with gated(management) as own:
        own.must("DELETE", path_of(own.permits[0]))
        until(lambda: own.attempt(MACHINE, TOUCH), "no params found")
        assert own.attempt("machines/b", TOUCH).code == 200
        assert own.attempt("machines/watched", LEAVE).code == 200
        assert gate.attempt(MACHINE, TOUCH).code == 200, "a namesake in another namespace"

        own.label("disabled")
        until(lambda: own.attempt(MACHINE, LEAVE), 200)
        own.label(None)
        own.apply(*own.permits)
        until(lambda: own.attempt(MACHINE, LEAVE), "held by capi-rollout")


@pytest.mark.deep
def test_disabling_the_gate_unblocks_the_removal_of_machine_finalizers_in_a_terminating_namespace(
    management: Management,
) -> None:
    with gated(management) as own:
        own.create("Machine", "kept", finalizers=["example.org/keep"])
        finalize = {"metadata": {"finalizers": None}}
        own.must("DELETE", f"/api/v1/namespaces/{own.namespace}")
        until(lambda: own.attempt("machines/kept", finalize), "no params found")
        own.label("disabled")
        until(lambda: own.attempt("machines/kept", finalize), 200)


@pytest.mark.deep
def test_deleting_the_permit_crd_does_not_block_clusters_in_watch_mode_or_with_the_gate_disabled(
    management: Management,
) -> None:
    with gated(management, f"copy-{uuid4().hex[:8]}.example.org") as own:
        own.must("DELETE", path_of(own.crd))
        until(lambda: own.send("GET", path_of(own.crd)), 404)
        until(lambda: own.attempt(MACHINE, TOUCH), "failed to configure")
        assert own.attempt("machines/watched", LEAVE).code == 200
        own.label("disabled")
        until(lambda: own.attempt(MACHINE, LEAVE), 200)

        own.label(None)
        own.install()
        assert ADMITTED["machine permit"].play(own).code == 200
        assert HELD["revoked machine permit"].play(own).code == 403
