"""Which volumes and snapshots need the disks of the freed host `a`."""

import pytest

from guards.storage.copies import HostWipe, find_wipe_losses
from tests.support.storage.linstor import ERROR, Replica, diskless
from tests.support.storage.linstor_api import WIPED
from tests.support.storage.wipes import DEPARTED_AT
from tests.support.storage.wipes import lost as all_losses

LATER = int(DEPARTED_AT.timestamp()) + 60


def lost(*arguments) -> list[str]:
    """Leave out the loss that `apiTLS` always reports, which `test_snapshots` covers."""
    return [name for name in all_losses(*arguments) if name != "snapshot/linstor"]


@pytest.mark.parametrize("tls", [{}, {"clientSecretName": "tls"}], ids=["API", "metrics"])
@pytest.mark.parametrize("kind", ["LVM", "LVM_THIN"])
@pytest.mark.parametrize("policy", ["Delete", "Retain"])
@pytest.mark.thorough
def test_one_good_copy_elsewhere_is_needed_and_enough(linstor, client, policy, kind, tls):
    linstor.cluster_ref |= tls
    linstor.nodes["a"].policy, linstor.nodes["b"].pools["data"].kind = policy, kind
    linstor.leave("a")
    assert lost(WIPED, client, "a") == []
    linstor.volumes["db"].replicas["b"].states = ["Diskless"]
    assert lost(WIPED, client, "a") == ["apps/db"]
    linstor.leave("b")
    assert lost(WIPED, client, "a") == ["apps/db"]


def test_copy_on_another_freed_host_does_not_count(client):
    assert lost(WIPED, client, "a", "b") == ["apps/db"]


@pytest.mark.parametrize("connection", [{"c": "Connecting"}, {"a": "StandAlone"}])
def test_copy_that_is_cut_off_does_not_count(linstor, client, connection):
    linstor.fail("a")
    linstor.volumes["db"].replicas |= {"b": Replica(connections=connection), "c": diskless("TIE_BREAKER")}
    assert lost(WIPED, client, "a") == ["apps/db"]


@pytest.mark.parametrize(("kind", "expected"), [("LVM", []), ("LVM_THIN", ["apps/db"])])
def test_new_thin_replica_counts_only_for_a_new_volume(linstor, client, kind, expected):
    linstor.leave("a")
    linstor.fail("b")
    linstor.nodes["c"].pools["data"].kind = kind
    linstor.volumes["db"].replicas["c"] = Replica(created=LATER)
    linstor.volume("new").replicas["c"] = Replica(created=LATER)
    assert lost(WIPED, client, "a") == expected


@pytest.mark.thorough
def test_thin_replica_of_unknown_age_does_not_count_beside_a_failed_one(linstor, client):
    linstor.require_tls()
    linstor.leave("a")
    linstor.nodes["c"].pools["data"].kind = "LVM_THIN"
    linstor.volumes["db"].replicas |= {"b": Replica(["Inconsistent"]), "c": Replica()}
    assert lost(WIPED, client, "a") == []
    linstor.volumes["db"].replicas["b"].states = ["Diskless"]
    assert lost(WIPED, client, "a") == ["apps/db"]
    linstor.fail("b")
    assert lost(WIPED, client, "a") == ["apps/db"]


@pytest.mark.thorough
def test_volume_without_drbd_needs_only_its_own_host(linstor, client):
    linstor.volume("here", "a", drbd=False)
    linstor.volume("there", "c", drbd=False)
    assert lost(WIPED, client, "a") == ["apps/here"]


@pytest.mark.thorough
def test_snapshot_needs_another_working_node(linstor, client):
    linstor.volumes["db"].snapshots = {"safe": ["a", "b"], "last": ["a", "c"]}
    linstor.leave("a")
    linstor.fail("c")
    assert lost(WIPED, client, "a") == ["pvc-db/last"]


def test_thin_replica_of_unknown_age_does_not_count_beside_a_failed_pool(linstor, client):
    linstor.require_tls()
    linstor.leave("a")
    linstor.nodes["c"].pools["data"].kind = "LVM_THIN"
    linstor.volumes["db"].replicas |= {"b": Replica([None]), "c": Replica()}
    linstor.nodes["b"].pools["data"].reports.append(ERROR)
    assert lost(WIPED, client, "a") == ["apps/db"]


@pytest.mark.thorough
def test_thin_replica_from_the_second_of_the_departure_is_new(linstor, client):
    linstor.nodes["b"].pools["data"].kind = "LVM_THIN"
    linstor.volumes["db"].replicas["b"].created = int(DEPARTED_AT.timestamp())
    (loss,) = find_wipe_losses(HostWipe("a", frozenset("a"), DEPARTED_AT), WIPED, client)
    assert loss.remedies[0].command.endswith("resource list -r pvc-db")


def test_replica_on_the_freed_host_does_not_hide_a_failed_one(linstor, client):
    linstor.require_tls()
    linstor.nodes["c"].pools["data"].kind = "LVM_THIN"
    linstor.volumes["db"].replicas |= {"b": Replica(["Diskless"]), "c": Replica()}
    assert lost(WIPED, client, "a") == ["apps/db"]
