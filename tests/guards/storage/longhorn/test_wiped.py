"""The step after a machine whose Longhorn disks were wiped."""

from collections.abc import Callable

import pytest

from guards.kube.errors import Conflict, Invalid
from guards.kube.ports import Object
from guards.storage import volumes as core
from guards.storage.longhorn import steps
from guards.storage.steps import Refused
from tests.guards.storage.longhorn.world import DEFAULT, EARLIER, FAST, NO_FOLDER, World, disk, ready

NAMES = pytest.mark.parametrize("successor", ["w1", "w9"])
BY_ID = "/dev/disk/by-id/nvme-1"


@pytest.fixture
def world() -> World:
    found = World()
    found.volume("data", "w1", "w2")
    return found


def default_status(world: World, node: str) -> Object:
    status: Object = world.nodes[node]["status"]["diskStatus"]["default"]
    return status


@NAMES
def test_successor_ends_with_the_same_disks_and_tags_and_nothing_stays_behind(world: World, successor: str) -> None:
    world.nodes["w1"]["spec"]["tags"] = ["rack-1"]
    world.nodes["w1"]["spec"]["disks"]["default"] |= {"allowScheduling": False, "tags": ["os"], "storageReserved": 5}
    world.add_disk("w1", FAST, name="a/b~1c", tags=["nvme"], storageReserved=7)
    world.replica("data", "w1", FAST, name="on-fast")
    before = world.disks("w1")
    record = world.replace(successor)

    world.discard(record)

    after = world.disks(successor)
    assert {path: {key: after[path][key] for key in before[path]} for path in after} == before
    assert len(world.nodes[successor]["spec"]["disks"]) == 2
    assert world.nodes[successor]["spec"]["tags"] == ["rack-1"]
    assert set(world.nodes) == {successor, "w2", "w3"}
    assert set(world.replicas) == {"data-w2"}
    assert world.actions(record) == []


def test_disk_of_a_node_that_is_listed_after_a_gone_and_a_healthy_one_is_replaced(world: World) -> None:
    world.replica("data", "w3")
    record = world.replace()
    world.remove("w2")
    world.nodes["w1"] = world.nodes.pop("w1")
    world.discard(record)
    assert set(world.disks("w1")) == {DEFAULT}


def test_new_disk_does_not_inherit_a_request_for_eviction(world: World) -> None:
    world.nodes["w1"]["spec"]["disks"]["default"] |= {"allowScheduling": False, "evictionRequested": True}
    world.discard(world.replace())
    assert world.disks("w1")[DEFAULT]["evictionRequested"] is False


def test_scale_down_removes_the_node_and_its_replicas(world: World) -> None:
    world.discard(world.replace(""))
    assert world.writes == ["delete data-w1", "patch w1", "delete w1"]


@pytest.mark.parametrize("schedulable", [True, False])
def test_compute_only_node_is_removed_when_its_name_does_not_return(schedulable: bool) -> None:
    world = World()
    world.nodes["w1"]["spec"] |= {"disks": {}, "allowScheduling": schedulable}
    world.reconcile()
    world.discard(world.replace("w9", default_disk=False))
    assert set(world.nodes) == {"w2", "w3", "w9"}
    assert world.nodes["w9"]["spec"] == {"disks": {}, "allowScheduling": schedulable, "tags": []}


@NAMES
def test_successor_inherits_although_longhorn_deleted_the_old_node_itself(successor: str) -> None:
    world = World()
    world.add_disk("w1", FAST)
    record = steps.record(world.call())
    world.remove("w1")
    del world.nodes["w1"]
    world.boot(successor)
    world.successor = successor

    world.discard(record)

    assert set(world.disks(successor)) == {DEFAULT, FAST}
    assert world.writes == [f"patch {successor}"]


def test_successor_keeps_its_own_configuration_and_later_changes_by_a_person(world: World) -> None:
    world.nodes["w1"]["spec"]["tags"] = ["old"]
    record = world.replace("w9")
    world.nodes["w9"]["metadata"]["annotations"] = {"note": "mine"}
    world.nodes["w9"]["spec"] |= {"tags": ["new"], "allowScheduling": False}
    world.nodes["w9"]["spec"]["disks"]["default"] |= {"tags": ["ssd"]}
    world.add_disk("w9", FAST)
    world.discard(record)
    node = world.nodes["w9"]
    assert node["spec"]["tags"] == ["new", "old"]
    assert node["spec"]["allowScheduling"] is False
    assert {path: spec["tags"] for path, spec in world.disks("w9").items()} == {DEFAULT: ["ssd"], FAST: []}
    assert node["metadata"]["annotations"]["note"] == "mine"

    del node["spec"]["disks"]["default"]
    world.reconcile()
    assert world.actions(record) == []


