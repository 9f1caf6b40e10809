"""Which Longhorn volumes hold which machine, and that the printed commands end the hold."""

import pytest

from guards.kube.errors import Forbidden
from guards.shared.messages.remedies import Risk
from guards.shared.messages.sentences import format_with_remedies
from guards.shared.storage import Disks
from guards.storage.copies import copies_of
from guards.storage.longhorn.reading import SETTING
from guards.storage.profile import load_storage_profile
from guards.storage.volumes import NODE
from tests.guards.storage.longhorn.world import EARLIER, FAST, Account, World

SELECTORS = ("nodeSelector", "diskSelector")


def held(world: World, rule: str = "last-copy") -> list[str]:
    return [f"{each.node_name} {each.waiver_name}" for each in world.copies().node_holds if each.rule == rule]


def text(world: World) -> str:
    last = world.copies().node_holds[0]
    return format_with_remedies(last.text, [each for each in last.remedies if each.command])


def test_covers_the_claims_that_exist() -> None:
    world = World()
    world.volume("data", "w1", "w2")
    world.volume("released", "w1")
    world.volumes["released"]["status"]["kubernetesStatus"]["lastPVCRefAt"] = EARLIER
    assert world.copies().covered_claim_names == {"app/data"}
    assert held(world) == ["w1 released"]


@pytest.mark.parametrize("state", ["attached", "detached"])
@pytest.mark.parametrize("locality", ["disabled", "strict-local"])
def test_single_replica_holds_only_its_machine_until_there_is_a_second(state: str, locality: str) -> None:
    world = World()
    world.volume("data", "w1", state=state, dataLocality=locality)
    assert held(world) == ["w1 app/data"]
    assert ("stop the workload" in text(world)) == ((state, locality) == ("attached", "strict-local"))

    world.type(text(world))

    spec = world.volumes["data"]["spec"]
    assert spec["numberOfReplicas"] == 2
    assert spec["dataLocality"] in ("disabled", "best-effort")
    assert held(world) == ["w1 app/data"]
    world.replica("data", "w2")
    assert held(world) == []


def test_replicas_on_one_node_are_one_copy() -> None:
    world = World()
    world.add_disk("w1", FAST)
    world.volume("data", "w1", numberOfReplicas=2, replicaSoftAntiAffinity="enabled")
    world.replica("data", "w1", FAST, name="second")
    assert held(world) == ["w1 app/data"]
    world.type(text(world))
    assert world.volumes["data"]["spec"] == {"numberOfReplicas": 3, "replicaSoftAntiAffinity": "disabled"}


def test_replica_on_a_wiped_disk_is_no_copy_and_does_not_hold_its_own_machine() -> None:
    world = World()
    world.volume("data", "w1", "w2")
    world.replace()
    assert held(world) == ["w2 app/data"]
    assert "wait for the rebuild" in text(world)


def test_node_that_is_down_is_held_for_its_last_replica() -> None:
    world = World()
    world.volume("data", "w1")
    world.replicas["data-w1"]["spec"] |= {"healthyAt": "", "failedAt": EARLIER}
    world.volumes["data"]["status"] |= {"state": "detached", "robustness": "faulted"}
    world.remove("w1")
    assert held(world) == ["w1 app/data"]
    assert "salvage" in text(world)


@pytest.mark.parametrize(
    ("setting", "own", "holds"),
    [
        (None, "", True),
        ("false", "ignored", True),
        ("true", "disabled", True),
        ("true", "ignored", False),
        ('{"v1":"true","v2":"false"}', "ignored", False),
        ('{"v1":"false","v2":"true"}', "ignored", True),
        ('{"v1":', "ignored", True),
    ],
)
def test_detached_volume_holds_its_machines_unless_it_is_rebuilt(setting: str | None, own: str, holds: bool) -> None:
    world = World()
    world.volume("idle", "w1", "w2", state="detached", offlineRebuilding=own)
    if setting:
        world.add(SETTING, "offline-replica-rebuilding", value=setting)
    assert held(world) == (["w1 app/idle", "w2 app/idle"] if holds else [])
    if holds:
        world.type(text(world))
        assert held(world) == []


