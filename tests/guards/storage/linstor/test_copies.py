"""The rules `last-copy` and `storage-setup` for LINSTOR, and its warnings."""

from dataclasses import replace
from datetime import datetime

import pytest

from guards.storage.copies import copies_of
from tests.support.golden_cases import assert_golden
from tests.support.storage.linstor import ERROR, GIB, Pool, Replica, diskless
from tests.support.storage.linstor_api import KEPT, PROXY, WIPED

pytestmark = pytest.mark.thorough

FAILED_AT = "2026-06-01T00:00:00Z"
ACTION = "linstor.csi.linbit.com/evacuation-action"


@pytest.fixture
def db(linstor):
    return linstor.volumes["db"]


@pytest.fixture
def held(client):
    """Return a function that lists the holds of a rule as `NODE NAME`, apart from those that depend on the Machine."""

    def held(rule: str = "last-copy", entry=WIPED) -> set[str]:
        holds = [hold for hold in copies_of(entry, client).node_holds if hold.rule == rule]
        assert all(hold.remedies for hold in holds)
        holds = [hold for hold in holds if not hold.only_if_node_deleted_early and not hold.exempting_annotation]
        return {f"{hold.node_name} {hold.waiver_name}" for hold in holds}

    return held


def configure(linstor, policy: str, kind: str = "LVM") -> None:
    for node in linstor.nodes.values():
        node.policy, node.pools["data"].kind = policy, kind


@pytest.mark.parametrize("policy", ["Delete", "Evacuate"])
def test_healthy_cluster_holds_nothing(linstor, client, held, policy):
    configure(linstor, policy)
    assert held() == set()
    assert held("storage-setup") == set()
    assert copies_of(WIPED, client).covered_claim_names == {"apps/db"}
    assert copies_of(WIPED, client).replica_shortages == ()


@pytest.mark.parametrize("entry", [WIPED, KEPT])
@pytest.mark.parametrize("phase", ["Bound", "Released"])
def test_only_replica_holds_its_node_but_not_that_of_a_client(linstor, held, entry, phase):
    linstor.volume("single", "c", phase=phase).replicas["d"] = diskless()
    assert held(entry=entry) == {"c apps/single"}


@pytest.mark.parametrize(("wanted", "drbd", "offered"), [(1, True, True), (2, True, False), (1, False, False)])
def test_second_replica_is_offered_only_if_the_count_is_what_prevents_it(linstor, client, wanted, drbd, offered):
    linstor.volume("single", "c", place_count=wanted, drbd=drbd)
    (hold,) = copies_of(WIPED, client).node_holds
    (remedy,) = hold.remedies
    assert ("--place-count 2" in remedy.command) is offered


def test_resource_without_a_claim_is_held_under_its_own_name(linstor, held):
    linstor.volume("single", "c", phase="")
    assert held() == {"c pvc-single"}


@pytest.mark.parametrize("change", [{"states": ["Inconsistent"]}, {"states": [None]}, {"flags": ["EVACUATE"]}])
def test_other_replica_must_be_up_to_date_and_stay(db, held, change):
    vars(db.replicas["b"]).update(change)
    assert held() == {"a apps/db"}


@pytest.mark.parametrize(
    "change", [{"online": False}, {"down_since": FAILED_AT}, {"pools": {"data": Pool(capacity=0)}}]
)
def test_other_replica_must_be_on_a_live_node_with_a_working_pool(linstor, client, held, change):
    vars(linstor.nodes["b"]).update(change)
    assert "a apps/db" in held()
    assert "apps/db has 1 of 2" in copies_of(WIPED, client).replica_shortages[0].text


@pytest.mark.parametrize("state", ["Connecting", None])
def test_replicas_that_are_cut_off_from_each_other_are_both_held(db, held, state):
    db.replicas["a"].connections["b"] = state
    assert held() == {"a apps/db", "b apps/db"}


@pytest.mark.parametrize("states", [["Inconsistent"], ["Inconsistent", "Diskless"]])
def test_replica_without_usable_data_needs_no_connection_to_go(db, held, states):
    db.replicas["a"] = Replica(["UpToDate"] * len(states))
    db.replicas["b"] = Replica(states, connections={"a": "Connecting"})
    assert held() == {"a apps/db"}


@pytest.mark.parametrize("kind", ["LVM", "LVM_THIN"])
def test_dead_machine_may_be_repaired_if_an_older_copy_survives(linstor, held, kind):
    configure(linstor, "Delete", kind)
    linstor.fail("a", FAILED_AT)
    assert held() == {"b apps/db"}


