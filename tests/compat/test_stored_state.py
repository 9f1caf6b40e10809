"""Tests that this version reads all mid-rollout state that the releases in `stored` wrote.

`states.py` produced the stored files.
"""

import base64
import json
from dataclasses import fields, is_dataclass
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from guards.core.checkpoint import VALUE_FIELDS, values_of
from guards.core.history import Ended
from guards.core.lease_state import LeaseState
from guards.core.rounds import Round
from guards.core.run_state import RunState
from guards.kube.argo.history import read_history
from guards.kube.lease.annotations import parse_lease_state
from guards.kube.lease.holder import HolderIdentity
from guards.kube.permits import matches_stored_status, parse_gate, permit_entry
from guards.shared.canary import canary_settings_for, parse_canary
from guards.shared.check_specs import Check, ObjectCheck, PrometheusCheck, decode_checks
from guards.shared.storage import parse_storage
from guards.shared.stored import stored_key
from guards.storage.receipt import read_receipt
from guards.storage.steps import load_storage_system
from tests.compat.states import storage_calls
from tests.support.status.ended import report
from workflows.site import Site

HERE = Path(__file__).parent
STATES = ("held", "revoked", "suspended")
LATER, WITH_RECORDS = "2a84f003", (*STATES, "permitted", "hook_pending", "hook_failed")
WITH_EXPIRY, WITH_FINDINGS, WITH_RETRIES = "a48d4e8e", "0559dfb7", "ca08c55c"
CLUSTER = "3480c0a8-6748-0185-12ed-41124c530a14"
CP, W = "221ca685-61d4-80b0-9d6b-9f1dafaa31a5", "a24b5351-3d6e-45d0-8aa7-222a388e12c5"
CP_1 = "ddd8ff84-069c-611d-a65c-4abc33daa86a"
PERMIT = "kind name uid generation min_replicas granted_at revoked_at"
DEPARTURE = "machine node addresses version prepared"
WAIT = "rule reason seen until suspends key pool before"


def stored(name: str, release: str = "de0afab") -> Any:
    return json.loads((HERE / f"stored/{release}/{name}.json").read_text())


def ledger(name: str, release: str = "de0afab") -> LeaseState:
    return parse_lease_state(stored(name, release)["Lease"])


def at(time: str, day: int = 5) -> datetime:
    return datetime.fromisoformat(f"2026-01-{day:02}T{time}Z")


def seconds(*values: int) -> tuple[timedelta, ...]:
    return tuple(timedelta(seconds=value) for value in values)


def values(record: object, names: str) -> tuple[Any, ...]:
    """Return the values of these space-separated stored keys or attributes, so that a new field breaks no test."""
    if isinstance(record, RunState):
        name_by_key = {stored_key(field): field.name for field in VALUE_FIELDS}
        return tuple(values_of(record, [name_by_key.get(name, name) for name in names.split()]).values())
    attributes = {stored_key(field): field.name for field in fields(record)} if is_dataclass(record) else {}
    return tuple(getattr(record, attributes.get(name, name)) for name in names.split())


@pytest.mark.parametrize("name", STATES)
def test_no_run_state_field_that_an_earlier_release_stored_has_been_renamed_or_removed(name: str) -> None:
    """Unknown keys are ignored, so a renamed field would silently read as its default."""
    progress = json.loads(stored(name)["Lease"]["metadata"]["annotations"]["capi-rollout/progress"])
    assert progress["memory"].keys() - {stored_key(field) for field in VALUE_FIELDS} == set()


@pytest.mark.parametrize("name", STATES)
def test_permits_stored_by_the_earlier_release_are_written_back_unchanged(name: str) -> None:
    item = stored(name)["RolloutPermit"]
    assert [permit_entry(permit) for permit in parse_gate(item).permits] == item["status"]["permits"]


def test_lease_written_by_an_earlier_release_is_parsed_without_losing_its_holder_or_run_state() -> None:
    held = ledger("held")
    assert HolderIdentity.parse(stored("held")["Lease"]["spec"]["holderIdentity"]) == HolderIdentity(
        "argo", "run-2", "run-2"
    )
    assert values(held, "saved_by_run_uid saved_by_step remediations") == ("run-2", "control-plane", ())
    assert values(held.last_run, "run workflow generations exit at") == (
        ("run-2", "run-2", {CP: 2, W: 3}, None, at("00:35:05"))
    )
    assert values(held.durations_by_pool["MachineDeployment w"], "turn starting machines") == (*seconds(195, 12), 3)
    assert values(held.run_state, "started_at cluster_uid forgetful") == (at("00:11:58"), CLUSTER, False)
    assert held.run_state.pace.replacement_durations == {
        "TalosControlPlane cp": seconds(16),
        "MachineDeployment w": seconds(15, 16, 15),
    }
    assert values(held.run_state, "replaced most_down sizes") == (1, 1, {CP: 3, W: 3})
    told = "a4ac217152abdfb4 0dcd4b97351147b6 151944d0d0c795f6 476fbd1220c47289 768f135a64674023"
    assert held.run_state.notification_delivery == dict.fromkeys(told.split(), True)


