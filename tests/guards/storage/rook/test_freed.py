"""What Ceph needs of the freed host `a`, whose pods have gone with its Node."""

from datetime import timedelta

import pytest

from guards.storage.copies import HostWipe, find_wipe_losses
from tests.guards.storage.rook.samples import NAMESPACE, osd_deployment, reported
from tests.guards.storage.rook.scripted import Scripted
from tests.guards.storage.rook.test_copies import CODED, THREE, daemon
from tests.support.golden_cases import assert_golden
from tests.support.storage.wipes import lost

TWO = {"replicated": {"size": 2}}


def needed(pool=THREE, *, osds="abc", down="", code="PG_DEGRADED", age=30, leaving="") -> list[str]:
    """`osds` has the Node of each OSD, and `down` the names of the other daemons that are not Ready."""
    rook = Scripted()
    deployments = [osd_deployment(number, "uuid", f"{node}.lab") for number, node in enumerate(osds)]
    deployments += [osd_deployment(0, "", "") | {"metadata": {"labels": {"app": "rook-ceph-mon"}}}] * 3
    daemons = [("osd", str(number), node) for number, node in enumerate(osds) if node != "a"]
    daemons += [("mon", node, node) for node in "yz"]
    health = {"status": "HEALTH_WARN", "checks": {code: {"severity": "HEALTH_WARN", "summary": {"message": ""}}}}
    status = reported({"fsid": "fsid", "health": health}, rook.now() - timedelta(seconds=age))
    rook.objects |= {
        "Deployment": deployments,
        "Pod": [daemon(app, name, node, "Pending" if name in down else "Running") for app, name, node in daemons],
        "CephBlockPool": [{"metadata": {"name": "data"}, "spec": pool}],
        "CephCluster": [{"metadata": {"name": "ceph"}, "status": status}],
    }
    return [name.removeprefix(f"{NAMESPACE}/") for name in lost(rook.call().entry, rook, "a", *leaving)]


@pytest.mark.parametrize(("pool", "spared", "too_many"), [(TWO, "", "1"), (CODED, "", "1"), (THREE, "1", "12")])
def test_pool_needs_the_host_if_more_are_down_than_it_can_lose(pool, spared, too_many):
    assert needed(pool, down=spared) == []
    assert needed(pool, down=too_many) == ["data"]


def test_osds_of_one_host_count_once_unless_each_is_a_failure_domain():
    assert needed(TWO, osds="aabc") == []
    assert needed(TWO | {"failureDomain": "osd"}, osds="aabc") == ["data"]


def test_daemons_on_another_freed_host_do_not_count():
    assert needed(TWO, leaving="by") == ["rook-ceph-mon", "data"]


@pytest.mark.parametrize("code", ["OBJECT_UNFOUND", "PG_DAMAGED", "PG_AVAILABILITY", "MGR_DOWN", "error"])
def test_damaged_or_unknown_data_needs_only_a_host_with_an_osd(code):
    assert needed(code=code) == ["ceph"]
    assert needed(code=code, osds="bcd") == []


def test_old_status_proves_nothing():
    assert needed(age=120) == ["ceph"]


def test_other_monitors_must_have_their_quorum():
    assert needed(down="y") == ["rook-ceph-mon"]


@pytest.mark.parametrize(
    ("total", "staying", "ready", "is_needed"), [(3, 3, 1, False), (4, 3, 2, True), (5, 4, 2, True), (5, 4, 3, False)]
)
def test_host_that_may_have_a_monitor_is_needed_without_a_majority(total, staying, ready, is_needed):
    rook = Scripted()
    monitor = osd_deployment(0, "", "") | {"metadata": {"labels": {"app": "rook-ceph-mon"}}}
    phases = ["Running"] * ready + ["Pending"] * (staying - ready)
    rook.objects |= {"Deployment": [monitor] * total, "Pod": [daemon("mon", "m", "b", phase) for phase in phases]}
    assert bool(lost(rook.call().entry, rook, "a")) is is_needed


@pytest.mark.parametrize(("hostname", "is_needed"), [("a", True), ("b", False), ("", False)])
def test_osd_that_only_its_deployment_shows_is_placed_by_its_selector(hostname, is_needed):
    rook = Scripted()
    deployments = [osd_deployment(0, "uuid", hostname), osd_deployment(1, "uuid", "c")]
    rook.objects["Deployment"] = [deployment | {"status": {"readyReplicas": 1}} for deployment in deployments]
    assert bool(lost(rook.call().entry, rook, "a")) is is_needed


def test_osds_without_a_crush_host_count_one_by_one():
    rook = Scripted()
    for deployment in rook.objects["Deployment"]:
        del deployment["metadata"]["labels"]["topology-location-host"]
    rook.objects |= {"CephCluster": [], "CephBlockPool": [{"metadata": {"name": "data"}, "spec": THREE}]}
    losses = find_wipe_losses(HostWipe("a", frozenset("a"), rook.now()), rook.call().entry, rook)
    assert [loss.waiver_name for loss in losses] == ["rook-ceph/data", "rook-ceph/rook-ceph-osd"]
    assert_golden("rook", "freed host", losses)
