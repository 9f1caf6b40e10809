"""A permit outlives its run by at most 90 s, and a live run keeps it valid."""

from datetime import datetime

import pytest

from guards.simulator import faults
from guards.simulator.state import COMMUNITY
from tests.support.rollouts.harness import Cluster
from tests.support.simulator import permit_edits

pytestmark = pytest.mark.thorough


@pytest.fixture
def cluster() -> Cluster:
    """Return a cluster whose MachineDeployment controller backs off, so that a permit stays unused."""
    cluster = Cluster("w", workers={"w": 2})
    cluster.back_off()
    return cluster


def expiry(entry: dict) -> datetime:
    return datetime.fromisoformat(entry["expiresAt"])


@pytest.mark.parametrize(("has_clock", "removed"), [(True, []), (False, ["w-1"])])
def test_permit_of_a_lost_pod_removes_nothing_after_90_seconds(cluster: Cluster, has_clock: bool, removed) -> None:
    if not has_clock:
        permit_edits.stop_policy_clock(cluster)
    run = cluster.run(70, scope="workers")
    assert ("permits do not expire" in run.logged("gate")) is not has_clock
    cluster.advance(90)
    cluster.trigger_reconcile("w")
    cluster.advance(700)
    assert (len(cluster.unrevoked), cluster.removed) == (1, removed)


def test_expired_permit_does_not_tie_its_pool_to_a_spec(cluster: Cluster) -> None:
    cluster.run(130, scope="workers")
    cluster.commit("w")
    cluster.advance(10)
    assert len(cluster.records_of_kind("MachineSet")) == 2
    cluster.advance(120)
    cluster.trigger_reconcile("w")
    cluster.advance(10)
    assert (len(cluster.records_of_kind("MachineSet")), cluster.removed) == (3, [])


@pytest.mark.parametrize("interval", ["7s", pytest.param("30s", marks=pytest.mark.deep), "50s", "10m"])
def test_live_run_keeps_its_permit_valid_for_any_poll_interval(cluster: Cluster, interval: str) -> None:
    left = []
    for seconds in range(5, 300, 5):
        cluster.after(seconds, lambda: left.append((expiry(*cluster.unrevoked) - cluster.wall_clock()).total_seconds()))
    cluster.run(300, scope="workers", pollInterval=interval)
    assert len(left) > 50
    assert min(left) >= 20
    assert max(left) <= 90
    assert len(cluster.grants) == 1


def test_renewal_notices_a_pause_that_a_stalled_watch_has_hidden(cluster: Cluster) -> None:
    cluster.silent_watches = True
    cluster.after(10, faults.pause, cluster, "MachineDeployment", "w")
    cluster.run(100, scope="workers")
    assert cluster.grants[0].ended - cluster.grants[0].at <= 61


def test_gated_delete_ignores_the_expiry() -> None:
    cluster = Cluster(provider=COMMUNITY)
    machine, past = cluster.machine("cp-1"), {"expiresAt": "2000-01-01T00:00:00Z"}
    permit_edits.patch(cluster, permits=[{"kind": "Machine", "name": "cp-1", "uid": machine.uid} | past])
    assert cluster.admission.admits_delete(machine) is True
    assert cluster.admission.admits_leaving(machine) is False