def test_lease_written_by_an_earlier_release_is_parsed_with_its_pools_and_their_progress_intact() -> None:
    memory = ledger("held").run_state
    assert {
        uid: values(pin, "kind name scope generation replicas template") for uid, pin in memory.pinned_pools.items()
    } == {
        CP: ("TalosControlPlane", "cp", "control-plane", 2, 3, ""),
        W: ("MachineDeployment", "w", "workers", 3, 3, "94eec1e6011941318d395613ec6a0aa0"),
    }
    assert values(memory.pinned_pools[W].strategy, "type max_surge max_unavailable") == ("RollingUpdate", 0, 1)
    assert {uid: values(each, "revision backlog") for uid, each in memory.progress.attempts_by_pool.items()} == {
        CP: ("2", 4),
        W: ("3/w-f1a5c", 6),
    }
    assert {scope: values(each, "at what") for scope, each in memory.progress.last_progress_by_scope.items()} == {
        "control-plane": (at("00:25:00.338"), "cp-4 Ready"),
        "workers": (at("00:24:44"), "the wait since 00:11:58 UTC ended"),
    }
    assert memory.connectivity.last_reachable_at == at("00:34:35")
    assert memory.handovers.ever_ready_uids == {
        "69b79235-07f7-aa37-3f15-5b34008e77c3",
        "1ff3751c-3c56-4751-0b16-6d8602aa43cc",
        "f0c533fd-92ca-b6e0-1061-3d468a2262bc",
    }


def test_pending_soak_and_failing_check_that_an_earlier_release_stored_in_the_lease_are_restored() -> None:
    memory = ledger("held").run_state
    soak, check = memory.waiting.waits
    assert values(soak, WAIT) == (
        "soak", "TalosControlPlane cp soaks for 15m", "its last replacement became available at 00:25:00 UTC",
        at("00:40:00"), False, "", "TalosControlPlane cp", "cp-2",
    )  # fmt: skip
    assert values(check, WAIT) == (
        "check", "check storage does not pass", "rebuilding",
        None, False, "storage TalosControlPlane cp cp-2", "TalosControlPlane cp", "cp-2",
    )  # fmt: skip
    assert values(memory, "waiting_since waited") == (at("00:25:05"), timedelta(minutes=12, seconds=46))
    assert values(memory, "unconfirmed suspensions suspended_until") == ({CP, W}, 0, None)


def test_rollout_permit_written_by_an_earlier_release_is_parsed_with_its_permit_and_override_intact() -> None:
    gate = parse_gate(stored("held")["RolloutPermit"])
    assert [values(each, PERMIT) for each in gate.permits] == [
        ("Machine", "cp-1", CP_1, None, None, at("00:24:44"), None)
    ]
    assert [
        values(each, "kind name uid generation min_replicas created_by reason created_at") for each in gate.overrides
    ] == [
        ("MachineSet", "w-4efbc", "d98263ed-5dd9-b1a2-4d53-033839454af2", 4, 2, "alice", "failing disk", at("00:34:34"))
    ]
    assert gate.last_writer_workflow == "argo/run-2"
    assert gate.message.endswith("cp-2 is held: check storage does not pass (rebuilding) [check]")


def test_revoked_worker_permit_stored_by_an_earlier_release_is_parsed_with_all_its_fields() -> None:
    gate, memory = parse_gate(stored("revoked")["RolloutPermit"]), ledger("revoked").run_state
    assert [values(each, PERMIT) for each in gate.permits] == [
        ("MachineSet", "w-f3a78", "f548aa2f-77d2-31ed-13a2-70d70b637831", 1, 1, at("00:32:13"), at("00:32:43"))
    ]
    assert {uid: pin.is_idle for uid, pin in memory.pinned_pools.items()} == {CP: True, W: False}
    assert memory.checks.unconfirmed_pool_uids == {W}