def test_detached_volume_holds_its_other_machines_until_the_rebuild_is_done() -> None:
    world = World()
    world.volume("idle", "w1", "w2", "w3", state="detached", offlineRebuilding="enabled")
    record = world.replace()
    assert held(world) == ["w2 app/idle", "w3 app/idle"]
    world.discard(record)
    assert "lacks a replica" in text(world)
    world.replica("idle", "w1")
    assert held(world) == []


def test_printed_command_lets_longhorn_rebuild_a_detached_volume_that_has_one_replica_left() -> None:
    world = World()
    world.volume("idle", "w1", state="detached", numberOfReplicas=2)
    world.type(text(world))
    assert world.volumes["idle"]["spec"]["offlineRebuilding"] == "enabled"


@pytest.mark.parametrize(("wanted", "offered"), [(1, True), (2, False)])
def test_loss_of_a_last_replica_is_offered_only_for_a_volume_that_is_meant_to_have_one(wanted, offered) -> None:
    world = World()
    world.volume("data", "w1", numberOfReplicas=wanted)
    assert any(remedy.loss is Risk.DATA for remedy in world.copies().node_holds[0].remedies) is offered


def test_volumes_without_data_hold_nothing() -> None:
    world = World()
    world.volume("blank", "w1", state="detached")
    world.replicas["blank-w1"]["spec"]["healthyAt"] = ""
    world.volume("leaving", "w1")
    world.volumes["leaving"]["metadata"]["deletionTimestamp"] = EARLIER
    assert held(world) == []


def test_erasure_coded_volume_holds_every_machine_with_a_disk() -> None:
    world = World()
    world.nodes["w3"]["spec"]["disks"] = {}
    world.volume("shards", dataLayout={"type": "sharded"})
    assert held(world) == ["w1 app/shards", "w2 app/shards"]


def test_kept_disks_hold_only_a_drain_that_longhorn_would_block() -> None:
    world = World(Disks.KEPT)
    world.add(SETTING, "node-drain-policy", value="block-if-contains-last-replica")
    world.volume("idle", "w1", "w2", state="detached")
    world.volume("solo", "w1")
    assert held(world) == ["w1 app/solo"]
    world.type(text(world).rpartition("; or ")[2])
    assert held(world) == []


def test_setting_with_a_value_for_each_engine_is_read_for_the_volumes_own() -> None:
    world = World()
    world.volume("idle", "w1", "w2", state="detached", dataEngine="v2")
    world.add(SETTING, "offline-replica-rebuilding", value='{"v1":"false","v2":"true"}')
    assert held(world) == []


@pytest.mark.parametrize("disks", Disks)
@pytest.mark.parametrize(
    ("nodes", "spec", "blocked"),
    [("w1 w2 w3", {}, True), ("w1 w2", {}, False), *(("w1 w2", {key: ["ssd"]}, True) for key in SELECTORS)],
)
def test_eviction_holds_the_machines_of_a_volume_that_has_nowhere_to_go(disks, nodes, spec, blocked) -> None:
    world = World(disks)
    world.add(SETTING, "node-drain-policy", value="block-for-eviction")
    world.volume("data", *nodes.split(), **spec)
    assert held(world, "storage-setup") == [f"{node} app/data" for node in nodes.split()] * blocked
    if blocked:
        world.type(text(world))
    assert world.copies().node_holds == ()


@pytest.mark.parametrize(
    ("policy", "locality", "blocked"),
    [
        ("block-if-contains-last-replica", "disabled", True),
        ("block-for-eviction-if-contains-last-replica", "disabled", False),
        ("block-for-eviction-if-contains-last-replica", "strict-local", True),
        ("block-for-eviction", "strict-local", True),
        ("allow-if-replica-is-stopped", "strict-local", False),
        ("allow-if-replica-is-stopped", "disabled", True),
        ("allow-if-replica-is-stopped", "best-effort", True),
        ("always-allow", "disabled", False),
    ],
)
def test_last_replica_that_blocks_the_drain_is_reported_apart_from_its_loss(policy, locality, blocked) -> None:
    world = World()
    world.add(SETTING, "node-drain-policy", value=policy)
    world.volume("solo", "w1", dataLocality=locality)
    assert (held(world), held(world, "storage-setup")) == (["w1 app/solo"], ["w1 app/solo"] * blocked)


