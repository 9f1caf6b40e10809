"""The exported CRD, policy, bindings and RBAC on a real API server. test_gate_cases.py has what it admits."""

import re
import shlex
from collections.abc import Iterator
from contextlib import closing
from dataclasses import fields, replace
from datetime import datetime
from uuid import uuid4

import pytest
import typer

from guards.core.permits import Permit
from guards.core.replacements import Cause, Departure, Replacement, ReplacementRecords
from guards.core.workloads import Workload, WorkloadBaseline
from guards.kube.api.client import Client
from guards.kube.api.connect import connect
from guards.kube.permits import matches_stored_status, read_gate, write_gate
from tests.support.admission.case import LEAVE, THEN, TOUCH, Case, Scale, machine_set, override, permit, scale
from tests.support.admission.table import ADMITTED, REJECTED
from tests.system.cluster.support.admission import Gate, gated, path_of, until
from tests.system.cluster.support.admission_cases import play
from tests.system.cluster.support.api import Object
from tests.system.cluster.support.management import Management
from workflows.cli import app
from workflows.manifests.monitoring import REJECTIONS_METRIC

pytestmark = pytest.mark.cluster("capi")

MACHINE, SET = "machines/a", "machinesets/a"


@pytest.fixture(scope="module")
def gate(management: Management) -> Iterator[Gate]:
    with gated(management) as gate:
        yield gate


def test_used_worker_permit_cannot_be_used_again_after_the_machine_set_is_scaled_back_up(gate: Gate) -> None:
    assert {each.code for each in play(gate, Case(machine_set("reverted"), Scale(2), permit("MachineSet")))} == {200}
    for replicas in (2, 3):
        gate.must("PATCH", gate.capi("machinesets/reverted"), scale(replicas))
    assert gate.attempt("machinesets/reverted", scale(2)).code == 403


@pytest.mark.parametrize(
    ("target", "change", "scope"), [("machines/b", LEAVE.body, "all"), ("machinesets/b", scale(2), "workers")]
)
def test_admission_policys_rejection_message_ends_with_a_valid_capi_rollout_submit_command(
    gate: Gate, target: str, change: Object, scope: str
) -> None:
    verb, *words = shlex.split(re.split(r"capi-rollout (?=submit )", gate.attempt(target, change).message)[1])
    given = typer.main.get_command(app).commands[verb].make_context(verb, words).params
    wanted = {"scope": scope, "cluster_name": "b", "cluster_namespace": gate.namespace, "namespace": gate.namespace}
    assert (verb, {name: given[name] for name in wanted}) == ("submit", wanted)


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
    times = dict.fromkeys(("opened_at", "removal_started_at", "gone_at", "node_ready_transition_at"), then)
    times |= dict.fromkeys(("available_at", "passed_at", "watched_until"), then)
    flags = dict.fromkeys(("is_in_place", "is_scale_down", "successor_was_ready", "has_passed_checks"), True)
    names = dict.fromkeys(("name", "removed_machine_name", "successor_name", "wait_message", "etcd_member_id"), "w-1")
    departure = Departure("w-1", "node", "10.0.0.1,node", "v1.35.0", {"rook": '{"osd": 1}'})
    hooks = {"permitted_departure": departure, "departures_awaiting_hooks": (departure, Departure("w-0"))}
    texts = dict.fromkeys(("kind", "namespace", "name", "node_selection_hash", "pod_selector"), "a")
    workload = Workload(
        required_ready_count=2,
        previously_broken_count=1,
        required_node_labels=("zone=a|b",),
        extended_resource_names=("nvidia.com/gpu",),
        **texts,
    )
    offer = {"was_cordoned": True, "labels": ("zone=a",), "resource_names": ("a.io/gpu",), "driver_names": ("a.io",)}
    baseline = WorkloadBaseline(
        node_name="node", hostname="host", read_at=then, workloads=(workload,), omitted_count=3, **offer
    )
    workloads = {"workload_baseline": baseline, "restart_counts": {"kube-system/kube-scheduler-a.b/main": 3}}
    record = Replacement(pool_key="workers/w", cause=Cause.PERMIT, **workloads, **times, **flags, **names, **hooks)
    assert {*times, *flags, *names, *hooks, *workloads, "pool_key", "cause"} == {field.name for field in fields(record)}
    wanted = {
        "permits": (Permit("MachineSet", "a", "uid", 1, 2, then, then, required_ready_replicas=3),),
        "current_set_names": {"w": "current"},
        "records": ReplacementRecords(
            (record,), {"workers/w": frozenset({"w-2", "w-3"}), "workers/empty": frozenset()}, "uid", (record,)
        ),
    }
    with closing(Client(connect(str(management.kubeconfig)))) as client:
        write_gate(client, replace(read_gate(client, gate.namespace, "a"), **wanted))
        written = read_gate(client, gate.namespace, "a")
    assert {name: getattr(written, name) for name in wanted} == wanted
    assert matches_stored_status(written)