def test_lease_written_by_an_earlier_release_still_shows_that_a_suspended_run_awaits_approval() -> None:
    suspended = ledger("suspended")
    memory = suspended.run_state
    assert values(suspended, "saved_by_run_uid saved_by_step") == ("run-1", "control-plane")
    assert values(suspended.last_run, "run generations exit") == ("run-1", {CP: 2, W: 2}, None)
    assert [values(each, WAIT) for each in memory.waiting.waits] == [(
        "approval", "waiting for approval of spec 57af4265fbd2",
        "TalosControlPlane cp: cp-4 has the new spec (v1.35.0)",
        None, True, f"57af4265fbd2:{CP}", "TalosControlPlane cp", "cp-2",
    )]  # fmt: skip
    assert memory.waiting.waits[0].remedies[0].command.endswith("--spec 57af4265fbd2")
    assert values(memory, "suspensions suspended_until") == (1, at("00:17:26", day=19))
    assert values(memory, "started_at waiting_since waited") == (at("00:00:03"), at("00:02:31"), *seconds(125))
    assert values(memory, "cluster_uid unconfirmed replaced most_down sizes") == (CLUSTER, {CP, W}, 1, 1, {CP: 3, W: 2})
    assert memory.pace.replacement_durations == {"TalosControlPlane cp": seconds(15)}
    assert {uid: values(pin, "generation template") for uid, pin in memory.pinned_pools.items()} == {
        CP: (2, ""),
        W: (2, "bb67c0f27fb01f97cca7cb7e4d323867"),
    }
    assert list(memory.notification_delivery) == [
        "2351e6a255fff096",
        "31241366b95ecac8",
        "cb4a0bc857b6995b",
        "6903fadd77255fd4",
    ]


def test_revoked_permit_written_by_an_earlier_release_is_parsed_with_all_its_fields() -> None:
    gate = parse_gate(stored("suspended")["RolloutPermit"])
    assert [values(each, PERMIT) for each in gate.permits] == [
        ("Machine", "cp-1", CP_1, None, None, at("00:02:08"), at("00:17:26"))
    ]
    assert values(gate, "last_writer_workflow overrides") == ("argo/run-1", ())


def test_run_parameters_written_by_an_earlier_release_keep_their_meaning() -> None:
    parameters = stored("parameters")
    ceph = "ceph.rook.io/v1", "CephCluster", "cephclusters", "object.status.ceph.health == 'HEALTH_OK'", "rook-ceph"
    query = 'sum(ceph_pg_clean{pool=~"data$"}) == bool sum(ceph_pg_total{pool=~"data$"})'
    backfill = PrometheusCheck("https://prometheus.example.org", query, "capi-rollout-prometheus")
    assert decode_checks(parameters["checks"]) == (
        Check("ceph", 180, ObjectCheck(*ceph, secret="capi-rollout-kubeconfigs")),
        Check(
            "freeze", 60, ObjectCheck("v1", "ConfigMap", "configmaps", "object.data.frozen == 'false'", name="freeze")
        ),
        Check("backfill", 0, backfill, "workers/homelab-storage"),
    )
    pools = ("control-plane", "cp"), ("workers", "homelab-workers"), ("workers", "homelab-storage")
    assert [
        values(
            canary_settings_for(parse_canary(parameters["canary"]), *pool), "soak after_first_machine before_workers"
        )
        for pool in pools
    ] == [
        (timedelta(minutes=30), True, True),
        (timedelta(minutes=10), False, True),
        (timedelta(minutes=10), True, True),
    ]


def test_health_checks_parameter_is_encoded_exactly_as_in_the_earlier_release(tmp_path: Path) -> None:
    config = tmp_path / "rollout.yaml"
    config.write_text(json.loads((HERE / "configs/de0afab.json").read_text())["enforced"]["config"])
    site = Site.load(config)
    assert site.own_parameters(site.clusters[0])["checks"] == stored("parameters")["checks"]


@pytest.mark.parametrize("name", WITH_RECORDS)
def test_rollout_permit_with_replacement_records_is_written_back_unchanged(name: str) -> None:
    gate = parse_gate(stored(name, LATER)["RolloutPermit"])
    assert matches_stored_status(gate)
    assert {each.expires_at for each in (*gate.permits, *gate.overrides)} | {gate.current_sets_expire_at} == {None}


@pytest.mark.parametrize("release", [LATER, WITH_EXPIRY, WITH_FINDINGS])
@pytest.mark.parametrize("name", WITH_RECORDS)
def test_no_field_of_a_stored_round_has_been_renamed_or_removed(name: str, release: str) -> None:
    progress = json.loads(stored(name, release)["Lease"]["metadata"]["annotations"]["capi-rollout/progress"])
    keys = {key for each in progress["memory"].get("rounds", ()) for key in each}
    assert keys - {stored_key(field) for field in fields(Round)} == set()
    assert progress["memory"].keys() - {stored_key(field) for field in VALUE_FIELDS} == set()