def test_old_name_that_returns_on_another_machine_gets_a_new_disk(world: World) -> None:
    record = world.replace("w9")
    world.boot("w1")
    world.discard(record)
    assert set(world.disks("w1")) == set(world.disks("w9")) == {DEFAULT}


def test_machine_without_longhorn_has_an_empty_record() -> None:
    world = World()
    del world.nodes["w1"]
    assert steps.record(world.call()) == {}


def test_disk_without_a_uuid_does_not_match_unscheduled_replicas(world: World) -> None:
    world.nodes["w1"]["spec"]["disks"]["absent"] = disk("/var/mnt/none")
    world.volume("new", "w3")
    world.replicas["new-w3"]["spec"] |= {"diskID": "", "nodeID": "", "healthyAt": ""}
    world.reconcile()
    world.discard(world.replace("w9"))
    assert set(world.replicas) == {"data-w2", "new-w3"}


@pytest.mark.parametrize(
    "damage", [{"uid": ""}, {"disks": None}, {"disks": [{"uuid": "", "schedulable": True, "spec": {"path": "/a"}}]},
               {"disks": [{"uuid": "a", "schedulable": True, "spec": {}}]}]
)  # fmt: skip
def test_invalid_record_refuses_for_good(world: World, damage: Object) -> None:
    with pytest.raises(Refused, match="record of the Longhorn Node is invalid") as refusal:
        world.actions(world.replace() | damage)
    assert refusal.value.is_final


# -- The data exists elsewhere

NOW = "2026-06-01T00:00:00Z"
DOUBTS: dict[str, Callable[[World], object]] = {
    "failed": lambda w: w.replicas["data-w2"]["spec"].update(failedAt=EARLIER),
    "rebuilding": lambda w: w.replicas["data-w2"]["spec"].update(healthyAt=""),
    "inactive": lambda w: w.replicas["data-w2"]["spec"].update(active=False),
    "being deleted": lambda w: w.replicas["data-w2"]["metadata"].update(deletionTimestamp=EARLIER),
    "stopped while attached": lambda w: w.replicas["data-w2"]["status"].update(currentState="error"),
    "listed on another Node": lambda w: w.replicas["data-w2"]["spec"].update(nodeID="w3"),
    "volume faulted": lambda w: w.volumes["data"]["status"].update(robustness="faulted"),
    "volume missing": lambda w: w.volumes.clear(),
    "disk not Ready": lambda w: default_status(w, "w2").update(conditions=ready(*NO_FOLDER)),
    "disk added anew": lambda w: default_status(w, "w2").update(diskUUID="another"),
    "disk removed": lambda w: w.nodes["w2"]["spec"].update(disks={}),
    "Longhorn Node not Ready": lambda w: w.nodes["w2"]["status"].update(conditions=ready("ManagerPodDown")),
    "Node not Ready": lambda w: w.objects[core.NODE]["w2"]["status"].update(conditions=ready("Down")),
    "Node deleted": lambda w: w.objects[core.NODE].pop("w2"),
    "Node new": lambda w: w.objects[core.NODE]["w2"]["metadata"].update(creationTimestamp=NOW),
    "no manager": lambda w: w.objects[core.POD].pop("w2"),
    "manager not Ready": lambda w: w.objects[core.POD]["w2"]["status"]["conditions"][0].update(status="False"),
    "manager new": lambda w: w.objects[core.POD]["w2"]["status"]["conditions"][0].update(lastTransitionTime=NOW),
    "kubelet silent": lambda w: w.silent.add("w2"),
}


@pytest.mark.parametrize("doubt", DOUBTS)
def test_replica_stays_unless_another_is_certain(world: World, doubt: str) -> None:
    record = world.replace()
    DOUBTS[doubt](world)
    assert "No healthy replica on a Ready disk is left of the Longhorn volumes data" in world.refusal(record)
    assert world.writes == []


