"""`submit --replace` of the worker that has CloudNativePG's primary, on disks that the replacement wipes."""

import pytest

from tests.system.nodes import database
from tests.system.nodes.lab import Lab, wait_for

pytestmark = pytest.mark.nodes


def test_replacing_the_node_of_the_primary_loses_no_committed_row(doomed_lab: Lab) -> None:
    lab = doomed_lab
    with database.running(lab):
        lab.guard(database.WIPED)
        before = lab.machines().keys()
        with database.written_to(lab) as rows:
            old_primary, node = database.instance(lab, "primary")
            assert lab.shell(f"capi-rollout submit --replace {node} --yes --watch --timeout 20m").wait() == 0
            wait_for("the database is healthy", lambda: database.is_healthy(lab), 30)
            new_primary, _ = database.instance(lab, "primary")
    after = lab.machines().keys()
    assert (before - after, len(after - before)) == ({node}, 1)
    claims = lab.workload.get("persistentvolumeclaims")
    assert {each["spec"].get("volumeName") for each in claims} == lab.machines("workers").keys()
    assert new_primary != old_primary
    assert rows["rows"] > 100
    assert rows["promotions"] >= 1
    assert (rows["lost"], rows["fewest instances"], rows["instances"]) == (0, 2, 3)