def test_unused_permit_keeps_its_round_its_spec_and_the_result_of_its_hook() -> None:
    gate, memory = parse_gate(stored("permitted", LATER)["RolloutPermit"]), ledger("permitted", LATER).run_state
    assert [values(each, f"{PERMIT} required_ready_replicas") for each in gate.permits] == [
        ("MachineSet", "w-f3a78", "f548aa2f-77d2-31ed-13a2-70d70b637831", 1, 2, at("00:31:02"), None, 3)
    ]
    (record,) = gate.records.replacements
    assert values(record, "name pool cause opened_at departed_at") == (
        "w-1",
        "workers/w",
        "permit",
        at("00:31:02"),
        None,
    )
    assert values(record.permitted_departure, DEPARTURE) == (
        "w-1",
        "w-1",
        "10.90.1.4",
        "v1.35.0",
        {"prepare": "disk of w-1"},
    )
    assert (gate.current_set_names, gate.records.roster_by_pool["workers/w"]) == (
        {"w": "w-4efbc"},
        {"w-1", "w-2", "w-3"},
    )
    assert [values(each, "number machine pool stage since stages") for each in memory.hooks.rounds] == [
        (1, "w-1", "workers/w", "replace", at("00:31:02.950"), ("become-available",))
    ]


def test_running_after_hook_keeps_its_record_and_its_inputs() -> None:
    (record,) = parse_gate(stored("hook_pending", LATER)["RolloutPermit"]).records.replacements
    assert values(record, "departed departed_at gone_at successor was_ready available_at") == (
        ("w-1", at("00:00:56"), at("00:00:59"), "w-4", True, at("00:01:16"))
    )
    assert [values(each, DEPARTURE) for each in record.departures_awaiting_hooks] == [
        ("w-1", "w-1", "10.90.1.4", "v1.35.0", {"prepare": "disk of w-1"})
    ]
    (running,) = ledger("hook_pending", LATER).run_state.hooks.rounds
    assert values(running, "machine stage record is_finished") == ("w-1", "finish", "w-1", False)
    inputs = json.loads(base64.b64decode(running.hook_calls["afterMachine"]))["purge"]
    assert (inputs["successor"], inputs["prepared"]) == ("w-4", "disk of w-1")


def test_failed_after_hook_stays_pending_and_its_run_stays_failed() -> None:
    failed, item = ledger("hook_failed", LATER), stored("hook_failed", LATER)["RolloutPermit"]
    (record,) = parse_gate(item).records.replacements
    assert (record.successor_name, [each.machine_name for each in record.departures_awaiting_hooks]) == ("w-5", ["w-2"])
    assert values(failed.last_run, "run exit at") == ("run-1", 3, at("00:02:08"))
    assert [values(each, "number machine is_finished") for each in failed.run_state.hooks.rounds] == [(2, "w-2", True)]


def test_soaking_replacement_and_unused_override_keep_their_records() -> None:
    gate = parse_gate(stored("held", LATER)["RolloutPermit"])
    assert [values(each, "name cause successor available_at") for each in gate.records.replacements] == [
        ("cp-1", "permit", "cp-4", at("00:14:20")),
        ("w-4", "unpermitted", "", None),
    ]
    assert [values(each, "name generation min_replicas created_by") for each in gate.overrides] == [
        ("w-4efbc", 4, 2, "alice")
    ]


@pytest.mark.thorough
def test_report_reads_a_finished_workflow_with_rounds_and_hooks() -> None:
    workflow = stored("hook_failed", LATER)["Workflow"]
    workflow["metadata"]["creationTimestamp"] = "2026-01-05T00:00:03Z"  # the simulated Argo set none
    found = report(workflow)
    assert [(each.name, each.attempts) for each in found.steps] == [
        ("preflight", 1),
        ("control-plane", 1),
        ("workers", 1),
    ]
    assert found.run.exit == 3
    assert "afterMachine hook purge failed" in found.run.reason


@pytest.mark.parametrize("release", [WITH_EXPIRY, WITH_FINDINGS])
@pytest.mark.parametrize("name", [*WITH_RECORDS, "deadlocked"])
def test_rollout_permit_with_expiry_times_is_written_back_unchanged(name: str, release: str) -> None:
    assert matches_stored_status(parse_gate(stored(name, release)["RolloutPermit"]))


def test_unused_permit_and_its_current_sets_keep_their_expiry() -> None:
    gate = parse_gate(stored("permitted", WITH_EXPIRY)["RolloutPermit"])
    assert [values(each, "name min_replicas expires_at") for each in gate.permits] == [("w-f3a78", 2, at("00:32:27"))]
    assert values(gate, "current_set_names current_sets_expire_at") == ({"w": "w-4efbc"}, at("00:32:27"))


