"""LINSTOR with `apiTLS`, which is read from its metrics, the StorageClasses and the LinstorCluster."""

import traceback

import pytest

from guards.checks.linstor.health import evaluate
from guards.checks.linstor.reading import read_state
from guards.checks.outcome import CheckState
from guards.kube.errors import KubeError
from guards.storage.copies import copies_of
from tests.support.storage.linstor import ERROR, GIB, NAMESPACE, SECRET, Replica, diskless
from tests.support.storage.linstor_api import PROXY, WIPED
from tests.support.storage.linstor_metrics import metrics

pytestmark = pytest.mark.thorough

NO_BALANCING = {"BalanceResourcesEnabled": "false"}


def holds(client, rule: str) -> set[str]:
    """Return the holds of this rule, except the one that every Node with disks has under `apiTLS`."""
    found = (hold for hold in copies_of(WIPED, client).node_holds if hold.waiver_name != "snapshot/linstor")
    return {f"{hold.node_name} {hold.waiver_name}" for hold in found if hold.rule == rule}


def verdict(client) -> tuple:
    missing = [shortage.text for shortage in copies_of(WIPED, client).replica_shortages]
    return evaluate(read_state(client, NAMESPACE)), holds(client, "last-copy"), holds(client, "storage-setup"), missing


def second_replica(*states: str | None):
    return lambda linstor: linstor.volumes["db"].replicas.update(b=Replica(list(states)))


def departed_and_peer_failed(linstor) -> None:
    linstor.leave("a")
    second_replica("Diskless")(linstor)


def no_room(linstor) -> None:
    for node in linstor.nodes.values():
        node.pools["data"].free = GIB - 1


FAULTS = {
    "none": lambda _: None,
    "syncing": second_replica("Inconsistent"),
    "outdated": second_replica("Outdated"),
    "failed disk": second_replica("Diskless"),
    "no state": second_replica(None),
    "second volume syncing": second_replica("UpToDate", "Inconsistent"),
    "dead node": lambda linstor: linstor.fail("a"),
    "dead tie-breaker": lambda linstor: linstor.fail("c"),
    "deleted Node": lambda linstor: linstor.leave("a"),
    "deleted Node and failed peer": departed_and_peer_failed,
    "wiped pool": lambda linstor: linstor.wipe("a"),
    "pool error": lambda linstor: linstor.nodes["a"].pools["data"].reports.append(ERROR),
    "no room": no_room,
    "other pool": lambda linstor: linstor.volume("x", "a", "b", group_pools=["fast"]),
    "one replica": lambda linstor: linstor.volume("x", "a"),
    "no DRBD": lambda linstor: linstor.volume("x", "a", drbd=False),
    "class without balancing": lambda linstor: linstor.volume("x", "a", "b", group_props=NO_BALANCING),
    "cluster without balancing": lambda linstor: linstor.props.update(NO_BALANCING),
}


@pytest.mark.parametrize("policy", ["Delete", "Evacuate"])
@pytest.mark.parametrize("fault", FAULTS)
def test_metrics_lead_to_the_same_verdict_as_the_api(linstor, client, fault, policy):
    linstor.volumes["db"].replicas["c"] = diskless("TIE_BREAKER")
    for node in linstor.nodes.values():
        node.policy = policy
    FAULTS[fault](linstor)
    from_the_api = verdict(client)
    linstor.require_tls()
    assert verdict(client) == from_the_api


def test_healthy_cluster_passes_and_is_told_what_stays_unchecked(linstor, client):
    assert "linstor/api-tls" not in dict(copies_of(WIPED, client).warnings)
    linstor.require_tls()
    copies = copies_of(WIPED, client)
    assert copies.covered_claim_names == {"apps/db"}
    assert {hold.waiver_name for hold in copies.node_holds} == {"snapshot/linstor"}
    assert "linstor/api-tls" in dict(copies.warnings)
    assert evaluate(read_state(client, NAMESPACE)).state is CheckState.PASSING


