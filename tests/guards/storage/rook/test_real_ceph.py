"""The storage step and the checks on real Ceph, through a real API server. Rook's operator does not run."""

import json
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from ci.ceph.cluster import ROOT
from guards.kube.errors import Forbidden
from guards.shared.argo.hooks import DATA_ELSEWHERE_INPUT, Phase
from guards.shared.storage import Disks
from guards.shared.workload_access import KUBECONFIGS_SECRET
from guards.storage.rook.copies import copies
from guards.storage.rook.pod_exec import Container, exec_in_container
from guards.storage.steps import Refused
from guards.storage.volumes import NODE
from tests.guards.storage.rook.lab import Lab, healthy_lab, host
from tests.guards.storage.rook.samples import NAMESPACE
from tests.support.storage.wipes import unproven
from tests.system.cluster.support.management import wait_for

pytestmark = pytest.mark.cluster("tools")


@pytest.fixture(autouse=True)
def _ceph_is_unpacked(must_have: Callable[[str], None]) -> None:
    if not ROOT.is_dir():
        must_have(f"no Ceph in {ROOT}")


def uuids(lab: Lab, node: str) -> set[str]:
    return {each.uuid for each in lab.deployments(node)}


def flagged(lab: Lab) -> set[str]:
    return {uuid for uuid, each in lab.osds().items() if "noout" in each["state"]}


def assert_nothing_is_left(lab: Lab, node: str, numbers: list[int]) -> None:
    assert lab.deployments(node) == []
    assert not {each["name"] for each in lab.ceph("osd tree")["nodes"]} & {host(node), *(f"osd.{n}" for n in numbers)}
    assert not {each["entity"] for each in lab.ceph("auth ls")["auth_dump"]} & {f"osd.{n}" for n in numbers}
    assert lab.ceph("osd dump")["crush_node_flags"] == {}


def test_nothing_is_purged_without_a_manager_nor_when_it_returns(tmp_path: Path) -> None:
    with healthy_lab(tmp_path, Disks.WIPED) as lab, ThreadPoolExecutor() as threads:
        prepared, everything, numbers = lab.before("a"), lab.osds().keys(), lab.numbers("a")
        lab.ceph.signal("mgr.a")
        lab.replace("a", "a", wipe=True)
        # This is the command that waits for a manager, and would run when one returns.
        blocked = threads.submit(lab.toolbox().run, "osd", "purge", f"osd.{numbers[0]}", "--force")

        assert not lab.after("a", "a", prepared, attempts=2).ok  # for 30 s the manager still counts as active
        wait_for("Ceph to miss its manager", lambda: not lab.ceph("mgr stat")["available"])
        assert "no manager is active" in lab.after("a", "a", prepared, attempts=2).text
        assert lab.states() == {"active+clean"}, "Ceph repeats the old states"
        assert not lab.passes()
        with pytest.raises(Refused, match="did not finish in time"):
            blocked.result()

        lab.ceph.start("mgr.a")
        wait_for("the new manager's statistics", lambda: any("undersized" in each for each in lab.states()))
        assert lab.osds().keys() == everything

        lab.purge("a", "a", prepared)
        assert_nothing_is_left(lab, "a", numbers)

        lab.ceph(f"auth get-or-create osd.{numbers[0]}")  # as Rook's pod does if it restarts just after the purge
        with pytest.raises(RuntimeError, match="key does not match"):
            lab.provision("a")
        lab.purge("a", "a", prepared)
        lab.provision("a")
        assert lab.after("a", "a", prepared).ok


@pytest.mark.deep
def test_three_hosts_are_wiped_in_turn_without_losing_an_object(tmp_path: Path) -> None:
    with healthy_lab(tmp_path, Disks.WIPED, "aabc") as lab, lab.writing():
        original, freed = lab.osds().keys(), set()
        for node, successor in ("aa", "bd", "cc"):
            prepared, numbers = lab.before(node), lab.numbers(node)
            assert set(json.loads(prepared)["record"]["osds"]) == uuids(lab, node)
            lab.replace(node, successor, wipe=True)
            lab.purge(node, successor, prepared)
            assert_nothing_is_left(lab, node, numbers)
            assert not lab.passes()

            lab.ceph("osd set norecover")
            lab.ceph("health mute OSDMAP_FLAGS --sticky")
            lab.provision(successor)
            wait_for("a group that waits for recovery", lambda: any("recover" in each for each in lab.states()))
            assert not lab.passes()
            lab.ceph("osd unset norecover")
            lab.settle()

            freed.update(numbers)
            assert lab.numbers(successor)[0] in freed, "a number is reused"
            present = lab.osds().keys()
            if len(numbers) == 2:  # its second disk was taken out
                lab.type(lab.after(node, successor, prepared, attempts=2).text.rpartition(": ")[2])
            assert lab.after(node, successor, prepared).ok
            assert (lab.osds().keys(), len(lab.deployments(successor))) == (present, 1)
        assert not original & lab.osds().keys()


