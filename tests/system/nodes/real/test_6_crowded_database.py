"""A rollout of two workers, under three CloudNativePG instances on disks that each replacement wipes."""

import threading
from collections import Counter

import pytest

from tests.system.nodes import database
from tests.system.nodes.lab import Lab, holds, wait_for

pytestmark = pytest.mark.nodes
HELD = 150
"""Seconds for which the hold must last: longer than the run takes to evaluate its preconditions again."""


def has_two_workers(lab: Lab) -> bool:
    workers = lab.machines("workers").values()
    return len(workers) == 2 and not lab.leaving() and all(holds(each, "Available") for each in workers)


def crowded_worker(lab: Lab) -> str:
    pods = lab.workload.get("pods", "-l", "cnpg.io/podRole=instance")
    (node, most), (_, rest) = Counter(each["spec"]["nodeName"] for each in pods).most_common()
    assert (most, rest) == (2, 1)
    return node


def test_the_worker_with_two_instances_is_held_before_its_deletion_and_the_advice_ends_the_rollout(
    doomed_lab: Lab,
) -> None:
    lab = doomed_lab
    lab.management.patch(lab.workers, {"spec": {"replicas": 2}})
    wait_for("two workers are left", lambda: has_two_workers(lab))
    with database.running(lab, instances=3, volumes=2):
        lab.guard(database.WIPED)
        before, crowded = lab.machines("workers"), crowded_worker(lab)
        with database.written_to(lab) as rows:
            lab.change_workers()
            run = lab.shell("capi-rollout submit --scope workers --watch")
            wait_for("the run reports the hold", lambda: "storage-setup" in run.output or not run.is_running, 1800)
            # Cluster API may have chosen the other worker first.
            wait_for("no replacement is under way", lambda: has_two_workers(lab) and database.is_healthy(lab), 1800)
            threading.Event().wait(HELD)
            assert lab.leaving() == []
            assert crowded_worker(lab) == crowded
            assert run.is_running is True

            explanation = lab.shell("capi-rollout explain")
            explanation.wait()
            assert "nodeMaintenanceWindow" in explanation.output
            window = {"nodeMaintenanceWindow": {"inProgress": True, "reusePVC": True}}
            lab.workload.patch("clusters.postgresql.cnpg.io/db", {"spec": window})
            assert run.wait() == 0
            assert database.is_healthy(lab)
    assert before.keys().isdisjoint(lab.machines("workers"))
    assert rows["rows"] > 100
    assert (rows["lost"], rows["instances"]) == (0, 3)
