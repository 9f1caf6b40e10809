"""What is recorded before a machine goes, and what is destroyed or awaited afterwards."""

import json
from collections.abc import Callable
from dataclasses import replace
from datetime import timedelta
from uuid import NAMESPACE_OID, uuid5

import pytest

from guards.storage.cloudnativepg import steps
from guards.storage.receipt import VERSION, Receipt, read_receipt, receipt_owner
from guards.storage.steps import MAX_EVIDENCE_AGE_SECONDS, CopiesMissing, Refused, StepContext, StorageRecord
from tests.support.storage.cloudnativepg import CLAIMS, KEPT, VOLUMES, WIPED, World, on, ready

INSTANCE = [f"{CLAIMS}/pg-2", f"{CLAIMS}/pg-2-wal", "pods/pg-2"]
EVERYTHING = [*INSTANCE, f"{VOLUMES}/pv-pg-2", f"{VOLUMES}/pv-pg-2-wal"]


def replaced(world: World | None = None, node: str = "w2") -> tuple[World, StorageRecord]:
    world = world or World().cluster("w1", "w2", "w3")
    record = json.loads(json.dumps(steps.record(world.call(node))))
    world.wipe(node)
    return world, record


def discard(call: StepContext, record: StorageRecord) -> None:
    for _ in range(5):
        if not (actions := steps.discard(call, record)):
            return
        for action in actions:
            action.apply()
    pytest.fail("discard keeps returning actions")


def starting(world: World, seconds: int) -> None:
    """Let the Node's name return, so that the instance manager runs on an empty directory."""
    world.node("w2")
    since = (world.now - timedelta(seconds=seconds)).isoformat()
    world.pod("pg-2", "w2", state={"running": {"startedAt": since}}, started=False)


@pytest.mark.parametrize("namespace", ["", "db"])
def test_a_wiped_instance_leaves_nothing_behind_and_a_repeat_does_no_more(namespace: str) -> None:
    world, record = replaced()
    world.add("jobs", "pg-2-join", "db", world.owned("pg-2"))
    world.add("jobs", "pg-3-join", "db", world.owned("pg-3"))
    for _ in range(2):
        discard(world.call(entry=replace(WIPED, namespace=namespace)), record)
    assert world.deleted == ["jobs/pg-2-join", *EVERYTHING]


def test_a_node_without_instances_has_an_empty_record() -> None:
    assert steps.record(World().cluster("w1", "w3").call("w2")) == {}


def test_one_volume_pinned_by_a_field_takes_all_claims_but_no_volume_from_elsewhere() -> None:
    world = World().cluster("w1", "w2", "w3")
    world.claim("pg-2", {"csi": {}}, world.owned("pg-2"))
    world.claim("pg-2-wal", {"hostPath": {}} | on("w2", "metadata.name", "matchFields"), world.owned("pg-2"))
    discard(world.call(), replaced(world)[1])
    assert world.deleted == [*INSTANCE, f"{VOLUMES}/pv-pg-2-wal"]


def test_the_former_primary_is_destroyed_after_the_switchover_of_the_drain() -> None:
    world, record = replaced(node="w1")
    world.status(currentPrimary="pg-3", targetPrimary="pg-3")
    discard(world.call("w1"), record)
    assert "pods/pg-1" in world.deleted


@pytest.mark.parametrize(
    "returned",
    [lambda w: w.pod("pg-2", "w2", state={"waiting": {"reason": "CrashLoopBackOff"}}), lambda w: starting(w, 120)],
)
def test_an_instance_that_cannot_start_on_a_node_of_the_same_name_is_destroyed(returned: Callable) -> None:
    world, record = replaced()
    returned(world)
    discard(world.call(), record)
    assert world.deleted == EVERYTHING


def test_a_running_sidecar_does_not_keep_a_dead_instance() -> None:
    world, record = replaced()
    world.pod("pg-2", "w2", state={"waiting": {"reason": "CrashLoopBackOff"}})
    world.objects["pods", "pg-2"]["status"]["containerStatuses"].append({"name": "mesh", "state": {"running": {}}})
    discard(world.call(), record)
    assert world.deleted == EVERYTHING


def answering(world: World) -> None:
    starting(world, 600)
    world.status(instancesReportedState={"pg-2": {"timeLineID": 1}})


def lose_the_primary_meanwhile(world: World) -> None:
    world.while_sleeping = lambda: world.pod("pg-1", "w1")


def empty_the_primarys_lease_meanwhile(world: World) -> None:
    world.while_sleeping = world.objects["leases", "w1"]["spec"].clear


