"""A commit changes several pools, and breaks a StatefulSet's member in only some. Its revert begins with those."""

import pytest

from tests.rollouts.explaining import WithAnOperator
from tests.support.rollouts.lab import HOUR, canary
from tests.support.workloads import WithWorkloads, controller, node, pod

pytestmark = [pytest.mark.thorough, pytest.mark.poll_lag(10)]


class Database(WithWorkloads, WithAnOperator):
    """Each worker has one member, which crashes on the Nodes in `crashing`."""

    def __init__(self, pools, *crashing):
        self.size = 2 * len(set(pools) - {"cp"})
        super().__init__(*pools, workers={pool: 2 for pool in pools if pool != "cp"})
        self.changed_pools = pools
        self.crashing = set(crashing)

    def installed(self):
        return super().installed() | {"preconditions": "workloads"}

    def workload_objects(self):
        workers = [name for name in self.node_names() if not name.startswith("cp")]
        database = controller("StatefulSet", "db", replicas=self.size, ready=len(set(workers) - self.crashing))
        pods = [pod(database, name, ready=name not in self.crashing) for name in workers]
        return [database, *map(node, self.node_names()), *pods]

    def stop_and_revert(self):
        self.stop_run()
        for pool in self.changed_pools:
            self.revert(pool)
        self.advance(5)
        self.removed_before = len(self.removed)

    @property
    def reverted(self):
        return self.removed[self.removed_before :]


@pytest.mark.parametrize(
    ("pools", "order", "broken", "expected"),
    [
        pytest.param("wx", "w,x", "x-3", ["x-3", "w-3", "w-4"], marks=pytest.mark.deep),
        ("wx", "x,w", "w-3", ["w-3", "x-3", "x-4"]),
        ("wxy", "w,x,y", "y-3", ["y-3", "w-3", "w-4", "x-3", "x-4"]),
    ],
)
def test_revert_takes_the_broken_successor_first_and_then_follows_the_order(pools, order, broken, expected):
    lab = Database(pools, broken)
    lab.run(1500, workerOrder=order)
    lab.stop_and_revert()
    pages = len(lab.urgent)
    lab.run(workerOrder=order).succeeded()
    assert lab.reverted == expected
    assert lab.urgent[pages:] == []


def test_budget_of_two_lets_no_healthy_machine_go_before_the_broken_one():
    lab = Database("wx", "x-3")
    lab.run(900)
    lab.stop_and_revert()
    first_pools = []
    lab.before_first_grant(
        lambda: lab.after(0.01, lambda: first_pools.extend(each.pool.name for each in lab.grants[3:]))
    )
    lab.run(maxConcurrentUnavailable="2").succeeded()
    assert first_pools == ["x"]
    assert lab.reverted == ["x-3", "w-3", "w-4"]


def test_healthy_successor_whose_comparison_fails_for_a_pod_elsewhere_does_not_go_first():
    lab = Database("wx", "x-3")
    lab.plan("w-3", boot=120)
    lab.run(900, maxConcurrentUnavailable="2")
    assert len(lab.records) == 2
    lab.stop_and_revert()
    lab.run().succeeded()
    assert lab.reverted == ["x-3", "w-3"]


@pytest.mark.poll_lag(0)
@pytest.mark.parametrize("moment", ["starting", "ready"])
def test_revert_after_a_stop_before_the_fault_was_seen(moment):
    lab = Database("wx", "x-3")
    lab.run(until=lambda: lab.is_ready("x-3") if moment == "ready" else "x-3" in lab.node_names())
    lab.stop_and_revert()
    lab.run().succeeded()
    assert lab.reverted == ["x-3", "w-3", "w-4"]


def test_revert_that_is_stopped_in_the_middle_finishes():
    lab = Database("wx", "x-3")
    lab.run(1500)
    lab.stop_and_revert()
    lab.run(until=lambda: lab.reverted)
    lab.rerun().succeeded()
    assert lab.reverted == ["x-3", "w-3", "w-4"]


def test_two_pools_with_broken_successors_do_not_wait_for_each_other():
    lab = Database("wx", "w-3", "x-3")
    lab.run(900, maxConcurrentUnavailable="2")
    lab.stop_and_revert()
    lab.run().succeeded()
    assert lab.reverted == ["w-3", "x-3"]


def test_pool_whose_next_machine_is_broken_precedes_one_whose_controller_takes_a_healthy_one():
    lab = Database("wx", "x-3")
    lab.run(1500)
    lab.crashing.add("w-4")
    lab.stop_and_revert()
    lab.run(900)
    assert lab.reverted[0] == "x-3"


def test_run_waits_without_a_timeout_while_the_broken_pool_soaks():
    lab = Database("wx", "x-3")
    soak = canary("x", soak="30m")
    lab.run(900, **soak)
    lab.stop_and_revert()
    lab.run(3 * HOUR, **soak).succeeded()
    assert lab.reverted == ["x-3", "w-3", "w-4"]


def test_revert_that_covers_the_control_plane_still_begins_with_the_broken_successor():
    lab = Database(("cp", "w", "x"), "x-3")
    lab.run(2400)
    lab.stop_and_revert()
    pages = len(lab.urgent)
    lab.run(stuckAfter="4m").succeeded()
    assert lab.urgent[pages:] == []
    assert lab.reverted == ["x-3", "cp-4", "cp-5", "cp-6", "w-3", "w-4"]
