"""Snapshots that a `storage` entry's system does not report hold the wipe of their Nodes."""

from contextlib import closing
from unittest.mock import Mock

import pytest

from guards.kube.errors import Forbidden
from guards.shared.workload_access import SNAPSHOT_ACCESS, WORKLOAD_ACCESS
from guards.storage.cloudnativepg.profile import profile
from guards.storage.copies import copies_of
from guards.storage.unguarded.policy import VolumePolicy
from tests.support.storage import cloudnativepg, linstor_api
from tests.support.storage.linstor import DRIVER, Linstor
from tests.support.storage.wipes import lost
from workflows.connect.volumes import survey_volumes

ZFS = "zfs.csi.openebs.io"
WITHOUT_STAND_IN = ("pods", "deployments", "statefulsets")  # LINSTOR's API server does not serve them


def content(name, driver, source="", handle="snapshot-1"):
    spec = {"driver": driver, "source": {"volumeHandle": source}}
    spec["volumeSnapshotRef"] = {"namespace": "apps", "name": name}
    head = {"apiVersion": "snapshot.storage.k8s.io/v1", "kind": "VolumeSnapshotContent"}
    return head | {"metadata": {"name": f"content-{name}"}, "spec": spec, "status": {"snapshotHandle": handle}}


def holds(entry, reader):
    return {(hold.node_name, f"{hold.rule}/{hold.waiver_name}") for hold in copies_of(entry, reader).node_holds}


@pytest.fixture
def linstor():
    """A LINSTOR with `apiTLS`, whose Node `c` has no disks, and a client for it."""
    system = Linstor("a", "b")
    system.join("c", with_disks=False)
    system.volume("db", "a", "b")
    system.require_tls()
    with closing(linstor_api.LinstorApi(system)) as server, closing(server.client()) as client:
        yield server, client


@pytest.mark.thorough
def test_api_tls_holds_the_wipe_of_each_node_with_disks(linstor):
    _, client = linstor
    assert holds(linstor_api.WIPED, client) == {(node, "last-copy/snapshot/linstor") for node in "ab"}
    assert not any("snapshot" in waiver for _, waiver in holds(linstor_api.KEPT, client))
    assert lost(linstor_api.KEPT, client, "a") == ["snapshot/linstor"], "a freed host is wiped in any case"
    assert lost(linstor_api.WIPED, client, "c") == []


@pytest.mark.thorough
def test_volume_snapshot_of_linstor_needs_its_own_waiver(linstor):
    server, client = linstor
    deleted = content("deleted", DRIVER)
    deleted["metadata"]["deletionTimestamp"] = "2026-06-01T00:00:00Z"
    uploaded = content("uploaded", DRIVER, handle="S3://backups/pvc-db/snapshot-2")
    server.linstor.snapshot_contents = [content("nightly", DRIVER), content("other", ZFS), uploaded, deleted]
    waivers = ("last-copy/snapshot/apps/nightly", "last-copy/snapshot/linstor")
    assert holds(linstor_api.WIPED, client) == {(node, waiver) for node in "ab" for waiver in waivers}

    workload = cloudnativepg.World().account(WORKLOAD_ACCESS)
    with_linstor = Mock(wraps=client)
    with_linstor.list = lambda kind, *rest: (workload if kind.plural in WITHOUT_STAND_IN else client).list(kind, *rest)
    survey = survey_volumes(with_linstor, VolumePolicy(storage_entries=(linstor_api.WIPED,)), ["workers"])
    assert tuple(f"{hold.rule}/{hold.waiver_name}" for hold in survey.machine_holds) == waivers

    server.grants = [grant for grant in server.grants if grant not in SNAPSHOT_ACCESS]
    with pytest.raises(Forbidden):
        copies_of(linstor_api.WIPED, client)


def test_snapshot_of_a_databases_local_volume_holds_its_node_and_install_lists_it():
    world = cloudnativepg.World().cluster("w1", "w2")
    spec = world.objects[cloudnativepg.VOLUMES, "pv-pg-2"]["spec"]
    del spec["local"]
    spec["csi"] = {"driver": ZFS, "volumeHandle": "second"}
    for name, source in (("backup", "second"), ("unrelated", "third")):
        world.objects["volumesnapshotcontents", name] = content(name, ZFS, source)

    wiped, kept = cloudnativepg.WIPED, cloudnativepg.KEPT
    reader = world.account((*profile(wiped).read_access_rules, *WORKLOAD_ACCESS))
    assert holds(wiped, reader) == {("w2", "last-copy/snapshot/apps/backup")}
    assert holds(kept, reader) == set()
    survey = survey_volumes(reader, VolumePolicy(guards_local_volumes=True, storage_entries=(wiped,)), ["workers"])
    assert [hold.waiver_name for hold in survey.machine_holds] == ["snapshot/apps/backup"]