DOUBTS: dict[str, tuple[Callable[[World], object], str]] = {
    "PostgreSQL runs": (lambda w: w.pod("pg-2", "w2", state={"running": {}}, started=True), "is running"),
    "a container runs": (lambda w: w.pod("pg-2", "w2", state={"running": {}}), "is running"),
    "it has only just started": (lambda w: starting(w, 119), "is running"),
    "it answers but lags": (answering, "is running"),
    "it is Ready on a Node that is not": (lambda w: w.pod("pg-2", "w2", is_ready=True), "is running"),
    "it is primary": (lambda w: w.status(currentPrimary="pg-2", targetPrimary="pg-2"), "is the primary"),
    "it is still primary": (lambda w: w.status(currentPrimary="pg-2", targetPrimary="pg-3"), "is the primary"),
    "it is to be primary": (lambda w: w.status(targetPrimary="pg-2"), "is the primary"),
    "a failover is pending": (lambda w: w.status(targetPrimary="pending"), "changing its primary"),
    "a switchover is ending": (lambda w: w.status(phase="Switchover in progress"), "changing its primary"),
    "the primary is not Ready": (lambda w: w.pod("pg-1", "w1"), "no Ready primary"),
    "the primary's Node is not Ready": (lambda w: w.objects["nodes", "w1"].update(status=ready(False)), "no Ready"),
    "the primary's claim is going": (lambda w: w.remove(CLAIMS, "pg-1"), "no Ready primary"),
    "the primary's Node is silent": (lambda w: w.silent.add("w1"), "no heartbeat"),
    "the primary's Node has no Lease": (lambda w: w.objects.pop(("leases", "w1")), "no heartbeat"),
    "the primary's Lease is emptied": (empty_the_primarys_lease_meanwhile, "no heartbeat"),
    "the primary fails during the wait": (lose_the_primary_meanwhile, "no Ready primary"),
    "the Cluster is hibernated": (World.hibernate, "no Ready primary"),
    "the Cluster is gone": (lambda w: w.objects.pop(("clusters", "pg")), "no longer exists"),
    "it has a new claim": (lambda w: w.claim("pg-2-tbs-a", {}, w.owned("pg-2")), "was not recorded"),
}


@pytest.mark.parametrize("doubt", DOUBTS)
def test_nothing_is_destroyed_without_evidence(doubt: str) -> None:
    world, record = replaced()
    change, message = DOUBTS[doubt]
    change(world)
    with pytest.raises(Refused, match=f"{message}.*(kubectl|yourself)") as refusal:
        discard(world.call(), record)
    assert world.deleted == []
    assert refusal.value.is_final is False


def test_an_instance_whose_disk_survived_ends_the_step() -> None:
    world = World().cluster("w1", "w2", "w3")
    with pytest.raises(Refused, match="disks: kept") as refusal:
        steps.discard(world.call(), steps.record(world.call()))
    assert refusal.value.is_final


def test_a_primary_on_the_same_disks_is_no_evidence() -> None:
    world = World().cluster("w2", "w2", "w3")
    record = steps.record(world.call())
    world.pod("pg-2")
    with pytest.raises(Refused, match="no Ready primary on another Node"):
        steps.discard(world.call(), record)


def test_a_cluster_in_trouble_does_not_keep_another_from_healing() -> None:
    world, record = replaced(World().cluster("w1", "w2").cluster("w2", name="solo"))
    with pytest.raises(Refused, match="db/solo-1 is the primary"):
        discard(world.call(), record)
    assert world.deleted == EVERYTHING


def test_the_wait_for_a_silent_primary_leaves_time_to_heal_another_cluster() -> None:
    world, record = replaced(World().cluster("w1", "w2").cluster("w3", "w2", name="cut-off"))
    world.silent.add("w3")
    began = world.now
    for action in steps.discard(world.call(), record):
        action.apply()
    assert world.deleted == INSTANCE
    assert (world.now - began).total_seconds() <= MAX_EVIDENCE_AGE_SECONDS - 10


@pytest.mark.parametrize("refused_first", [True, False])
def test_a_cluster_that_lost_its_primary_does_not_keep_another_from_healing(refused_first: bool) -> None:
    if refused_first:
        world = World().cluster("w2", "w3", name="a").cluster("w1", "w2")
    else:
        world = World().cluster("w1", "w2").cluster("w2", "w3", name="z")
    world, record = replaced(world)
    for action in steps.discard(world.call(), record):
        action.apply()
    assert world.deleted == INSTANCE


