"""A rollout of the workers, under CloudNativePG on disks that return with their data."""

import pytest

from tests.system.nodes import database
from tests.system.nodes.hosts import AWAIT_HOST, under_the_workers
from tests.system.nodes.lab import Lab

pytestmark = pytest.mark.nodes


def claims(lab: Lab) -> set[str]:
    return {each["metadata"]["uid"] for each in lab.workload.get("persistentvolumeclaims")}


def test_every_instance_returns_on_its_own_disk_and_no_committed_row_is_lost(doomed_lab: Lab) -> None:
    lab = doomed_lab
    with under_the_workers(lab, database.MOUNT) as hosts, database.running(lab):
        lab.guard("{kind: cloudnativepg, disks: kept}")
        machines, original = lab.machines("workers"), claims(lab)
        hosts.changes += [(), (), ()]
        with database.written_to(lab) as rows:
            lab.change_workers(AWAIT_HOST)
            assert lab.shell("capi-rollout submit --scope workers --watch").wait() == 0
            assert database.is_healthy(lab)
    assert machines.keys().isdisjoint(lab.machines("workers"))
    assert (claims(lab), len(original)) == (original, 3)
    assert rows["rows"] > 100
    assert rows["promotions"] >= 1
    assert (rows["lost"], rows["fewest instances"], rows["instances"]) == (0, 2, 3)
