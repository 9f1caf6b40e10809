"""A run for a cluster whose config names no provider works with the one that the Cluster has."""

import pytest

from tests.support.rollouts.harness import Cluster

pytestmark = pytest.mark.thorough


@pytest.mark.parametrize("provider", ["talos", "talos-community", "kubeadm"])
def test_every_machine_is_replaced_under_a_permit_and_one_at_a_time(provider: str) -> None:
    cluster = Cluster("cp", "w", provider=provider)
    machines = {machine.name for machine in cluster.machines()}
    cluster.advance(600)
    assert cluster.removed == []

    cluster.run().succeeded()
    assert set(cluster.removed) == machines
    assert all(removal.permitted for removal in cluster.judge.removals.values())
    assert cluster.judge.peak == 1


@pytest.mark.parametrize("provider", ["talos-community", "kubeadm"])
def test_a_policy_that_does_not_hold_the_detected_provider_is_refused(provider: str) -> None:
    cluster = Cluster("w", provider=provider)
    cluster.admission.gates_delete = False
    run = cluster.run()
    assert run.exit != 0
    assert "from an earlier release" in run.sentence
    assert cluster.removed == []


def test_an_upgrade_to_the_community_provider_during_the_run_stays_under_the_gate() -> None:
    cluster = Cluster("cp")
    cluster.on_removal("cp-1", cluster.upgrade_provider)
    cluster.run().succeeded()
    assert [removal.permitted for removal in cluster.judge.removals.values()] == [True] * 3
    assert cluster.judge.peak == 1
