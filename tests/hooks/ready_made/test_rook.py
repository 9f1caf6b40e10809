"""Tests of the example Rook hook, using sample objects and a fake kubectl that records its commands."""

import json
import subprocess
import time

import pytest

from examples.hooks.rook import purge, record
from tests.hooks.ready_made.workload import SCALE_DOWN, Workload, metadata, uuid

pytestmark = pytest.mark.thorough


def deployment(number: int, node: str, life: str = "", pvc: bool = False) -> dict:
    labels = {"app": "rook-ceph-osd", "ceph-osd-id": str(number)} | ({"ceph.rook.io/pvc": "set1-data-0"} if pvc else {})
    env = [
        {"name": "ROOK_CEPH_MON_HOST", "valueFrom": {"secretKeyRef": {"name": "rook-ceph-config", "key": "mon_host"}}},
        {"name": "ROOK_OSD_UUID", "value": uuid(f"osd{number}{life}")},
    ]
    pod = {"nodeSelector": {"kubernetes.io/hostname": node}, "containers": [{"name": "osd", "env": env}]}
    return {
        "metadata": metadata(f"rook-ceph-osd-{number}", "rook-ceph", labels, life),
        "spec": {"template": {"spec": pod}},
    }


def osd(number: int, up: int, life: str = "") -> dict:
    return {"osd": number, "uuid": uuid(f"osd{number}{life}"), "up": up, "in": 1}


@pytest.fixture
def prepared(workload: Workload) -> str:
    """Create sample Rook objects and return the output of the `record` hook.

    OSDs 0 and 1 were on the replaced Node w1 and are down. So are OSD 2, on Node w10, and OSD 3, which is on a PVC.
    """
    others = [
        {"metadata": metadata(f"rook-ceph-{n}", "rook-ceph"), "spec": {"template": {}}} for n in ("tools", "operator")
    ]
    osds = [deployment(0, "w1"), deployment(1, "w1"), deployment(2, "w10"), deployment(3, "w1", pvc=True)]
    workload.objects = {
        "deployments": others + osds,
        "osds": [osd(number, up=0) for number in range(4)],
        "pgs": ["active+clean", "active+undersized+degraded"],
    }
    return workload.run(record)


def test_hook_purges_the_osds_of_the_replaced_node_and_restarts_the_operator(
    workload: Workload, prepared: str, capfd: pytest.CaptureFixture[str]
) -> None:
    assert (json.loads(prepared), workload.changes()) == ({"osds": [uuid("osd0"), uuid("osd1")]}, [])
    workload.run(purge, prepared=prepared)
    *destructive, (restart, _) = workload.changes()
    ceph = "exec deployment/rook-ceph-tools -- ceph osd purge osd.{} --force --yes-i-really-mean-it --format=json"
    delete = "delete --raw=/apis/apps/v1/namespaces/rook-ceph/deployments/rook-ceph-osd-{} -f-"
    assert destructive == [(ceph.format(n), None) for n in (0, 1)] + [
        (delete.format(n), {"preconditions": {"uid": uuid(f"rook-ceph-osd-{n}"), "resourceVersion": "7"}})
        for n in (0, 1)
    ]
    assert restart.startswith("patch deployments rook-ceph-operator")
    assert capfd.readouterr().out == ""


def test_rerunning_the_purge_hook_keeps_a_new_osd_that_has_the_id_of_the_purged_one(
    workload: Workload, prepared: str
) -> None:
    workload.run(purge, prepared=prepared)
    workload.objects["deployments"].append(deployment(0, "w1", life="new"))
    workload.objects["osds"].append(osd(0, up=0, life="new"))
    before = workload.objects
    workload.run(purge, prepared=prepared)
    assert workload.objects == before


def test_retried_hook_reaches_the_same_result_after_any_kubectl_command_fails(
    workload: Workload, prepared: str
) -> None:
    clean, results = workload.results_after_interruptions(purge, prepared=prepared)
    assert results == [clean] * 8


def test_rook_hook_refuses_to_purge_the_removed_machines_osds_if_one_of_them_is_still_up(
    workload: Workload, prepared: str
) -> None:
    workload.objects["osds"][1]["up"] = 1
    workload.refuses(purge, r"OSDs \[1\] are up", prepared=prepared)


def test_rook_hook_that_purges_osds_sleeps_for_its_grace_period_before_it_runs_any_command(
    workload: Workload, prepared: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def stop(seconds: float) -> None:
        raise SystemExit(f"slept {seconds}")

    monkeypatch.setattr(time, "sleep", stop)
    workload.refuses(purge, "slept 300", prepared=prepared, grace_seconds="300")
    assert workload.commands == []


@pytest.mark.parametrize("state", ["down", "unknown", "stale+active+clean", "active+recovery_unfound+degraded"])
def test_hook_refuses_to_purge_osds_while_placement_groups_are_unavailable(
    workload: Workload, prepared: str, state: str
) -> None:
    workload.objects["pgs"].append(state)
    workload.refuses(purge, "placement groups are unavailable", prepared=prepared)


def test_scale_down_purges_osds_without_restarting_the_operator(workload: Workload, prepared: str) -> None:
    workload.run(purge, prepared=prepared, **SCALE_DOWN)
    assert [command.split()[0] for command, _ in workload.changes()] == ["exec", "exec", "delete", "delete"]


def test_rook_hook_purges_no_osds_after_an_in_place_update(workload: Workload, prepared: str) -> None:
    workload.run(purge, prepared=prepared, successor="workers-old")
    assert workload.commands == []


@pytest.mark.usefixtures("prepared")
@pytest.mark.parametrize("node", ["cp1", ""])
def test_node_without_osds_needs_no_cleanup(workload: Workload, node: str) -> None:
    workload.run(purge, prepared=workload.run(record, node=node))
    assert workload.commands == []


@pytest.mark.usefixtures("prepared")
def test_before_machine_hook_fails_if_the_ceph_toolbox_deployment_is_missing(workload: Workload) -> None:
    del workload.objects["deployments"][0]
    with pytest.raises(subprocess.CalledProcessError):
        workload.run(record)
