"""A Kubernetes minor upgrade of all six machines, under CloudNativePG on disks that each replacement wipes."""

import threading
from collections.abc import Iterator

import pytest

from ci.cluster.kind.offline import upgradable
from ci.cluster.nodes import lab as nodes
from ci.cluster.settings import pins
from tests.system.nodes import database
from tests.system.nodes.lab import Lab, log, wait_for
from tests.system.nodes.observation import observed

pytestmark = pytest.mark.nodes
OLD, NEW = pins()["K8S_PREVIOUS_VERSION"], pins()["K8S_VERSION"]
STUCK = 120
"""Seconds for which a drain must stay blocked to count as stuck: several times what a replacement takes."""


@pytest.fixture
def lab(outdated_lab: Lab) -> Iterator[Lab]:
    assert kubelets(outdated_lab) == [OLD] * 6
    with database.running(outdated_lab):
        yield outdated_lab


def kubelets(lab: Lab) -> list[str]:
    return sorted(each["status"]["nodeInfo"]["kubeletVersion"] for each in lab.workload.get("nodes"))


def claimed_nodes(lab: Lab) -> set[str]:
    """Return the Nodes that the database's claims are bound to. A volume has its Node's name."""
    return {each["spec"].get("volumeName", "") for each in lab.workload.get("persistentvolumeclaims")}


def test_without_the_gate_the_upgrade_loses_an_instance_and_gets_stuck(lab: Lab) -> None:
    """Nothing replaces the instance of the first worker, so the operator's budgets block the drain of the second."""
    before = lab.machines("workers").keys()
    with observed(lab), database.written_to(lab) as rows:
        lab.upgrade(upgradable.CURRENT, NEW)
        wait_for("the control plane and one worker are upgraded", lambda: kubelets(lab).count(NEW) >= 4, 1200)
        blocked = wait_for("the next worker is being drained", lab.leaving)
        threading.Event().wait(STUCK)
        assert lab.leaving() == blocked
    log(lab.management("get", "machines") + lab.workload("get", "clusters.postgresql.cnpg.io,pods,pdb", "-owide"))
    assert kubelets(lab) == [OLD] * 2 + [NEW] * 4
    assert (claimed_nodes(lab), rows["instances"], rows["lost"]) == (before, 2, 0)
    nodes.remove(lab.name)


def test_with_one_storage_line_the_upgrade_finishes_and_loses_no_committed_row(lab: Lab) -> None:
    lab.guard(database.WIPED)
    before = lab.machines()
    with observed(lab) as figures, database.written_to(lab) as rows:
        lab.upgrade(upgradable.CURRENT, NEW)
        assert lab.shell("capi-rollout submit --watch").wait() == 0
        assert database.is_healthy(lab)
    assert before.keys().isdisjoint(lab.machines())
    assert kubelets(lab) == [NEW] * 6
    assert lab.workload("get", "--raw=/version").count(NEW) == 1
    assert claimed_nodes(lab) == lab.machines("workers").keys()
    assert (figures["fewest nodes"], figures["fewest voters"]) == (5, 2)
    assert rows["rows"] > figures["seconds"] / 2
    assert rows["promotions"] >= 1
    assert (rows["lost"], rows["fewest instances"], rows["instances"]) == (0, 2, 3)
    database.remove(lab)