def test_storage_parameter_keeps_its_entries() -> None:
    entries = parse_storage(stored("parameters", WITH_EXPIRY)["storage"])
    assert [values(each, "name disks namespace grace_seconds") for each in entries] == [
        ("storage-rook", "wiped", "rook-ceph", 300),
        ("storage-longhorn", "kept", "longhorn-system", 300),
        ("storage-cloudnativepg-db", "wiped", "db", 120),
    ]


@pytest.mark.parametrize(
    ("kind", "copies"), [("rook", "uuid-0"), ("longhorn", "/var/lib/longhorn/"), ("cloudnativepg", "db/pg-2")]
)
@pytest.mark.parametrize("release", [WITH_EXPIRY, WITH_RETRIES])
def test_storage_receipt_still_identifies_the_copies_on_its_machine(kind: str, copies: str, release: str) -> None:
    call, prepared = storage_calls()[kind], stored("receipts", release)[kind]
    given = {**call.hook_values, "namespace": "default", "cluster": "homelab", "machine": "w-1", "prepared": prepared}
    receipt = read_receipt(call.entry, given)
    assert values(receipt, "node_uid boot_id") == ("uid", "boot")
    assert copies in load_storage_system(call.entry).describe(receipt.record)


BRAKE = tuple(
    f"kubectl -n default annotate {target} cluster.x-k8s.io/paused=true --field-manager=flux-client-side-apply"
    for target in (
        "machinedeployment homelab-workers",
        "machineset -l cluster.x-k8s.io/deployment-name=homelab-workers",
    )
)
FAILURES = pytest.mark.parametrize(
    ("name", "code", "words", "commands"),
    [
        ("over_budget", 3, "2 machines are not Ready (homelab-workers-3, homelab-workers-4)", BRAKE),
        ("deadlocked", 4, "next: repair w-4: kubectl -n default describe machine w-4", ()),
    ],
)
"""Failed runs whose advice is stored as text: the exit code, a part of that text, and the commands that pause."""


@FAILURES
def test_failed_runs_result_in_the_lease_keeps_its_advice(
    name: str, code: int, words: str, commands: tuple[str, ...]
) -> None:
    outcome = ledger(name, WITH_EXPIRY).last_run
    assert values(outcome, "workflow exit commands") == ("capi-homelab-x7k2p", code, commands)
    assert words in outcome.message


@FAILURES
def test_failed_workflow_keeps_its_advice_in_its_events_and_its_report(
    name: str, code: int, words: str, commands: tuple[str, ...]
) -> None:
    workflow = stored(name, WITH_EXPIRY)["Workflow"]
    end = next(each for each in read_history(workflow).events if isinstance(each, Ended) and each.exit)
    run = report(workflow).run
    assert values(end, "exit commands") == values(run, "exit commands") == (code, commands)
    assert words in end.message
    assert words in run.reason


def test_machine_that_may_hold_a_last_copy_stays_recorded_with_its_downtime() -> None:
    state = ledger("last_copy", WITH_FINDINGS)
    assert state.last_copy_names == {"a-2"}
    assert state.run_state.damage.last_copy_names == {"a-2"}
    (downtime,) = state.run_state.failures.downtimes.values()
    assert values(downtime, "since seen") == (at("00:00:03"), timedelta(minutes=5, seconds=21.336))


def test_findings_in_the_lease_keep_their_remedies_and_what_each_can_lose() -> None:
    (cause,) = ledger("last_copy", WITH_FINDINGS).last_run.causes
    assert values(cause, "rule subject") == ("repair", "MachineDeployment a")
    repair = "capi-rollout submit --cluster homelab --cluster-namespace default --replace a-2 --data-exists-elsewhere"
    assert [values(each, "command loss purpose") for each in cause.remedies] == [
        ("kubectl -n default describe machine a-2", "nothing", "inspect"),
        (repair, "data", "run"),
    ]


def test_findings_in_a_finished_workflow_keep_their_rules_and_their_first_steps() -> None:
    workflow = stored("deadlocked", WITH_FINDINGS)["Workflow"]
    end = next(each for each in read_history(workflow).events if isinstance(each, Ended) and each.exit)
    assert [each.rule for each in end.causes] == ["", "budget", "replacement"]
    (first,) = end.causes[0].remedies[1].first
    assert first.text.startswith("if the spec is at fault, revert or correct the last change to MachineDeployment w")
    assert report(workflow).run.exit == 4