@pytest.mark.parametrize("kind", ["LVM_THIN", "ZFS", "FILE_THIN"])
@pytest.mark.parametrize("created", [1, -60, 3600])
def test_thin_replica_that_may_never_have_met_the_dead_one_is_no_copy(linstor, db, held, kind, created):
    configure(linstor, "Delete", kind)
    linstor.fail("a", FAILED_AT)
    incomplete = created == 1  # LINSTOR's placeholder
    db.replicas["b"].created = 1 if incomplete else int(datetime.fromisoformat(FAILED_AT).timestamp()) + created
    assert "a apps/db" in held()


def test_survivor_that_is_cut_off_from_the_other_live_peers_is_no_copy(linstor, db, held):
    db.replicas["c"] = diskless("TIE_BREAKER")
    db.replicas["b"].connections["c"] = "StandAlone"
    linstor.fail("a")
    assert "a apps/db" in held()


@pytest.mark.parametrize("dead", ["a", "ac"])
def test_survivor_needs_a_connection_only_to_the_peers_that_are_alive(linstor, db, held, dead):
    db.replicas["c"] = diskless("TIE_BREAKER")
    for node in dead:
        linstor.fail(node)
    assert held() == {"b apps/db"}


def test_disks_without_drbd_are_not_copies_of_each_other(linstor, held):
    linstor.volume("cache", "c", "d", drbd=False)
    assert held() == {"c apps/cache", "d apps/cache"}
    linstor.fail("c")
    assert held() == {"c apps/cache", "d apps/cache"}


def test_volume_of_which_linstor_lists_nothing_holds_every_node_with_disks(linstor, api, held):
    linstor.join("control-plane", with_disks=False)
    api.replies["GET", f"{PROXY}/v1/view/resources"] = 200, []
    assert held() == {f"{node} apps/db" for node in "abcd"}


def test_snapshot_holds_its_last_working_node_even_after_its_volume_is_gone(linstor, held):
    linstor.volume("old", phase="", snapshots={"monday": ["c", "d"]})
    assert held() == set()
    linstor.nodes["d"].pools["data"].reports = [ERROR]
    assert held() == {"c pvc-old/monday"}
    linstor.leave("d")
    assert held() == {"c pvc-old/monday"}


@pytest.mark.parametrize(
    ("where", "key"), [("annotations", ACTION), ("props", f"Aux/{ACTION}"), ("group_props", f"Aux/{ACTION}")]
)
def test_volume_that_an_evacuation_deletes_holds_every_node_that_may_attach_it(linstor, db, held, where, key):
    db.replicas["c"] = diskless()
    getattr(db, where)[key] = "Delete"
    assert held() == set()
    configure(linstor, "Evacuate")
    assert held() == {"a apps/db", "b apps/db", "c apps/db"}


@pytest.mark.parametrize("policy", ["Retain", ""])
@pytest.mark.parametrize("kind", ["LVM", "LVM_THIN", "ZFS"])
def test_retain_never_rebuilds_a_wiped_volume_group_or_zpool(linstor, held, policy, kind):
    configure(linstor, policy, kind)
    linstor.join("control-plane", with_disks=False)
    linstor.nodes["control-plane"].policy = policy
    assert held("storage-setup") == {f"{node} linstor/retain" for node in "abcd"}
    assert held("storage-setup", KEPT) == set()


@pytest.mark.parametrize("policy", ["Retain", "Delete", "Evacuate"])
def test_directory_needs_no_devices(linstor, held, policy):
    configure(linstor, policy, "FILE_THIN")
    linstor.nodes["a"].pools["data"].has_devices = False
    assert held("storage-setup") == set()


@pytest.mark.parametrize("policy", ["Delete", "Evacuate"])
@pytest.mark.parametrize("pool", [Pool(has_devices=False), Pool("FILE_THIN", declared=False)])
def test_pool_that_piraeus_would_not_create_holds_its_node(linstor, held, policy, pool):
    configure(linstor, policy)
    linstor.nodes["a"].pools["more"] = pool
    assert held("storage-setup") == {"a linstor/pools"}


def test_kept_volume_group_needs_no_devices(linstor, held):
    configure(linstor, "Evacuate")
    linstor.nodes["a"].pools["data"].has_devices = False
    assert held("storage-setup", KEPT) == set()


@pytest.mark.parametrize("policy", [None, "Archive"])
def test_unknown_policy_holds(linstor, held, policy):
    linstor.nodes["a"].policy = policy
    assert held("storage-setup") == {"a linstor/satellite"}