@pytest.mark.parametrize(
    ("parameters", "wanted"),
    [
        ({}, 1),
        ({"autoPlace": ""}, 1),
        ({"autoPlace": "3"}, 3),
        ({"linstor.csi.linbit.com/PlacementCount": "2", "resourceGroup": "named"}, 2),
        ({"example.org/placementCount": "3"}, 1),
    ],
)
def test_count_is_read_as_the_csi_driver_reads_it(linstor, client, parameters, wanted):
    linstor.require_tls()
    linstor.volumes["db"].parameters = parameters
    (volume,) = read_state(client, NAMESPACE).volumes
    assert (volume.desired_copies, volume.is_replica_count_unknown, volume.resource_group_name) == (
        wanted,
        False,
        "sc-db",
    )


@pytest.mark.parametrize(
    "fields",
    [
        {"has_class": False},
        {"phase": ""},
        {"parameters": {"resourceGroup": "named"}},
        {"parameters": {"placementCount": "2", "nodeList": "c d"}},
        {"parameters": {"placementCount": "2", "clientList": "a"}},
        {"parameters": {"placementCount": "2", "autoPlace": "3"}},
        {"parameters": {"placementCount": "two"}},
        {"parameters": {"placementCount": "0"}},
    ],
)
def test_unknown_count_holds_the_nodes_of_that_volume(linstor, client, fields):
    linstor.require_tls()
    name = "apps/x" if linstor.volume("x", "c", "d", **fields).phase else "pvc-x"
    assert holds(client, "storage-setup") == {f"c {name}", f"d {name}"}
    linstor.leave("c")
    assert holds(client, "storage-setup") == holds(client, "last-copy") == {f"d {name}"}


def test_unknown_count_of_two_replicas_is_to_be_set_to_two(linstor, client):
    linstor.require_tls()
    linstor.volume("x", "c", "d", parameters={"nodeList": "c d"})
    hold = next(hold for hold in copies_of(WIPED, client).node_holds if hold.waiver_name == "apps/x")
    assert "--place-count 2" in " ".join(hold.remedies[-1].commands)


def test_bound_volume_without_a_series_holds_every_node_with_disks(linstor, client):
    linstor.require_tls()
    linstor.volume("x", place_count=2)
    assert holds(client, "last-copy") == {f"{node} apps/x" for node in "abcd"}
    assert evaluate(read_state(client, NAMESPACE)).state is CheckState.FAILING


def test_thin_copy_of_unknown_age_does_not_release_a_dead_node(linstor, client):
    linstor.require_tls()
    linstor.nodes["b"].pools["data"].kind = "LVM_THIN"
    assert holds(client, "last-copy") == set()
    linstor.fail("a")
    assert "a apps/db" in holds(client, "last-copy")


def test_repeated_series_is_one_copy(linstor, api, client):
    linstor.require_tls()
    linstor.leave("a")
    api.replies["GET", f"{PROXY}/metrics"] = 200, metrics(linstor) * 2
    assert holds(client, "last-copy") == {"b apps/db"}


@pytest.mark.parametrize(
    ("code", "body"),
    [
        (302, SECRET),
        (200, ""),
        (200, f"<html>{SECRET}</html>"),
        (200, f'linstor_node_state{{node="a"}} {SECRET}'),
        (200, f'linstor_node_state{{host="{SECRET}"}} 2.0'),
        (200, f'linstor_node_state{{node="a; {SECRET}"}} 2.0'),
        (200, f'linstor_node_state{{node="a"}} 2.0\nlinstor_volume_state{{node="{SECRET}'),
    ],
)
def test_bad_metrics_are_an_error_that_quotes_nothing(linstor, api, client, code, body):
    linstor.require_tls()
    api.replies["GET", f"{PROXY}/metrics"] = code, body.encode()
    with pytest.raises(KubeError) as raised:
        copies_of(WIPED, client)
    assert SECRET not in "".join(traceback.format_exception(raised.value))