def test_evidence_is_read_after_the_wait_for_heartbeats(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    record, sleep = world.replace(), world.sleep
    monkeypatch.setattr(world, "sleep", lambda seconds: (sleep(seconds), DOUBTS["failed"](world)))
    assert "No healthy replica" in world.refusal(record)
    assert world.writes == []


@pytest.mark.parametrize("sign", ["healthyAt", "lastHealthyAt", "failedAt"])
def test_one_last_replica_keeps_all_until_its_volume_is_deleted(world: World, sign: str) -> None:
    world.volume("solo", "w1")
    world.replicas["solo-w1"]["spec"] |= {"healthyAt": ""} | {sign: EARLIER}
    record = world.replace()
    assert "volumes solo (claim app/solo); next:" in world.refusal(record)
    assert world.writes == []

    world.volumes["solo"]["metadata"]["deletionTimestamp"] = EARLIER
    world.discard(record)
    assert set(world.replicas) == {"data-w2"}


def test_database_on_single_replicas_gets_its_disk_back_once_its_instance_is_destroyed() -> None:
    world = World()
    for number in "123":
        world.volume(f"pg-{number}", f"w{number}", dataLocality="strict-local")
    record = world.replace()
    world.volumes["pg-1"]["status"] |= {"state": "detached", "robustness": "faulted"}
    message = world.refusal(record)
    assert message.index("kubectl cnpg destroy -n app ") < message.index("restore their backups")
    assert world.writes == []

    del world.volumes["pg-1"], world.replicas["pg-1-w1"]
    world.discard(record)
    assert set(world.disks("w1")) == {DEFAULT}


def test_volume_that_should_have_other_replicas_is_not_taken_for_a_databases(world: World) -> None:
    record = world.replace()
    DOUBTS["failed"](world)
    assert "cnpg" not in world.refusal(record)


def test_detached_and_never_used_volumes_lose_only_their_dead_replicas() -> None:
    world = World()
    world.volume("idle", "w1", "w2", state="detached")
    world.volume("blank", "w1", state="detached")
    world.replicas["blank-w1"]["spec"]["healthyAt"] = ""
    world.discard(world.replace())
    assert set(world.replicas) == {"idle-w2"}


# -- This copy is dead


@NAMES
def test_disk_that_survived_keeps_its_replicas(world: World, successor: str) -> None:
    world.add_disk("w1", FAST)
    world.replica("data", "w1", FAST, name="survivor")
    world.discard(world.replace(successor, keep=[FAST]))
    assert set(world.replicas) == {"data-w2", "survivor"}
    assert set(world.disks(successor)) == {DEFAULT, FAST}
    assert set(world.nodes) == {successor, "w2", "w3"}


def test_nothing_is_deleted_until_the_successor_has_read_each_old_path(world: World) -> None:
    world.add_disk("w1", FAST)
    record = world.replace("w9")
    del world.media["w9"][FAST]
    assert f"Longhorn cannot read disk {FAST} of Node w9" in world.refusal(record)
    assert world.writes == ["patch w9"]


@pytest.mark.parametrize(
    "condition",
    [
        ("DiskFilesystemChanged", "disk has same file system ID 1 as other disks"),
        ("NodeNotReady", "Waiting for disk to be ready"),
        ("NoDiskInfo", "current state: error"),
        ("Other", "diskUUID doesn't match"),
        NO_FOLDER,
    ],
)
def test_unreadable_disk_is_not_taken_for_wiped(world: World, condition: tuple[str, str]) -> None:
    record = world.replace()
    default_status(world, "w1")["conditions"] = ready(*condition)
    assert f"neither back nor reported as wiped: {condition[1]}" in world.refusal(record)
    assert world.writes == []


def test_disk_that_moved_to_the_successor_and_became_unreadable_keeps_its_replicas(world: World) -> None:
    record = world.replace("w9", keep=[DEFAULT])
    del world.media["w9"][DEFAULT]
    world.reconcile()
    assert "neither back nor reported as wiped" in world.refusal(record)
    assert "data-w1" in world.replicas


@NAMES
def test_successor_without_a_manager_refuses(world: World, successor: str) -> None:
    record = world.replace(successor)
    del world.objects[core.POD][successor]
    assert f"no current status of Node {successor}" in world.refusal(record)
    assert world.writes == []


@pytest.mark.parametrize("status", [ready(), ready("KubernetesNodeGone")])
def test_old_node_is_gone_only_if_longhorn_and_kubernetes_agree(world: World, status: list[Object]) -> None:
    record = world.replace("")
    world.nodes["w1"]["status"]["conditions"] = status
    if status != ready():
        world.add(core.NODE, "w1")
    assert "no current status of Node w1" in world.refusal(record)
    assert world.writes == []


def test_compute_only_node_stays_until_longhorn_reports_it_gone() -> None:
    world = World()
    world.nodes["w1"]["spec"]["disks"] = {}
    record = world.replace("")
    world.nodes["w1"]["status"]["conditions"] = ready()
    assert "has not noticed that Node w1 is gone" in world.refusal(record)


def test_running_replica_is_not_deleted(world: World) -> None:
    record = world.replace()
    world.replicas["data-w1"]["status"]["currentState"] = "running"
    assert "data-w1 as running" in world.refusal(record)
    assert world.writes == []


def test_disk_stays_until_its_replicas_are_gone(world: World) -> None:
    record = world.replace()
    world.replicas["data-w1"]["metadata"]["deletionTimestamp"] = EARLIER
    assert "still deleting the replicas data-w1" in world.refusal(record)
    assert world.writes == []


def test_waits_instead_of_provoking_the_webhooks_403(world: World) -> None:
    record = world.replace("w9")
    world.nodes["w9"]["status"]["diskStatus"] = {}
    assert "has not read the changed disks of Node w9" in world.refusal(record)


def test_gone_node_whose_status_can_never_catch_up_has_a_way_out(world: World) -> None:
    world.add_disk("w1", FAST)
    record = world.replace("")
    disks = world.nodes["w1"]["spec"]["disks"]
    disks["late"] = disks.pop("fast")
    assert world.refusal(record).endswith("""{"diskStatus":{"fast":null,"late":{}}}}' --subresource=status""")


# -- Only recorded identities


def test_node_with_an_unrecorded_disk_is_left_to_a_person(world: World) -> None:
    record = steps.record(world.call())
    world.add_disk("w1", FAST)
    world.replace("")
    message = world.refusal(record)
    assert f"still has {FAST}" in message
    assert world.writes == ["delete data-w1"]
    world.type(message)
    assert world.actions(record) == []


def test_unrecorded_replica_keeps_its_node(world: World) -> None:
    world.replicas["data-w1"]["spec"]["diskID"] = "earlier"
    assert "still has data-w1" in world.refusal(world.replace(""))
    assert world.writes == []


def test_another_longhorn_node_with_the_old_name_is_left_alone() -> None:
    world = World()
    world.nodes["w1"]["spec"]["disks"] = {}
    record = world.replace("")
    world.nodes["w1"]["metadata"]["uid"] = "another"
    assert world.actions(record) == []


@pytest.mark.parametrize("field", ["uid", "resourceVersion"])
def test_actions_fail_on_an_object_that_changed(world: World, field: str) -> None:
    record = world.replace()
    (delete,) = world.actions(record)
    world.replicas["data-w1"]["metadata"][field] = "999"
    with pytest.raises(Conflict):
        delete.apply()
    del world.replicas["data-w1"]
    (patch,) = world.actions(record)
    world.nodes["w1"]["metadata"][field] = "999"
    with pytest.raises(Invalid):
        patch.apply()
    assert world.writes == []


# -- Block disks of the v2 engine


@NAMES
def test_wiped_block_disk_with_a_stable_path_is_replaced(world: World, successor: str) -> None:
    world.add_disk("w1", BY_ID)
    world.replica("data", "w1", BY_ID, name="v2")
    world.discard(world.replace(successor))
    assert set(world.disks(successor)) == {DEFAULT, BY_ID}
    assert set(world.replicas) == {"data-w2"}


@NAMES
def test_block_device_whose_name_can_change_is_formatted_only_by_a_person(world: World, successor: str) -> None:
    world.add_disk("w1", "/dev/sdb")
    record = world.replace(successor)
    message = world.refusal(record)
    assert f"would format /dev/sdb on Node {successor}" in message
    assert "/dev/sdb" not in world.disks(successor)
    world.type(message)
    world.discard(record)
    assert set(world.disks(successor)) == {DEFAULT, "/dev/sdb"}


def test_block_disk_behind_an_unreachable_service_is_not_wiped(world: World) -> None:
    world.add_disk("w1", BY_ID)
    record = world.replace()
    world.nodes["w1"]["status"]["diskStatus"]["fast"]["conditions"] = ready("NoDiskInfo", "disk service client is nil")
    assert "neither back nor reported as wiped" in world.refusal(record)
    assert world.writes == []


def test_instance_whose_data_survives_is_not_offered_for_destruction():
    world = World()
    world.volume("pg-1", "w1", "w2", numberOfReplicas=1)  # as while its replica moves to another Node
    world.volume("pg-2", "w1")
    message = world.refusal(world.replace())
    assert "app/pg-1" not in message
    assert "if app/pg-2 is of a database" in message


@pytest.mark.parametrize(
    "condition", [("DiskFilesystemChanged", "cannot find disk config file"), ("NoDiskInfo", "cannot find lvstore")]
)
def test_disk_without_its_metadata_is_wiped(world: World, condition: tuple[str, str]) -> None:
    world.add_disk("w1", BY_ID)
    record = world.replace()
    world.nodes["w1"]["status"]["diskStatus"]["fast"]["conditions"] = ready(*condition)
    assert world.actions(record)
