"""Runs on a connected cluster. Times are in simulated seconds."""

from datetime import timedelta

import pytest

from guards.simulator import faults
from tests.gate.harness import Cluster, W
from tests.gate.kubelets import Connected

pytestmark = pytest.mark.thorough
HOUR = 3600


def with_a_dead_worker(*changed: str, dead: str = "w-3", skew: int = 0) -> Connected:
    """Return a cluster in which a worker has lost power, and Cluster API does not notice for two hours."""
    cluster = Connected(*changed)
    cluster.skew[dead] = timedelta(seconds=skew)
    cluster.advance(20)
    cluster.stop_controller(2 * HOUR)
    faults.power_loss(cluster, dead)
    return cluster


def test_heartbeats_delay_only_the_first_permit_of_a_pod_whatever_the_clocks_say():
    plain, connected = Cluster("w"), Connected("w")
    connected.skew |= {"w-3": timedelta(days=-400), "cp-1": timedelta(hours=9), "w-4": timedelta(minutes=-3)}
    for cluster in (plain, connected):
        cluster.run(scope="workers").succeeded()
    assert 0 < connected.grants[0].at - plain.grants[0].at <= 14
    assert len(connected.grants) == len(plain.grants) == 3
    for grant, before in zip(connected.grants[1:], W, strict=False):
        usual = plain.grants[W.index(before) + 1].at - plain.judge.removals[before].at
        assert grant.at - connected.judge.removals[before].at <= usual + 1


@pytest.mark.parametrize("skew", [0, 86_400])
@pytest.mark.parametrize("pool", ["w", "cp"])
def test_a_dead_node_that_cluster_api_does_not_report_holds_every_other_machine(pool, skew):
    cluster = with_a_dead_worker(pool, skew=skew)
    run = cluster.run(600)
    assert (run.exit, cluster.grants) == (None, [])
    assert "Node w-3 of Machine w-3 has stopped renewing its Lease" in run.logged("heartbeat")


def test_without_the_mark_the_dead_node_is_missed():
    cluster = with_a_dead_worker("w")
    cluster.marked = False
    cluster.run(60)
    assert cluster.grants[0].machines == ["w-1"]