def test_a_new_instance_that_took_the_name_is_left_alone() -> None:
    world, record = replaced()
    discard(world.call(), record)
    world.instance("pg-2", "w3")
    world.pod("pg-2")
    world.add("jobs", "pg-2-join", "db", world.owned("pg-2"))
    assert steps.discard(world.call(), record) == []


@pytest.mark.parametrize("done", range(1, len(EVERYTHING)))
def test_an_interrupted_step_is_completed_by_the_next(done: int) -> None:
    world, record = replaced()
    while len(world.deleted) < done:
        steps.discard(world.call(), record)[0].apply()
    discard(world.call(), record)
    assert world.deleted == EVERYTHING


def test_an_object_that_changed_after_the_evidence_is_not_deleted() -> None:
    world, record = replaced()
    first, *_ = steps.discard(world.call(), record)
    world.instance("pg-2", "w3")
    with pytest.raises(Refused, match="has changed"):
        first.apply()
    assert world.deleted == []


def kept_by_its_pod(*, is_ready: bool = False) -> tuple[World, StorageRecord]:
    """Delete the claims of pg-2 while its pod is scheduled."""
    world = World().cluster("w1", "w2", "w3")
    record = steps.record(world.call())
    world.pod("pg-2", "w2", is_ready=is_ready)
    for claim in ("pg-2", "pg-2-wal"):
        world.remove(CLAIMS, claim)
    return world, record


@pytest.mark.parametrize("role", ["", "currentPrimary", "targetPrimary"])
def test_a_working_pod_that_alone_keeps_its_deleted_claims_stays(role: str) -> None:
    world, record = kept_by_its_pod(is_ready=not role)
    world.status(**{role: "pg-2"} if role else {})
    with pytest.raises(Refused, match="Back it up"):
        steps.discard(world.call(), record)


@pytest.mark.parametrize("change", [lambda _: None, lambda w: w.objects.pop(("clusters", "pg"))])
def test_a_dead_pod_that_keeps_its_deleted_claims_goes(change: Callable[[World], object]) -> None:
    world, record = kept_by_its_pod()
    change(world)
    discard(world.call(), record)
    assert world.deleted == EVERYTHING[2:]


def test_a_pod_that_is_slow_to_end_holds_the_step_and_is_not_deleted_again() -> None:
    world, record = kept_by_its_pod()
    world.objects["pods", "pg-2"]["metadata"]["deletionTimestamp"] = "2026-06-01T00:00:00Z"
    with pytest.raises(Refused, match="claim db/pg-2 is still being deleted"):
        steps.discard(world.call(), record)


def test_two_instances_on_one_node_go_with_their_tablespaces_even_without_a_pod() -> None:
    world = World().cluster("w1", "w2", "w2")
    world.claim("pg-3-tbs-a", {"local": {}} | on("w2"), world.owned("pg-3"))
    record = replaced(world)[1]
    world.remove("pods", "pg-3")
    discard(world.call(), record)
    assert [name for _, name in world.objects if "pg-" in name] == [
        "pg-1",
        "pv-pg-1",
        "pg-1-wal",
        "pv-pg-1-wal",
        "pg-1",
    ]


def test_claims_that_a_person_has_detached_keep_their_volumes() -> None:
    world, record = replaced()
    world.remove("pods", "pg-2")
    for claim in ("pg-2", "pg-2-wal"):
        del world.objects[CLAIMS, claim]["metadata"]["ownerReferences"]
    with pytest.raises(Refused, match="kubectl -n db describe pvc pg-2"):
        steps.discard(world.call(), record)


@pytest.mark.parametrize(
    ("change", "goes"),
    [
        (lambda volume: volume["spec"].pop("claimRef"), True),
        (lambda volume: volume["spec"]["claimRef"].update(uid="other"), False),
        (lambda volume: volume.update(spec={"claimRef": {"name": "other", "uid": "other"}}, status={}), False),
        (lambda volume: volume["metadata"].update(deletionTimestamp="2026-06-01T00:00:00Z"), False),
    ],
    ids=["made available", "released by another claim", "bound to another claim", "going already"],
)
def test_a_released_volume_goes_unless_another_claim_has_taken_it(change: Callable, goes: bool) -> None:
    world, record = replaced()
    for action in steps.discard(world.call(), record):
        action.apply()
    change(world.objects[VOLUMES, "pv-pg-2"])
    discard(world.call(), record)
    assert world.deleted == (EVERYTHING if goes else [*INSTANCE, f"{VOLUMES}/pv-pg-2-wal"])


