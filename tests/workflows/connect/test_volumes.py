"""`init`, `connect` and `doctor` ask the same about volumes, and each printed line answers it."""

import json

import pytest

from tests.support.connect.clusters import item
from tests.support.connect.sites import check
from tests.support.connect.volumes import NFS, paste, printed_lines, volume
from tests.support.storage.cloudnativepg import on
from tests.workflows.connect.test_detect import init as init

pytestmark = pytest.mark.thorough


def doctor_row(world):
    (row,) = [
        row for row in json.loads(world.run("doctor", "-o", "json").stdout)["checks"] if row["check"] == "volumes"
    ]
    return row


@pytest.mark.parametrize(
    ("unguarded", "choice", "key"),
    [
        pytest.param(volume("a", **NFS), 0, "volumes", marks=pytest.mark.deep),
        (volume("a", "ceph.rbd.csi.ceph.com"), 0, "storage"),
        (volume("a", local={}, storageClassName="2024", **on("host-1")), -1, "volumes"),
        pytest.param(volume("a", local={}, **on("host-1")), -1, "volumes", marks=pytest.mark.deep),
    ],
    ids=["external", "entry", "class", "no class"],
)
def test_a_printed_line_works_in_the_file_that_init_wrote(init, unguarded, choice, key):
    init.workload.put(unguarded, item("v1", "Namespace", "ceph"))
    lines = printed_lines(init.run("init").stderr)
    assert printed_lines(init.connect("--yes").stderr) == lines
    row = doctor_row(init)
    assert row["result"] == "bad"
    assert printed_lines(row["next"]) == lines
    line, printed_key = lines[choice]
    assert printed_key == key
    paste(init.folder / "rollout.yaml", line, key)
    assert doctor_row(init)["result"] == "good"


def test_doctor_passes_no_volumes_unread_and_only_warns_where_a_run_does(world):
    replicated = {"driver": "driver.longhorn.io", "volumeAttributes": {"numberOfReplicas": "3"}}
    world.workload.put(volume("a", csi=replicated))
    world.configure(preconditions={"localVolumes": True})
    assert doctor_row(world)["result"] == "unknown"
    world.connect()
    assert doctor_row(world)["result"] == "bad"
    world.configure(preconditions={"localVolumes": True}, checks=[check("Node")])
    assert doctor_row(world)["result"] == "unknown"


@pytest.mark.deep
def test_doctor_asks_about_a_system_without_volumes_with_the_runs_account(init):
    init.workload.put(item("piraeus.io/v1", "LinstorSatellite", "host-1"))
    entry, _check = printed_lines(init.run("init").stderr)
    init.connect("--yes")
    role = init.workload.all("ClusterRole")["ClusterRole/capi-rollout-reader"]
    assert {"apiGroups": ["piraeus.io"], "resources": ["linstorsatellites"], "verbs": ["list"]} in role["rules"]
    assert doctor_row(init)["result"] == "bad"
    paste(init.folder / "rollout.yaml", *entry)
    assert doctor_row(init)["result"] == "good"
