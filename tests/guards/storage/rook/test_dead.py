"""What Rook's objects prove about the dead Node `a`, one of three that each have a monitor and an OSD."""

from datetime import timedelta

import pytest

from guards.shared.storage import Disks
from guards.storage.copies import copies_of
from tests.guards.storage.rook.samples import NAMESPACE, osd_deployment, reported
from tests.guards.storage.rook.scripted import Scripted
from tests.guards.storage.rook.test_copies import ONE, THREE, TOOLS, daemon
from tests.support.storage.wipes import unproven

ONE_HOST_DOWN = ("MON_DOWN", "OSD_DOWN", "OSD_HOST_DOWN", "PG_DEGRADED")


def three_hosts(pool=THREE, *, down="a", codes=ONE_HOST_DOWN, age=30) -> Scripted:
    """The pods on the Nodes in `down` are not Ready. Rook has read Ceph's status `age` seconds ago."""
    rook = Scripted()
    pods = [TOOLS]
    for number, node in enumerate("abc"):
        phase = "Unknown" if node in down else "Running"
        pods += [daemon("osd", str(number), node, phase), daemon("mon", node, node, phase)]
    checks = {code: {"severity": "HEALTH_WARN", "summary": {"message": ""}} for code in codes}
    status = {"fsid": "fsid", "health": {"status": "HEALTH_WARN", "checks": checks}}
    rook.objects["Deployment"] += [osd_deployment(0, "", "") | {"metadata": {"labels": {"app": "rook-ceph-mon"}}}] * 3
    rook.objects |= {
        "Pod": pods,
        "CephBlockPool": [{"metadata": {"name": "data", "namespace": NAMESPACE}, "spec": pool}],
        "CephCluster": [{"metadata": {"name": "ceph"}, "status": reported(status, rook.now() - timedelta(0, age))}],
    }
    return rook


def doubts(rook: Scripted, disks: Disks = Disks.WIPED, down_seconds: int = 600) -> list[str]:
    return [name.removeprefix(f"{NAMESPACE}/") for name in unproven(rook.call(disks).entry, rook, "a", down_seconds)]


@pytest.mark.parametrize("disks", Disks)
def test_one_of_three_hosts_is_proven_and_no_precondition_holds_it(disks):
    rook = three_hosts()
    assert doubts(rook, disks) == []
    assert {hold.node_name for hold in copies_of(rook.call(disks).entry, rook).node_holds} == {"b", "c"}


@pytest.mark.parametrize("disks", Disks)
def test_pool_without_redundancy_is_unproven(disks):
    assert doubts(three_hosts(ONE), disks) == ["data"]


@pytest.mark.parametrize(("age", "expected"), [(40, []), (41, ["ceph"]), (110, ["ceph"]), (-3600, [])])
def test_status_must_be_a_minute_newer_than_the_failure(age, expected):
    assert doubts(three_hosts(age=age), down_seconds=100) == expected


def test_operator_whose_clock_is_ahead_does_not_shorten_that_minute():
    assert doubts(three_hosts(age=-3600), down_seconds=59) == ["ceph"]


def test_status_that_is_newer_than_the_failure_must_also_be_current():
    assert doubts(three_hosts(age=120)) == ["ceph"]


def test_missing_status_proves_nothing():
    rook = three_hosts()
    rook.objects["CephCluster"][0]["status"] = {}
    assert doubts(rook) == ["ceph"]


@pytest.mark.parametrize("code", ["PG_AVAILABILITY", "OBJECT_UNFOUND", "MGR_DOWN", "error"])
def test_inactive_lost_or_unknown_data_is_unproven(code):
    assert doubts(three_hosts(codes=(*ONE_HOST_DOWN, code))) == ["ceph"]


def test_daemons_that_are_down_on_a_second_host_cost_the_proof():
    assert doubts(three_hosts(down="ab")) == ["rook-ceph-mon"]


def with_a_failed_disk(*failed: str, pool=THREE, codes=("OSD_DOWN", "PG_DEGRADED")) -> Scripted:
    """Every Node is Ready. Node `a` has the OSDs 0 and 3, and the pods of the OSDs in `failed` crash."""
    rook = three_hosts(pool, down="", codes=codes)
    rook.objects["Deployment"].append(osd_deployment(3, "uuid-3", "a.lab"))
    rook.objects["Pod"] = [TOOLS, *(daemon("mon", node, node, "Running") for node in "abc")]
    for number, node in zip("0123", "abca", strict=True):
        rook.objects["Pod"].append(daemon("osd", number, node, "Unknown" if number in failed else "Running"))
    return rook


@pytest.mark.parametrize("disks", Disks)
@pytest.mark.parametrize(
    ("rook", "expected"),
    [
        pytest.param(with_a_failed_disk("0"), [], id="one of its disks"),
        pytest.param(with_a_failed_disk("0", "3"), [], id="all of its disks"),
        pytest.param(with_a_failed_disk(codes=()), [], id="no disk"),
        pytest.param(with_a_failed_disk("1"), ["rook-ceph-osd"], id="a disk elsewhere"),
        pytest.param(with_a_failed_disk("0", "1"), ["rook-ceph-osd"], id="one here and one elsewhere"),
        pytest.param(with_a_failed_disk(codes=["PG_DEGRADED"]), ["rook-ceph-osd"], id="a rebuild elsewhere"),
        pytest.param(with_a_failed_disk("0", pool=ONE), ["data"], id="only its own copy"),
        pytest.param(with_a_failed_disk("0", codes=["PG_DAMAGED"]), ["ceph"], id="damage"),
    ],
)
def test_ready_node_is_proven_only_by_good_copies_on_the_others(disks, rook, expected):
    names = unproven(rook.call(disks).entry, rook, "a", down_seconds=0, is_up=True)
    assert names == [f"{NAMESPACE}/{name}" for name in expected]


def test_node_with_an_osd_that_is_down_is_reported_as_failed():
    rook = with_a_failed_disk("3")
    assert copies_of(rook.call().entry, rook).failed_node_names == {"a"}


def test_ready_node_needs_a_current_status_too():
    rook = three_hosts(down="", codes=(), age=120)
    assert unproven(rook.call().entry, rook, "a", is_up=True) == [f"{NAMESPACE}/ceph"]
