"""`submit --replace` of the Node of a CloudNativePG primary with an asynchronous replica, without Cluster API's drain.

The lab has 1 + 2 machines of one Kubernetes version. With KEEP_LAB=1, it stays for the next attempt.
"""

import json
import os
from collections.abc import Iterator

import pytest

from ci.cluster.kind.offline import upgradable
from ci.cluster.nodes import lab as nodes
from guards.shared.naming import SKIP_DRAIN
from tests.system.nodes import database
from tests.system.nodes.lab import Lab, log, wait_for
from tests.system.nodes.observation import Figures

pytestmark = [pytest.mark.nodes, pytest.mark.timeout(3600)]
NAME = "undrained"
WAIVED = "preconditions: {images: false, nodeTest: false, waive: [undrained-node]}"


@pytest.fixture
def lab(management: None) -> Iterator[Lab]:
    upgradable.provide_database()
    nodes.create(NAME, upgradable.WITH_DATABASE, control_planes=1, workers=2)
    lab = Lab(NAME)
    lab.wait_until_settled(3)
    with database.running(lab, instances=2, is_synchronous=False):
        yield lab
    if not os.environ.get("KEEP_LAB"):
        nodes.remove(NAME)


def replace_the_primary(lab: Lab, *lines: str) -> Figures:
    """Replace its machine while rows are written, and return their figures."""
    lab.guard(database.WIPED, *lines)
    old_primary, node = database.instance(lab, "primary")
    lab.management("annotate", "machine", node, f"{SKIP_DRAIN}=true")
    with database.written_to(lab) as rows:
        command = lab.shell(f"capi-rollout submit --replace {node} --yes --watch --timeout 20m")
        wait_for(f"{node} is being deleted", lambda: node in lab.leaving() or node not in lab.machines(), 900)
        primary = lab.workload.get("clusters.postgresql.cnpg.io/db")["status"]["currentPrimary"]
        assert command.wait() == 0
        wait_for("the database is healthy", lambda: database.is_healthy(lab), 60)
    assert node not in lab.machines()
    return rows | {"switched before the deletion": int(primary != old_primary)}


def test_run_switches_the_primary_over_and_loses_no_acknowledged_write(lab: Lab) -> None:
    drained = replace_the_primary(lab)
    log(f"with the run's drain: {json.dumps(drained)}")
    assert drained["rows"] > 100
    assert (drained["switched before the deletion"], drained["lost"], drained["instances"]) == (1, 0, 2)
    assert not any(node["spec"].get("unschedulable") for node in lab.workload.get("nodes"))

    # Whether a failover loses rows depends on the replica's lag at that instant, so that is only reported.
    undrained = replace_the_primary(lab, WAIVED)
    log(f"without the run's drain: {json.dumps(undrained)}")
    assert undrained["promotions"] >= 1