def test_delete_forgets_kept_disks(held):
    assert held("storage-setup", KEPT) == {f"{node} linstor/delete" for node in "abcd"}


@pytest.mark.parametrize(
    ("controller", "group", "definition", "is_off"),
    [
        ("false", "", "", True),
        ("true", "False", "", True),
        ("", "true", "false", True),
        ("false", "true", "", False),
        ("", "false", "true", False),
    ],
)
def test_delete_needs_balancing_at_the_most_specific_level(linstor, held, controller, group, definition, is_off):
    db = linstor.volumes["db"]
    for props, value in ((linstor.props, controller), (db.group_props, group), (db.props, definition)):
        props |= {"BalanceResourcesEnabled": value} if value else {}
    assert held("storage-setup") == ({"a apps/db", "b apps/db"} if is_off else set())
    configure(linstor, "Evacuate")
    assert held("storage-setup") == set()


def test_delete_would_not_rebuild_replicas_placed_by_hand_beyond_the_count(db, held):
    db.replicas["c"] = Replica()
    assert held("storage-setup") == {"a apps/db", "b apps/db", "c apps/db"}
    db.replicas["c"].flags = ["AUTO_DISKFUL"]
    assert held("storage-setup") == set()


@pytest.mark.parametrize(
    "change",
    [
        {"pools": {}},
        {"pools": {"other": Pool()}},
        {"pools": {"data": Pool(free=GIB - 1)}},
        {"pools": {"data": Pool(reports=[ERROR])}},
        {"props": {"AutoplaceTarget": "false"}},
        {"flags": ["EVACUATE"]},
        {"down_since": FAILED_AT, "policy": "Delete"},
    ],
)
def test_evacuation_needs_a_live_node_with_room_that_lacks_the_volume(linstor, db, held, change):
    configure(linstor, "Evacuate")
    db.replicas["c"], db.replicas["d"], db.place_count = Replica(), diskless(), 3
    assert held("storage-setup") == set()
    vars(linstor.nodes["d"]).update(change)
    assert held("storage-setup") == {"a apps/db", "b apps/db", "c apps/db"}


def test_surplus_replica_needs_no_target(linstor, held):
    configure(linstor, "Evacuate")
    linstor.volume("everywhere", *"abcd", place_count=3)
    assert held("storage-setup") == set()


def test_evacuation_never_ends_with_a_volume_without_drbd_or_an_offline_satellite(linstor, held):
    configure(linstor, "Evacuate")
    linstor.volume("cache", "c", drbd=False)
    linstor.fail("d")
    assert held("storage-setup") == {"c apps/cache", "d linstor/offline-evacuation"}


def test_warnings_follow_the_settings(linstor, db, client):
    def warned() -> set[str]:
        return {name.removeprefix("linstor/") for name, _ in copies_of(WIPED, client).warnings}

    assert warned() == {"deleted-nodes", "balancing-periods"}
    linstor.props = {"BalanceResourcesInterval": "60"}
    assert warned() == {"deleted-nodes", "balancing-periods"}
    linstor.props["BalanceResourcesGracePeriod"] = "120"
    assert warned() == {"deleted-nodes"}
    configure(linstor, "Evacuate", "LVM_THIN")
    assert warned() == {"first-sync"}
    db.group_props["DrbdOptions/ForceInitialSync"] = "true"
    db.snapshots["monday"] = ["a", "b"]
    assert warned() == {"snapshots"}
    configure(linstor, "Retain", "FILE_THIN")
    assert warned() == {"snapshots", "node-names"}


@pytest.mark.parametrize("online", [True, False])
def test_split_brain_holds_a_node_that_is_not_ready(linstor, db, held, online):
    db.replicas["a"].connections["b"] = db.replicas["b"].connections["a"] = "StandAlone"
    linstor.nodes["a"].down_since, linstor.nodes["a"].online = FAILED_AT, online
    assert "a apps/db" in held()


def test_node_that_is_not_ready_may_take_writes_while_its_satellite_is_online(linstor, db, held):
    db.replicas["a"].connections["b"] = db.replicas["b"].connections["a"] = "Connecting"
    linstor.nodes["a"].down_since = FAILED_AT
    assert "a apps/db" in held()


@pytest.mark.parametrize(("registered", "is_held"), [("2026-06-01T00:10:00Z", True), ("2026-05-01T00:00:00Z", False)])
def test_thin_replica_on_a_node_that_is_newer_than_the_failure_may_be_empty(linstor, held, registered, is_held):
    configure(linstor, "Retain", "FILE_THIN")
    linstor.fail("a", FAILED_AT)
    linstor.nodes["b"].registered = registered
    assert ("a apps/db" in held()) is is_held


