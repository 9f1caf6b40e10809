"""The check: every volume has its wanted copies on live nodes, all peers are connected, and unknown is not healthy."""

import pytest

from guards.checks.linstor.health import evaluate
from guards.checks.linstor.reading import read_state
from guards.checks.outcome import CheckState
from tests.support.storage.linstor import ERROR, NAMESPACE, WARNING, Replica, diskless

pytestmark = pytest.mark.thorough


@pytest.fixture
def passes(client):
    return lambda: evaluate(read_state(client, NAMESPACE)).state is CheckState.PASSING


@pytest.fixture
def db(linstor):
    return linstor.volumes["db"]


def test_volume_with_its_copies_passes(passes):
    assert passes()


def test_lost_node_fails_until_its_replica_is_rebuilt_although_no_replica_is_faulty(linstor, client, passes):
    linstor.leave("a")
    assert "apps/db has 1 of 2" in evaluate(read_state(client, NAMESPACE)).message
    assert not passes()
    linstor.balance()
    assert not passes()
    linstor.sync()
    assert passes()


@pytest.mark.parametrize("state", ["Inconsistent", "Outdated", "Consistent", "Diskless", "DUnknown", None])
def test_only_an_up_to_date_disk_is_a_copy(db, passes, state):
    db.replicas["a"].states = [state]
    assert not passes()


@pytest.mark.parametrize("states", [["UpToDate", "Inconsistent"], ["UpToDate"], []])
def test_every_volume_of_a_resource_must_be_up_to_date(db, passes, states):
    db.replicas["b"].states = ["UpToDate", "UpToDate"]
    db.replicas["a"].states = states
    assert not passes()


@pytest.mark.parametrize(
    "flag", ["DELETE", "DRBD_DELETE", "EVACUATE", "INACTIVE", "DISK_REMOVE_REQUESTED", "DISK_REMOVING", "DISKLESS"]
)
def test_replica_that_has_or_keeps_no_disk_is_no_copy_whatever_its_state(db, passes, flag):
    db.replicas["a"].flags = [flag]
    assert not passes()


def test_surplus_replica_that_still_syncs_fails(db, passes):
    db.replicas["c"] = Replica(["Inconsistent"])
    assert not passes()


@pytest.mark.parametrize(
    "change",
    [{"online": False}, {"down_since": "2026-06-01T00:00:00Z"}, {"in_kubernetes": False}, {"flags": ["EVICTED"]}],
)
@pytest.mark.parametrize("node", ["a", "witness"])
def test_replica_or_tie_breaker_on_a_node_that_is_not_live_fails(linstor, db, passes, change, node):
    linstor.join("witness", with_disks=False)
    db.replicas["witness"] = diskless("TIE_BREAKER")
    vars(linstor.nodes[node]).update(change)
    assert not passes()


@pytest.mark.parametrize("state", ["Connecting", "StandAlone", None])
@pytest.mark.parametrize(("node", "peer"), [("a", "b"), ("b", "a"), ("a", "c"), ("c", "b")])
def test_each_end_of_each_connection_must_report_it(db, passes, node, peer, state):
    db.replicas["c"] = diskless("TIE_BREAKER")
    db.replicas[node].connections[peer] = state
    assert not passes()


def test_two_diskless_peers_need_no_connection(db, passes):
    db.replicas |= {"c": diskless(), "d": diskless()}
    assert passes()


def test_peers_are_known_by_their_host_names(linstor, passes):
    linstor.nodes["a"].props["NodeUname"] = "Host-A.example"
    assert passes()


@pytest.mark.parametrize("node", ["a", "d"])
@pytest.mark.parametrize("change", [{"reports": [ERROR]}, {"capacity": 0}])
def test_pool_with_an_error_or_without_capacity_fails_even_if_it_is_empty(linstor, passes, node, change):
    vars(linstor.nodes[node].pools["data"]).update(change)
    assert not passes()


def test_warning_of_a_pool_is_no_error(linstor, passes):
    linstor.nodes["a"].pools["data"].reports = [WARNING]
    assert passes()


def test_offline_node_with_a_pool_fails_unless_it_is_an_empty_leftover(linstor, passes):
    linstor.fail("d")
    assert not passes()
    linstor.nodes["d"].in_kubernetes = False
    assert passes()


@pytest.mark.parametrize("phase", ["Bound", "Released"])
@pytest.mark.parametrize("defined", [True, False])
def test_persistent_volume_without_replicas_fails(linstor, passes, phase, defined):
    linstor.volume("lost", phase=phase, defined=defined)
    assert not passes()


def test_definition_that_only_keeps_snapshots_or_is_being_deleted_needs_no_copies(linstor, passes):
    linstor.volume("old", phase="", place_count=2, snapshots={"last": ["a", "b"]})
    linstor.volume("going", "a", phase="Released", place_count=2, flags=["DELETE"])
    assert passes()


def test_resource_without_a_persistent_volume_needs_its_copies_too(linstor, passes):
    linstor.volume("by-hand", "a", phase="", place_count=2)
    assert not passes()


def test_handle_may_name_a_volume_of_its_resource(db, passes):
    db.handle_suffix = "/1"
    assert passes()


def test_group_without_a_count_wants_one_copy(db, passes):
    db.place_count, db.replicas = None, {"a": diskless()}
    assert not passes()
    db.replicas = {"a": Replica()}
    assert passes()


def test_volume_without_drbd_has_no_disk_state_and_one_copy(linstor, passes):
    linstor.volume("cache", "c", drbd=False, place_count=2)
    assert passes()