@pytest.mark.deep
@pytest.mark.parametrize("is_out", [False, True], ids=["down", "marked out"])
def test_dead_one_of_three_hosts_is_proven_purged_and_rebuilt(tmp_path: Path, is_out: bool) -> None:
    with healthy_lab(tmp_path, Disks.WIPED) as lab, lab.writing(), lab.client(KUBECONFIGS_SECRET) as reader:
        numbers = lab.numbers("a")
        lab.cut_power("a")
        wait_for("peering", lambda: all(each.startswith("active+undersized") for each in lab.states()))
        if is_out:  # as Ceph does after ten minutes
            lab.ceph(f"osd out {numbers[0]}")
        assert unproven(lab.entry, reader, "a", down_seconds=60) == ["rook-ceph/ceph"], "its status is from before"
        assert not lab.passes()
        assert unproven(lab.entry, reader, "a", down_seconds=90) == []

        prepared = lab.before("a")
        assert set(json.loads(prepared)["record"]["osds"]) == uuids(lab, "a")

        lab.succeed("a", "d", wipe=True)
        lab.purge("a", "d", prepared)
        assert_nothing_is_left(lab, "a", numbers)
        lab.provision("d")
        assert lab.after("a", "d", prepared).ok
        lab.settle()


@pytest.mark.deep
def test_failed_one_of_two_kept_disks_is_purged_only_with_the_word(tmp_path: Path) -> None:
    with healthy_lab(tmp_path, Disks.KEPT, "aabc") as lab, lab.writing():
        (failed, good), everything = lab.numbers("a"), lab.osds()
        lab.stop("a", failed)
        lab.ceph.wipe(failed)
        wait_for("peering", lambda: any("undersized" in each for each in lab.states()))
        prepared = lab.before("a")
        lab.stop("a", good)
        lab.succeed("a", "a", wipe=False)
        lab.start("a", good)
        assert "has not returned" in lab.after("a", "a", prepared, attempts=3).text
        assert lab.osds().keys() == everything.keys()

        word = {DATA_ELSEWHERE_INPUT: "true"}
        wait_for("the purge", lambda: "1 of 2 OSDs" in lab.after("a", "a", prepared, 4, **word).text, 300, 1)
        assert [everything[uuid]["osd"] for uuid in everything.keys() - lab.osds().keys()] == [failed]
        lab.provision("a")
        assert lab.after("a", "a", prepared, **word).ok
        assert flagged(lab) == set()
        lab.settle()


@pytest.mark.deep
def test_successor_without_osds_keeps_its_replacement_open_although_ceph_heals(tmp_path: Path) -> None:
    with healthy_lab(tmp_path, Disks.WIPED, "abcd") as lab, lab.writing():
        prepared = lab.before("a")
        lab.replace("a", "e", wipe=True)
        lab.purge("a", "e", prepared)
        lab.settle()
        refused = lab.after("a", "e", prepared, attempts=2)
        assert not refused.ok
        assert "0 of 1 OSDs running on Node e" in refused.text

        lab.provision("e")
        assert lab.after("a", "e", prepared).ok
        lab.settle()


@pytest.mark.deep
def test_three_hosts_keep_their_disks_in_turn_and_only_our_noout_is_ignored(tmp_path: Path) -> None:
    with healthy_lab(tmp_path, Disks.KEPT, "aabc") as lab, lab.writing():
        original = lab.osds().keys()
        for node in "abc":
            prepared = lab.before(node)
            assert flagged(lab) == uuids(lab, node)
            assert lab.passes()
            lab.replace(node, node, wipe=False)
            wait_for("the check to fail", lambda: not lab.passes())
            lab.start(node)
            assert lab.after(node, node, prepared).ok
            assert flagged(lab) == set()
            lab.ceph(f"osd unset-group noout {host(node)}")  # Rook's own
            lab.settle()
        assert lab.osds().keys() == original
        assert lab.ceph("config-key dump capi-rollout") == {}