def test_documented_patch_deletes_only_the_named_record(gate: Gate, management: Management) -> None:
    record = {"pool": "workers/w", "openedAt": THEN}
    status = permit("Machine") | {"replacements": {"w-1": record, "w-2": record}, "roster": {"workers/w": "w-3"}}
    gate.set_status(status)
    patch = "--subresource=status", "--type=merge", "-p", '{"status":{"replacements":{"w-1":null}}}'
    management.kubectl("-n", gate.namespace, "patch", "rolloutpermit", "capi-rollout-a", *patch)
    assert gate.must("GET", gate.status_path)["status"] == status | {"replacements": {"w-2": record}}


def test_rollout_permit_status_is_still_shown_by_kubectl_get_after_its_manifest_is_applied_again(
    gate: Gate, management: Management
) -> None:
    gate.set_status({"run": "argo/r", "message": "next: cp-1"} | override("Cluster/a"))
    gate.apply(*gate.permits)
    table = management.kubectl("-n", gate.namespace, "get", f"rolloutpermits.{gate.group}", "-o", "wide")
    assert [text for text in ("argo/r", "next: cp-1", "alice") if text not in table] == []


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
            (f"{REJECTIONS_METRIC}{{", binding, 'enforcement_action="deny"'),
            ("apiserver_request_total{", 'group="cluster.x-k8s.io"', ',resource="machinesets"', 'code="403"'),
        )
        lines = management.kubectl("get", "--raw", "/metrics").splitlines()
        return [sum(float(line.split()[-1]) for line in lines if all(p in line for p in parts)) for parts in series]

    before = counts()
    gate.attempt("machinesets/b", TOUCH.body)
    gate.attempt("machinesets/b", scale(2))
    after = counts()
    assert after[0] - before[0] == 1
    assert after[1] > before[1]


def test_missing_rollout_permit_blocks_writes_for_its_own_cluster_but_not_for_other_clusters(
    gate: Gate, management: Management
) -> None:
    with gated(management) as own:
        own.must("DELETE", path_of(own.permits[0]))
        until(lambda: own.attempt(MACHINE, TOUCH.body), "no params found")
        assert own.attempt("machines/b", TOUCH.body).code == 200
        assert own.attempt("machines/watched", LEAVE.body).code == 200
        assert gate.attempt(MACHINE, TOUCH.body).code == 200, "a namesake in another namespace"

        own.label("disabled")
        until(lambda: own.attempt(MACHINE, LEAVE.body), 200)
        own.label(None)
        own.apply(*own.permits)
        until(lambda: own.attempt(MACHINE, LEAVE.body), "held by capi-rollout")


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
        until(lambda: own.attempt(MACHINE, TOUCH.body), "failed to configure")
        assert own.attempt("machines/watched", LEAVE.body).code == 200
        own.label("disabled")
        until(lambda: own.attempt(MACHINE, LEAVE.body), 200)

        own.label(None)
        own.install()
        assert {each.code for each in play(own, ADMITTED["leaving: permit"])} == {200}
        assert {each.code for each in play(own, REJECTED["revoked machine permit"])} == {403}