@pytest.mark.parametrize("disks", Disks)
@pytest.mark.parametrize(
    ("nodes", "state", "blocked"), [("w1", "attached", True), ("w1", "detached", False), ("w1 w2", "attached", False)]
)
def test_policy_that_allows_a_stopped_replica_still_blocks_for_a_last_one_in_use(disks, nodes, state, blocked) -> None:
    world = World(disks)
    world.add(SETTING, "node-drain-policy", value="allow-if-replica-is-stopped")
    world.volume("data", *nodes.split(), state=state)
    assert held(world, "storage-setup") == ["w1 app/data"] * blocked


def test_volume_that_can_be_evicted_does_not_hide_one_that_cannot() -> None:
    world = World(Disks.KEPT)
    world.add(SETTING, "node-drain-policy", value="block-for-eviction")
    world.volume("movable", "w1", "w2")
    world.volume("pinned", "w1", dataLocality="strict-local")
    assert held(world, "storage-setup") == ["w1 app/pinned"]


def test_copies_are_missing_from_the_wipe_until_the_rebuild_but_never_of_a_blank_volume() -> None:
    world = World()
    world.volume("data", "w1", "w2")
    world.volume("blank", "w3", state="detached")
    world.replicas["blank-w3"]["spec"]["healthyAt"] = ""
    world.discard(world.replace())
    assert [each.text for each in world.copies().replica_shortages] == [
        "Longhorn volume app/data has 1 of 2 healthy replicas"
    ]
    world.replica("data", "w1")
    assert world.copies().replica_shortages == ()


def without_the_drain_policy(world: World) -> Account:
    return Account(
        world,
        tuple(
            each for each in load_storage_profile(world.entry).read_access_rules if each.names != ("node-drain-policy",)
        ),
    )


@pytest.mark.parametrize("disks", Disks)
def test_missing_right_to_read_the_drain_policy_fails_the_check(disks: Disks) -> None:
    world = World(disks)
    with pytest.raises(Forbidden):
        copies_of(world.entry, without_the_drain_policy(world))


@pytest.mark.parametrize("disks", Disks)
@pytest.mark.parametrize("nodes", ["w1", "w1 w2 w3"])
def test_eviction_that_cannot_end_matters_only_to_a_drain_without_a_timeout(disks: Disks, nodes: str) -> None:
    world = World(disks)
    world.add(SETTING, "node-drain-policy", value="block-for-eviction")
    world.volume("data", *nodes.split(), dataLocality="strict-local")
    last = world.copies().node_holds
    assert [each.node_name for each in last if each.only_blocks_drain] == nodes.split()
    assert held(world) == ["w1 app/data"] * (disks is Disks.WIPED and nodes == "w1")
    assert all(each.only_blocks_drain == (each.rule == "storage-setup") for each in last)


def test_only_a_node_with_disks_has_data() -> None:
    world = World(Disks.KEPT)
    world.nodes["w1"]["spec"]["disks"] = {}
    world.nodes["w1"]["status"]["diskStatus"] = {}
    assert world.copies().data_node_names == {"w2", "w3"}


@pytest.mark.parametrize(("seconds", "expected"), [(89, ["w1 app/data"]), (90, [])])
def test_copy_on_a_new_node_counts_after_ninety_seconds(seconds: int, expected: list[str]) -> None:
    world = World()
    world.volume("data", "w1", "w2")
    world.objects[NODE]["w2"]["metadata"]["creationTimestamp"] = world.time.isoformat()
    world.sleep(seconds)
    assert held(world) == expected