@pytest.mark.parametrize("record", [{"claims": ["uid-1"]}, {"instances": [{"instance": "pg-2"}]}])
def test_an_invalid_record_ends_the_step(record: StorageRecord) -> None:
    with pytest.raises(Refused, match="not valid") as refusal:
        steps.discard(World().call(), record)
    assert refusal.value.is_final


def returns(world: World) -> None:
    world.node("w2")
    world.pod("pg-2", "w2", is_ready=True)


def destroyed_by_hand(world: World) -> None:
    for each in INSTANCE:
        world.remove(*each.split("/"))


@pytest.mark.parametrize("way_out", [returns, destroyed_by_hand, World.hibernate])
def test_a_kept_instance_holds_until_it_is_back_and_prints_the_manual_steps(way_out: Callable[[World], None]) -> None:
    world, record = replaced()
    with pytest.raises(Refused, match="kubectl cnpg destroy -n db pg pg-2"):
        steps.await_return(world.call(entry=KEPT), record)
    way_out(world)
    steps.await_return(world.call(entry=KEPT), record)
    assert world.deleted == []


def test_a_kept_instance_without_a_separate_wal_volume_is_awaited() -> None:
    world = World().cluster("w1", "w2", "w3")
    del world.objects[CLAIMS, "pg-2-wal"], world.objects[VOLUMES, "pv-pg-2-wal"]
    with pytest.raises(Refused, match="not Ready again"):
        steps.await_return(world.call(entry=KEPT), replaced(world)[1])


class WithRealUids(World):
    def add(self, plural, name, namespace="", head=None, **rest):
        uid = str(uuid5(NAMESPACE_OID, f"{plural}/{name}"))
        return super().add(plural, name, namespace, {"uid": uid} | (head or {}), **rest)


@pytest.mark.thorough
@pytest.mark.parametrize(("databases", "is_json"), [(10, True), (25, False)])
def test_the_documented_number_of_databases_fits_into_a_stored_record(databases: int, is_json: bool) -> None:
    """An earlier release can read only plain JSON, so a record that fits stays that."""
    world = WithRealUids()
    for number in range(databases):
        world.cluster("w1", "w2", "w3", name=f"app{number}-postgres")
    values = {"namespace": "default", "cluster": "homelab", "machine": "homelab-workers-abcde-fghij", "node": "w2"}
    uid = world.objects["nodes", "w2"]["metadata"]["uid"]
    receipt = Receipt(VERSION, *receipt_owner(WIPED, values), uid, uid[::-1], steps.record(world.call()))
    assert len(receipt.record["instances"]) == databases
    assert receipt.to_json().startswith("{") is is_json
    assert read_receipt(WIPED, values | {"prepared": receipt.to_json()}) == receipt


def test_nothing_is_destroyed_while_a_failover_is_ending() -> None:
    world, record = replaced()
    world.status(phase="Failing over")
    with pytest.raises(Refused, match=r"kubectl -n db describe clusters\.postgresql\.cnpg\.io pg$"):
        steps.discard(world.call(), record)


def test_the_age_of_a_container_is_taken_on_the_clusters_clock() -> None:
    world, record = replaced()
    starting(world, 600)
    call = world.call()
    call.reader.server_ahead = lambda: timedelta(seconds=-590)
    with pytest.raises(Refused, match="is running"):
        steps.discard(call, record)


def test_the_wait_ends_with_the_first_heartbeat_of_the_only_other_node() -> None:
    world, record = replaced(World(["w1", "w2"]).cluster("w1", "w2"))
    began = world.now
    assert steps.discard(world.call(), record)
    assert world.now - began == timedelta(seconds=2)


def test_only_the_kept_instance_that_has_not_returned_is_destroyed() -> None:
    world, record = replaced(World().cluster("w1", "w2", "w3").cluster("w1", "w2", name="other"))
    starting(world, 600)
    world.pod("other-2", "w2", is_ready=True)
    with pytest.raises(CopiesMissing, match="db/pg-2"):
        steps.await_return(world.call(entry=KEPT), record)
    discard(world.call(entry=KEPT), record)
    assert world.deleted == EVERYTHING
    steps.await_return(world.call(entry=KEPT), record)


def test_kept_instance_stays_without_a_primary_elsewhere() -> None:
    world, record = replaced()
    world.silent.add("w1")
    with pytest.raises(Refused, match="sends no heartbeat"):
        discard(world.call(entry=KEPT), record)
    assert world.deleted == []
