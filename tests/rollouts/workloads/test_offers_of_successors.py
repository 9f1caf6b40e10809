"""Successors that are Ready but cordoned cost one machine."""

import re

import pytest

from tests.rollouts.workloads.stacks import MINUTE, Stack
from tests.support.workload_cluster import Host

pytestmark = pytest.mark.thorough

A_WHILE = 4 * MINUTE


@pytest.fixture
def cordon(monkeypatch):
    def cordon_nodes(where):
        drained = Host.is_cordoned.fget
        monkeypatch.setattr(Host, "is_cordoned", property(lambda host: where(host) or drained(host)))

    return cordon_nodes


@pytest.fixture
def held(cordon):
    cordon(lambda host: host.is_upgraded)
    lab = Stack("w", workers={"w": 2})
    lab.run(A_WHILE)
    lab.assert_held(["w-1"], "kubectl uncordon w-3")
    return lab


def test_cordon_costs_one_machine_of_the_control_plane(cordon):
    cordon(lambda host: host.is_upgraded)
    lab = Stack("cp", provider="kubeadm")
    lab.run(2 * A_WHILE)
    lab.assert_held(["cp-1"], "is cordoned")


def test_hold_outlasts_a_stop_and_prints_one_waiver(held):
    held.rerun(A_WHILE)
    held.assert_held(["w-1"])
    assert set(re.findall(r"workload/[\w./-]*\w", held.advice())) == {"workload/cordon"}
    held.rerun(A_WHILE, waive="workload/cordon")
    assert held.removed == ["w-1", "w-2"]


def test_revert_finishes(held):
    held.change(held.revert, "w").succeeded()
    assert held.removed == ["w-1", "w-3"]


def test_cordon_that_ends_soon_after_the_node_is_ready_pages_nobody(cordon):
    lab = Stack("w", workers={"w": 2})
    cordon(lambda host: host.is_upgraded and lab.seconds < host.joined + 3 * MINUTE)
    lab.run().succeeded()
    assert lab.removed_at("w-2") > lab.apps.hosts["w-3"].joined + 3 * MINUTE
    assert not lab.urgent
