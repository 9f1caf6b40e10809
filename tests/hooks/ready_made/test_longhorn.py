"""Tests of the example Longhorn hook, using sample objects and a fake kubectl that records its commands."""

import json

import pytest

from examples.hooks.longhorn import record, replace
from tests.hooks.ready_made.workload import SCALE_DOWN, Workload, metadata, uuid

pytestmark = pytest.mark.thorough

NODES, REPLICAS, THEN = "nodes.longhorn.io", "replicas.longhorn.io", "2026-11-24T11:00:00Z"
DISK = {"path": "/var/lib/longhorn", "allowScheduling": True, "evictionRequested": False, "tags": ["ssd"]}
NEW_NAME = f"disk-{uuid('w1')[:8]}"


def ready(reason: str = "") -> list[dict]:
    return [{"type": "Ready", "status": "False" if reason else "True", "reason": reason}]


def node(name: str, disk: str = "", reason: str = "") -> dict:
    status = {"default": {"diskUUID": uuid(disk or name), "conditions": ready(reason)}}
    return {
        "metadata": metadata(name, "longhorn-system"),
        "spec": {"allowScheduling": True, "disks": {"default": dict(DISK)}},
        "status": {"conditions": ready(), "diskStatus": status},
    }


def replica(name: str, disk: str, host: str = "") -> dict:
    spec = {"volumeName": "data", "nodeID": host or disk, "diskID": uuid(disk), "healthyAt": THEN, "failedAt": ""}
    return {"metadata": metadata(name, "longhorn-system"), "spec": spec}


@pytest.fixture
def prepared(workload: Workload) -> str:
    """Return the output of the Longhorn `record` hook for Node w1, then simulate that w1 comes back
    with a wiped disk.
    """
    workload.objects = {NODES: [node("w1"), node("w2")], REPLICAS: [replica("r1", "w1"), replica("r2", "w2")]}
    recorded = workload.run(record)
    workload.objects[NODES][0] = node("w1", reason="DiskFilesystemChanged")
    return recorded


def vanish(workload: Workload) -> None:
    """Mark w1's Kubernetes Node as gone in Longhorn.

    Its disks stay Ready, because only w1's own Longhorn manager updates them.
    """
    workload.objects[NODES][0] = node("w1")
    workload.objects[NODES][0]["status"]["conditions"] = ready("KubernetesNodeGone")


def test_hook_deletes_the_wiped_disks_replica_and_adds_the_disk_again_under_a_new_name(
    workload: Workload, prepared: str, capfd: pytest.CaptureFixture[str]
) -> None:
    assert json.loads(prepared) == {"disks": {uuid("w1"): True}}
    workload.run(replace, prepared=prepared)
    delete, *patches = workload.changes()
    path = "/apis/longhorn.io/v1beta2/namespaces/longhorn-system/replicas/r1"
    assert delete == (f"delete --raw={path} -f-", {"preconditions": {"uid": uuid("r1")}})
    guard = json.dumps({"op": "test", "path": "/status/diskStatus/default/diskUUID", "value": uuid("w1")})
    assert [command.startswith(f"patch {NODES} w1 --type=json --patch=[{guard}") for command, _ in patches] == [
        True
    ] * 2
    assert [each["spec"]["disks"] for each in workload.objects[NODES]] == [{NEW_NAME: DISK}, {"default": DISK}]
    assert capfd.readouterr().out == ""


def test_second_hook_run_changes_nothing_even_before_longhorn_updates_the_node_status(
    workload: Workload, prepared: str
) -> None:
    workload.run(replace, prepared=prepared)
    workload.run(replace, prepared=prepared)
    assert workload.changes() == []


def test_hook_does_not_touch_a_disk_with_the_same_name_but_a_new_uuid(workload: Workload, prepared: str) -> None:
    workload.objects[NODES][0] = node("w1", disk="new", reason="DiskFilesystemChanged")
    workload.objects[REPLICAS][0] = replica("r1", "new", host="w1")
    workload.run(replace, prepared=prepared)
    assert workload.changes() == []


def test_retried_hook_reaches_the_same_result_after_any_kubectl_command_fails(
    workload: Workload, prepared: str
) -> None:
    clean, results = workload.results_after_interruptions(replace, prepared=prepared)
    assert results == [clean] * 5


@pytest.mark.usefixtures("prepared")
def test_hook_copies_the_disabled_scheduling_setting_from_the_old_longhorn_disk_to_the_new_one(
    workload: Workload,
) -> None:
    workload.objects[NODES][0]["spec"]["disks"]["default"]["allowScheduling"] = False
    workload.run(replace, prepared=workload.run(record))
    assert workload.objects[NODES][0]["spec"]["disks"] == {NEW_NAME: DISK | {"allowScheduling": False}}


@pytest.mark.parametrize("reason", ["", "NodeNotReady", "NoDiskInfo"])
def test_hook_refuses_to_replace_a_disk_unless_longhorn_reports_a_changed_filesystem(
    workload: Workload, prepared: str, reason: str
) -> None:
    workload.objects[NODES][0] = node("w1", reason=reason)
    workload.refuses(replace, "a disk of w1 may have survived", prepared=prepared)


def test_hook_refuses_to_replace_a_longhorn_disk_while_the_old_disk_may_have_survived(
    workload: Workload, prepared: str
) -> None:
    vanish(workload)
    workload.refuses(replace, "may have survived", prepared=prepared)


def test_hook_refuses_to_clean_up_if_the_old_disk_may_have_survived_on_a_differently_named_node(
    workload: Workload, prepared: str
) -> None:
    vanish(workload)
    workload.objects[NODES].append(node("w9", disk="w1"))
    workload.refuses(replace, "a disk of w9 may have survived", prepared=prepared, successor_node="w9")


@pytest.mark.parametrize("other", [{"failedAt": THEN}, {"healthyAt": ""}, {"volumeName": "other"}])
def test_hook_refuses_to_delete_the_last_healthy_replica_of_a_volume(
    workload: Workload, prepared: str, other: dict
) -> None:
    workload.objects[REPLICAS][1]["spec"] |= other
    workload.refuses(replace, "'data'.* no other healthy replica", prepared=prepared)


@pytest.mark.parametrize("values", [SCALE_DOWN, {"successor_node": "w9"}], ids=["scale-down", "new name"])
def test_hook_removes_the_longhorn_node_after_a_scale_down_or_a_change_of_node_name(
    workload: Workload, prepared: str, values: dict
) -> None:
    vanish(workload)
    clean, results = workload.results_after_interruptions(replace, prepared=prepared, **values)
    assert results == [clean] * 5
    assert clean == {NODES: [node("w2")], REPLICAS: [replica("r2", "w2")]}


def test_hook_keeps_a_removed_machines_longhorn_node_if_it_has_a_disk_the_hook_did_not_record(
    workload: Workload, prepared: str
) -> None:
    vanish(workload)
    workload.objects[NODES][0]["spec"]["disks"]["second"] = DISK
    workload.run(replace, prepared=prepared, **SCALE_DOWN)
    assert workload.names(NODES) == ["w1", "w2"]


def test_longhorn_hook_runs_no_commands_for_a_machine_that_was_updated_in_place(
    workload: Workload, prepared: str
) -> None:
    workload.run(replace, prepared=prepared, successor="workers-old")
    assert workload.commands == []


@pytest.mark.usefixtures("prepared")
@pytest.mark.parametrize("name", ["cp1", ""])
def test_hook_changes_nothing_if_the_node_has_no_longhorn_disks(workload: Workload, name: str) -> None:
    workload.run(replace, prepared=workload.run(record, node=name))
    assert workload.commands == []
