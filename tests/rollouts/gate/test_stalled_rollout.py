"""A rollout that has waited for a spare host finishes by the steps of the installation page."""

import pytest

from guards.simulator import faults
from tests.support.rollouts.harness import CP, Cluster, W

pytestmark = [pytest.mark.thorough, pytest.mark.parametrize("provider", ["talos", "kubeadm"])]
TIMEOUTS = {"controlPlaneTimeout": "45m", "workersTimeout": "45m"}


def stalled_then_gated(provider: str) -> Cluster:
    cluster = Cluster(provider=provider)
    cluster.admission.has_binding = False
    cluster.change_pool_spec("cp", max_surge=1, config="cp-2")
    cluster.change_pool_spec("w", max_surge=1, max_unavailable=0, config="w-2")
    cluster.advance(3600)
    assert [machine.name for machine in cluster.machines() if not machine.is_serving] == ["cp-4", "w-4"]
    cluster.admission.has_binding = True
    return cluster


def edit_strategies(cluster: Cluster, **workers: str) -> None:
    cluster.change_pool_spec("cp", max_surge=0)
    cluster.change_pool_spec("w", max_surge=0, max_unavailable=1, **workers)
    cluster.advance(600)
    assert cluster.removed == []
    faults.delete(cluster, "cp-4")
    cluster.advance(120)


def test_refused_run_says_that_the_gate_comes_first_and_the_next_one_finishes(provider):
    cluster = stalled_then_gated(provider)
    refused = cluster.run(controlPlaneProvider=provider)
    assert refused.exit == 3
    assert "set maxSurge to 0 in git, but if a rollout is pending, install the gate first" in refused.sentence

    edit_strategies(cluster)
    cluster.run(controlPlaneProvider=provider, **TIMEOUTS).succeeded()
    assert cluster.removed == ["cp-4", *CP, *W]
    assert cluster.converged


def test_run_that_starts_before_the_extra_machine_is_deleted_names_it_and_then_finishes(provider):
    cluster = stalled_then_gated(provider)
    cluster.change_pool_spec("cp", max_surge=0)
    cluster.change_pool_spec("w", max_surge=0, max_unavailable=1)
    cluster.after(600, faults.delete, cluster, "cp-4")
    run = cluster.run(controlPlaneProvider=provider, **TIMEOUTS)
    run.succeeded()
    advice = {"talos": "is an extra Machine without a host", "kubeadm": "is unavailable, but the controller may remove"}
    assert f"Machine cp-4: {advice[provider]}" in run.log
    assert cluster.removed == ["cp-4", *CP, *W]


def test_revert_removes_the_extra_worker_and_no_other(provider):
    cluster = stalled_then_gated(provider)
    edit_strategies(cluster, config="w-1")
    cluster.run(controlPlaneProvider=provider, **TIMEOUTS).succeeded()
    assert sorted(cluster.removed) == [*CP, "cp-4", "w-4"]
    assert cluster.converged