@pytest.mark.parametrize(("free", "expected"), [(GIB, {"a apps/third", "b apps/third"}), (2 * GIB, set())])
def test_evacuation_needs_room_for_all_replicas_of_the_node_together(linstor, held, free, expected):
    configure(linstor, "Evacuate")
    linstor.volume("second", "a", "b")
    linstor.volume("third", "a", "b")
    linstor.nodes["c"].pools["data"].free = GIB
    linstor.nodes["d"].pools["data"].free = free
    assert held("storage-setup") == expected


@pytest.mark.parametrize(("free", "expected"), [(2 * GIB, {"a apps/third", "b apps/third"}), (3 * GIB, set())])
def test_evacuation_adds_up_the_replicas_that_move_to_the_only_target(linstor, held, free, expected):
    configure(linstor, "Evacuate")
    linstor.volume("second", "a", "b")
    linstor.volume("third", "a", "b")
    linstor.nodes["c"].props["AutoplaceTarget"] = "false"
    linstor.nodes["d"].pools["data"].free = free
    assert held("storage-setup") == expected


@pytest.mark.parametrize("case", ["Delete", "Delete, metrics", "Delete, kept", "Evacuate", "Evacuate, kept", "Retain"])
def test_advice_for_a_node_with_every_kind_of_trouble(linstor, db, client, case):
    configure(linstor, case.partition(",")[0], "LVM_THIN")
    linstor.nodes["a"].pools["more"] = Pool(declared=False)
    if "metrics" in case:
        linstor.require_tls()
    if "kept" not in case and case != "Retain":
        db.group_props["BalanceResourcesEnabled"] = "false"
        db.annotations[ACTION] = "Delete"
        linstor.volume("single", "a", snapshots={"monday": ["a"]})
        linstor.volume("cache", "a", drbd=False)
        linstor.volume("manual", *"abc", place_count=2)
        linstor.volume("everywhere", *"abcd", has_class=False)
        linstor.volume("unclaimed", "a", phase="", has_class=False)
        linstor.volume("nowhere", place_count=2)
    copies = copies_of(KEPT if "kept" in case else WIPED, client)
    assert_golden(
        "linstor", case, replace(copies, node_holds=[hold for hold in copies.node_holds if hold.node_name == "a"])
    )


@pytest.mark.parametrize(("age", "is_held"), [(299, True), (300, False)])
def test_thin_replica_needs_five_minutes_to_have_met_the_dead_one(linstor, db, held, age, is_held):
    configure(linstor, "Delete", "LVM_THIN")
    linstor.fail("a", FAILED_AT)
    db.replicas["b"].created = int(datetime.fromisoformat(FAILED_AT).timestamp()) - age
    assert ("a apps/db" in held()) is is_held


def test_snapshot_on_a_node_that_is_not_ready_is_no_copy(linstor, db, held):
    db.snapshots["monday"] = ["c", "d"]
    linstor.nodes["d"].down_since = FAILED_AT
    assert held() == {"c pvc-db/monday"}


def setup_remedies(client):
    holds = [hold for hold in copies_of(WIPED, client).node_holds if hold.rule == "storage-setup"]
    return next(hold.remedies for hold in holds if hold.waiver_name == "apps/db")


@pytest.mark.parametrize(("count", "offered"), [(1, False), (2, True)])
def test_trimming_is_offered_only_if_it_leaves_two_replicas(db, client, count, offered):
    db.replicas["c"], db.place_count = Replica(), count
    assert any("trimmed" in remedy.text for remedy in setup_remedies(client)) is offered


def test_count_is_not_to_be_raised_while_a_second_replica_synchronises(db, client):
    db.place_count, db.replicas["b"].states = 1, ["Inconsistent"]
    assert "resource list" in copies_of(WIPED, client).node_holds[0].remedies[0].command


def test_neither_a_node_without_pools_nor_a_delay_of_half_an_hour_warns(linstor, client):
    linstor.join("control-plane", with_disks=False)
    linstor.nodes["control-plane"].policy = "Retain"
    linstor.props = {"BalanceResourcesInterval": "900", "BalanceResourcesGracePeriod": "900"}
    assert [name for name, _ in copies_of(WIPED, client).warnings] == ["linstor/deleted-nodes"]


def test_replica_that_is_leaving_is_not_beyond_the_count(db, held):
    db.replicas["c"] = Replica(flags=["EVACUATE"])
    assert held("storage-setup") == set()
