"""Which OSDs count as a successor's, and the advice if some are missing."""

from dataclasses import replace

import pytest

from guards.shared.messages.remedies import Purpose, Risk
from guards.shared.storage import Disks
from guards.storage.capacity import Capacity, find_capacity_shortage
from guards.storage.pod import MAX_MESSAGE_LENGTH
from guards.storage.rook import steps, toolbox
from guards.storage.steps import Refused
from tests.guards.storage.rook.samples import osd_deployment
from tests.guards.storage.rook.scripted import RECORD, Scripted, osd
from tests.support.golden_cases import assert_golden

LONG = "worker-0123456789.rack-12.example.org"


@pytest.fixture
def ceph(monkeypatch: pytest.MonkeyPatch) -> Scripted:
    """Node `a` has been replaced by `d`."""
    scripted = Scripted()
    scripted.objects["Node"] = [{"metadata": {"name": "d", "labels": {"kubernetes.io/hostname": "d.lab"}}}]
    monkeypatch.setattr(toolbox, "exec_in_container", scripted.execute)
    return scripted


def purged(ceph: Scripted) -> Scripted:
    del ceph.osds[0], ceph.objects["Deployment"][0]
    return ceph


def lists(ceph: Scripted, *names: str, **more: bool) -> None:
    ceph.objects["CephCluster"][0]["spec"] = {"storage": {"nodes": [{"name": each} for each in names], **more}}


def counted(ceph: Scripted, successor: str = "d") -> Capacity:
    (found,) = steps.capacity(ceph.call(successor=successor), RECORD)
    return found


def kept_refusal(ceph: Scripted, successor: str = "d") -> str:
    with pytest.raises(Refused) as refusal:
        steps.await_return(ceph.call(Disks.KEPT, successor=successor), RECORD)
    return str(refusal.value)


@pytest.mark.parametrize(
    ("hostname", "fields", "found"),
    [("d.lab", {}, 1), ("b.lab", {}, 0), ("", {}, 0), ("d.lab", {"up": False}, 0), ("d.lab", {"in": 0}, 0)],
    ids=["running", "on another Node", "portable", "down", "out"],
)
def test_new_osd_counts_if_it_takes_data_on_the_successor(ceph: Scripted, hostname, fields, found) -> None:
    purged(ceph).osds.append(osd(3, **fields))
    ceph.objects["Deployment"].append(osd_deployment(3, "uuid-3", hostname))
    assert (counted(ceph).usable_count, counted(ceph).expected_count) == (found, 1)


@pytest.mark.parametrize(("hostname", "up"), [("a.lab", 0), ("a.lab", 1), ("d.lab", 1)])
def test_recorded_osd_counts_once_wherever_it_runs(ceph: Scripted, hostname: str, up: int) -> None:
    ceph.osds[0]["up"], ceph.objects["Deployment"][0] = up, osd_deployment(0, "uuid-0", hostname)
    assert counted(ceph).usable_count == up


@pytest.mark.parametrize(
    ("names", "more", "first"),
    [
        (["a.lab"], {}, "edit cephclusters.ceph.rook.io"),
        (["d.lab"], {}, "app=rook-ceph-osd-prepare"),
        (["a.lab"], {"useAllNodes": True}, "app=rook-ceph-osd-prepare"),
        ([], {}, "app=rook-ceph-osd-prepare"),
    ],
)
def test_node_list_is_the_first_cause_only_if_it_lacks_the_successor(ceph: Scripted, names, more, first) -> None:
    lists(purged(ceph), *names, **more)
    causes = counted(ceph).shortage_remedies
    assert first in causes[0].command
    assert all(each.command for each in causes)


@pytest.mark.parametrize(
    ("uuid", "verb", "wipes"), [("uuid-0", "describe", 1), ("unknown", "describe", 0), ("uuid-1", "logs", 0)]
)
def test_only_a_disk_with_a_purged_osd_of_this_machine_is_to_be_wiped_again(ceph: Scripted, uuid, verb, wipes) -> None:
    """Paths change with a reboot, and a new OSD can get the name. So the advice identifies the disk by its label."""
    purged(ceph).objects["Deployment"].append(osd_deployment(0, uuid, "d.lab"))
    causes = counted(ceph).shortage_remedies
    assert causes[0].purpose == Purpose.INSPECT
    assert verb in causes[0].command.split()
    advice = [each for each in causes if "delete deployment" in each.command]
    assert [(each.loss, uuid in each.text) for each in advice] == [(Risk.DATA, True)] * wipes


def test_skipped_disks_are_looked_up_only_on_the_successor(ceph: Scripted) -> None:
    assert "spec.nodeName=d " in counted(purged(ceph)).shortage_remedies[0].command


