"""What LINSTOR proves about the volume `db` on the dead Node `a`. Its other replica is on `b`."""

import pytest

from guards.storage.copies import copies_of
from tests.support.storage.linstor import Replica
from tests.support.storage.linstor_api import KEPT, WIPED
from tests.support.storage.wipes import unproven

pytestmark = pytest.mark.thorough


@pytest.mark.parametrize("entry", [WIPED, KEPT])
def test_copy_elsewhere_counts_once_linstor_has_noticed_the_failure(linstor, client, entry):
    linstor.volume("elsewhere", "b", "c")
    linstor.nodes["a"].down_since = "2026-06-01T00:00:00Z"
    linstor.volumes["db"].replicas["a"].flags = ["INACTIVE"]
    linstor.volumes["db"].replicas["b"].connections = {"a": "Connecting"}
    assert unproven(entry, client, "a") == ["apps/db"]
    linstor.fail("a")
    assert unproven(entry, client, "a") == []


@pytest.mark.parametrize(
    "other",
    [Replica(connections={"a": "Connected"}), Replica(connections={"a": "StandAlone"}), Replica(["Inconsistent"])],
    ids=["stale", "split brain", "incomplete"],
)
def test_doubtful_copy_is_no_proof(linstor, client, other):
    linstor.fail("a")
    linstor.volumes["db"].replicas["b"] = other
    assert unproven(WIPED, client, "a") == ["apps/db"]


def test_last_snapshot_is_unproven(linstor, client):
    linstor.fail("a")
    linstor.volumes["db"].snapshots = {"only": ["a"], "both": ["a", "b"]}
    assert unproven(WIPED, client, "a") == ["pvc-db/only"]


def test_metrics_prove_nothing(linstor, client):
    linstor.require_tls()
    linstor.fail("a")
    assert unproven(WIPED, client, "a") == ["apps/db"]


def test_forgotten_node_may_have_whatever_lacks_a_copy(linstor, client):
    linstor.lose("a")
    assert unproven(WIPED, client, "a") == []
    linstor.volumes["db"].replicas["b"].states = ["Diskless"]
    assert unproven(WIPED, client, "a") == ["apps/db"]


@pytest.mark.parametrize("entry", [WIPED, KEPT])
@pytest.mark.parametrize(
    ("states", "expected"),
    [
        pytest.param({}, [], id="no disk"),
        pytest.param({"a": "Diskless"}, [], id="its disk"),
        pytest.param({"b": "Diskless"}, ["apps/three"], id="a disk elsewhere"),
        pytest.param({"a": "Diskless", "b": "Diskless", "c": "Inconsistent"}, ["apps/three"], id="every disk"),
    ],
)
def test_ready_node_is_proven_only_by_good_copies_on_the_others(linstor, client, entry, states, expected):
    linstor.volume("three", "a", "b", "c")
    for node, state in states.items():
        linstor.volumes["three"].replicas[node].states = [state]
    assert unproven(entry, client, "a", is_up=True) == expected
    assert copies_of(entry, client).failed_node_names == {node for node in states if states[node] == "Diskless"}