@pytest.mark.deep
def test_noout_is_cleared_on_abandonment_and_timeout_but_never_a_persons(tmp_path: Path) -> None:
    with healthy_lab(tmp_path, Disks.KEPT, "aabc") as lab:
        lab.before("b")
        for flag in ("set noout", f"set-group noout osd.{lab.numbers('c')[0]}"):
            assert lab.passes()
            lab.ceph(f"osd {flag}")
            wait_for("the check to fail", lambda: not lab.passes(), 30)
            lab.ceph("osd unset noout")
        assert lab.step(Phase.AFTER_ROLLOUT).ok
        assert flagged(lab) == uuids(lab, "c")

        prepared = lab.before("c")
        assert not lab.passes()
        assert lab.after("c", "c", prepared).ok
        assert flagged(lab) == uuids(lab, "c")

        prepared, everything = lab.before("a"), lab.osds().keys()
        assert flagged(lab) == uuids(lab, "a") | uuids(lab, "c")
        assert not lab.passes()
        lab.replace("a", "a", wipe=True)
        refused = lab.after("a", "a", prepared, attempts=3)
        assert not refused.ok
        assert "has not returned" in refused.text
        assert "purge-osd" in refused.text
        assert (flagged(lab), lab.osds().keys()) == (uuids(lab, "c"), everything)


@pytest.mark.deep
def test_nothing_is_purged_while_a_second_osd_hangs_or_is_down(tmp_path: Path) -> None:
    with healthy_lab(tmp_path, Disks.WIPED) as lab, lab.writing():
        lab.ceph("osd pool set data min_size 1")  # so that the groups stay active
        lab.ceph("osd pool set .mgr min_size 1")
        prepared, everything, (second,) = lab.before("a"), lab.osds().keys(), lab.numbers("b")
        lab.replace("a", "a", wipe=True)
        wait_for("peering", lambda: all(each.startswith("active+undersized") for each in lab.states()))

        lab.ceph.signal(f"osd.{second}", "STOP")
        assert sum(each["up"] for each in lab.osds().values()) == 2, "Ceph has not noticed"
        assert not lab.after("a", "a", prepared, attempts=2).ok
        lab.stop("b")
        wait_for("peering", lambda: {len(each["acting"]) for each in lab.ceph("pg ls")["pg_stats"]} == {1})
        assert f"osd.{second} of another machine is down" in lab.after("a", "a", prepared, attempts=2).text
        assert lab.osds().keys() == everything

        lab.start("b")
        lab.purge("a", "a", prepared)
        lab.provision("a")
        lab.settle()


@pytest.mark.deep
def test_vanished_host_leaves_no_noout_and_no_crash_report(tmp_path: Path) -> None:
    with healthy_lab(tmp_path, Disks.WIPED) as lab:
        prepared, numbers = lab.before("a"), lab.numbers("a")
        now = f"{lab.admin.now():%FT%T.%fZ}"
        crash = {"crash_id": f"{now}_1", "timestamp": now, "entity_name": f"osd.{numbers[0]}", "backtrace": []}
        (tmp_path / "ceph/crash.json").write_text(json.dumps(crash))
        lab.ceph("crash post -i /var/lib/ceph/crash.json")
        wait_for("the crash's warning", lambda: "RECENT_CRASH" in lab.ceph("health")["checks"])
        lab.replace("a", "d", wipe=True)
        lab.provision("d")  # Rook does that by itself for a new name

        assert lab.after("a", "d", prepared).ok
        assert_nothing_is_left(lab, "a", numbers)
        lab.settle()


@pytest.mark.deep
def test_last_copies_and_running_osds_are_refused_and_the_reader_changes_nothing(tmp_path: Path) -> None:
    with healthy_lab(tmp_path, Disks.WIPED) as lab:
        prepared = lab.before("a")
        lab.join("d")
        head = lab.admin.get(NODE, "", "a")["metadata"]
        lab.admin.delete(NODE, "", "a", head["uid"], head["resourceVersion"])
        assert "its disk survived" in lab.after("a", "d", prepared, attempts=2).text

        lab.ceph("osd pool set data size 1 --yes-i-really-mean-it")
        lab.ceph("health mute POOL_NO_REDUNDANCY --sticky")
        lab.settle()
        refused = lab.step(Phase.BEFORE_MACHINE, 3, machine="machine-b", node="b")
        assert not refused.ok
        assert "of pool data has 0 complete copies on other OSDs" in refused.text
        lab.stop("a")
        wait_for("stale groups", lambda: any("stale" in each for each in lab.states()))
        assert "of pool data is " in lab.after("a", "d", prepared, attempts=3).text
        assert len(lab.osds()) == 3

        with lab.client(KUBECONFIGS_SECRET) as reader:
            assert copies(lab.entry, reader).node_holds == ()
            assert not reader.allowed("delete", "apps", "deployments", NAMESPACE)
            with pytest.raises(Forbidden):
                exec_in_container(
                    reader.connection.endpoint, Container(NAMESPACE, "rook-ceph-tools-1", "a"), ["date"], 10
                )