@pytest.mark.parametrize(("disks", "successor"), [(Disks.KEPT, "new"), (Disks.WIPED, "old")], ids=["kept", "in place"])
def test_device_path_of_a_deployment_that_may_be_left_over_is_never_to_be_wiped(ceph, disks, successor) -> None:
    """A person has purged the OSD of a dead disk, whose path now names its neighbour."""
    purged(ceph).objects["Deployment"].append(osd_deployment(0, "uuid-0", "d.lab"))
    call = ceph.call(disks, successor="d")
    (found,) = steps.capacity(replace(call, hook_values={**call.hook_values, "successor": successor}), RECORD)
    assert found.shortage_remedies[0].commands == ("kubectl -n rook-ceph delete deployment rook-ceph-osd-0",)
    assert "wipe only" not in str(Refused("", remedies=found.shortage_remedies))


def test_longest_advice_fits_into_the_runs_message(ceph: Scripted) -> None:
    lists(purged(ceph), "a.lab")
    ceph.objects["Deployment"].append(osd_deployment(0, "uuid-0", LONG))
    values = {"machine": "production-workers-abcde-fghij", "successor_node": LONG}
    cause, remedies = find_capacity_shortage(ceph.call().entry, values, [counted(ceph, LONG)], {})
    assert len(str(Refused(cause, remedies=remedies))) <= MAX_MESSAGE_LENGTH


def test_kept_disk_under_a_new_name_is_moved_and_never_purged(ceph: Scripted) -> None:
    lists(ceph, "a.lab")
    message = kept_refusal(ceph)
    commands = ("edit cephclusters.ceph.rook.io", "delete deployment rook-ceph-osd-0", "ceph osd crush rm a-lab")
    assert sorted(commands, key=message.index) == list(commands)
    assert "purge" not in message

    del ceph.objects["Deployment"][0]
    assert kept_refusal(ceph).endswith("edit cephclusters.ceph.rook.io")
    lists(ceph, "d.lab")
    assert kept_refusal(ceph).index("rook-ceph-osd-prepare") < kept_refusal(ceph).index("purge-osd")


def test_kept_osd_of_a_slot_that_was_scaled_away_is_not_moved(ceph: Scripted) -> None:
    lists(ceph, "a.lab")
    assert "delete deployment" not in kept_refusal(ceph, "")


UUIDS = ["00000000-aaaa", "33333333-bbbb"]


@pytest.mark.parametrize("disks", Disks)
@pytest.mark.parametrize(("case", "uuids"), [("purged OSDs", UUIDS), ("idle OSDs", ["x", "y"]), ("no OSDs", [])])
def test_advice_for_missing_capacity(ceph: Scripted, disks, case, uuids) -> None:
    ceph.objects["Deployment"] = [osd_deployment(number, uuid, "d.lab") for number, uuid in enumerate(uuids, 3)]
    capacities = steps.capacity(ceph.call(disks, successor="d"), RECORD | {"osds": UUIDS})
    assert_golden("rook", f"{case}, {disks}" if uuids == UUIDS else case, capacities)


@pytest.mark.parametrize(("case", "hosts"), [("do not start", "dd"), ("are pinned", "ab"), ("have no Deployment", "")])
def test_advice_for_kept_osds(ceph: Scripted, case, hosts) -> None:
    ceph.osds[:] = [osd(number, up=False, uuid=uuid) for number, uuid in enumerate(UUIDS)]
    ceph.objects["Deployment"] = [osd_deployment(n, UUIDS[n], f"{host}.lab") for n, host in enumerate(hosts)]
    with pytest.raises(Refused) as refusal:
        steps.await_return(ceph.call(Disks.KEPT, successor="d"), RECORD | {"osds": UUIDS})
    assert_golden("rook", f"kept OSDs {case}", [refusal.value.cause, refusal.value.remedies])


def test_prepare_job_is_not_consulted_once_the_osds_are_back(ceph: Scripted) -> None:
    ceph.osds[0]["up"] = 1
    assert counted(ceph).evidence == ""


def test_osds_are_counted_without_a_ceph_cluster(ceph: Scripted) -> None:
    ceph.objects["CephCluster"] = []
    assert counted(ceph).usable_count == 0


def test_node_without_a_hostname_label_is_to_be_listed_by_its_name(ceph: Scripted) -> None:
    lists(ceph, "a.lab")
    ceph.objects["Node"][0]["metadata"]["labels"] = {}
    assert counted(ceph).shortage_remedies[0].text.startswith("add d to ")


def test_no_node_is_looked_up_without_a_successor(ceph: Scripted) -> None:
    call = replace(ceph.call(Disks.KEPT), hook_values={"node": "a", "machine": "old", "successor": ""}, log=pytest.fail)
    with pytest.raises(Refused, match="has not returned"):
        steps.await_return(call, RECORD)
