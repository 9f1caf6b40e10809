"""Tests of enforce mode while other pools are paused or scaling, and with replacements that keep failing."""

import pytest

from guards.simulator import faults
from guards.simulator.timing import NEVER
from tests.support.rollouts.harness import CP, NEW, Cluster

pytestmark = pytest.mark.thorough


def test_paused_pool_gets_no_permit_and_does_not_block_later_pools() -> None:
    cluster = Cluster("a", "b", workers={"a": 2, "b": 2})
    faults.pause(cluster, "MachineDeployment", "a")
    run = cluster.run()
    assert sorted(cluster.removed) == ["b-1", "b-2"]
    assert run.exit == 4
    assert "[paused]" in run.sentence
    faults.resume(cluster, "MachineDeployment", "a")
    cluster.run(acknowledge="true").succeeded()


def test_worker_pool_with_nothing_to_replace_may_use_max_surge_and_scale_during_an_upgrade() -> None:
    cluster = Cluster()
    cluster.change_pool_spec("w", max_surge=1, max_unavailable=0)
    cluster.change_pool_spec("cp", version=NEW)
    cluster.after(20, cluster.scale, "w", 6)
    cluster.run().succeeded()
    assert cluster.removed == CP


def test_run_times_out_if_new_machines_keep_failing_to_boot_and_being_recreated() -> None:
    cluster = Cluster("w")
    for number in range(4, 40):
        cluster.plan(f"w-{number}", boot=NEVER)

    def health_check() -> None:
        for machine in cluster.machines():
            if machine.node is None and not machine.deleted:
                faults.delete(cluster, machine.name)
        cluster.after(120, health_check)

    health_check()
    assert cluster.run(seconds=1200).exit == 4
