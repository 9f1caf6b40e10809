"""The simulated KubeadmControlPlane controller does what the real one does, under the gate and without a run."""

from threading import Event

import pytest

from guards.shared.naming import DELETE_MACHINE
from tests.support.simulator.kubeadm import OTHER_HOOK
from tests.system.cluster.gate.support.lab import CP, NewLab
from tests.system.cluster.gate.support.layout import KUBEADM
from tests.system.cluster.gate.support.twins import Twins

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]


@pytest.fixture
def twins(new_lab: NewLab) -> Twins:
    return Twins(new_lab({CP: 3}, layout=KUBEADM))


def test_machine_that_is_off_blocks_a_gated_rollout_until_it_is_marked_and_permitted(twins: Twins) -> None:
    twins.upgrade()
    twins.assert_agree(1, 2, 3)
    twins.set_node(2, "Unknown")
    twins.assert_agree(1, 2, 3)
    twins.permit(1)
    twins.assert_agree(1, 2, 3)
    twins.annotate(2, DELETE_MACHINE, "")
    twins.permit(2)
    twins.assert_agree(1, 3, 4)


def test_gated_rollout_replaces_the_oldest_machine_for_each_permit(twins: Twins) -> None:
    twins.assert_agree(1, 2, 3)
    twins.upgrade()
    twins.permit(3)
    twins.assert_agree(1, 2, 3)
    for number in (1, 2, 3):
        twins.permit(number)
        twins.assert_agree(number + 1, number + 2, number + 3)
    assert twins.real_counts() == twins.recording.counts


def test_node_that_is_not_ready_neither_goes_first_nor_blocks_the_others(twins: Twins) -> None:
    twins.set_node(2, "False")
    twins.upgrade()
    twins.permit(2)
    twins.assert_agree(1, 2, 3)
    twins.permit(1)
    twins.assert_agree(2, 3, 4)


def test_etcd_hook_waits_for_another_hook_and_a_successor_for_a_machine_that_is_off(twins: Twins) -> None:
    """The members of the test cluster's etcd stay up, so the simulated one needs five to let one of them go."""
    twins.scale(5)
    twins.assert_agree(1, 2, 3, 4, 5)
    twins.annotate(1, OTHER_HOOK, "")
    twins.delete_by_hand(1)
    twins.assert_agree(1, 2, 3, 4, 5)
    twins.set_node(2, "Unknown")
    twins.assert_agree(1, 2, 3, 4, 5)
    twins.annotate(1, OTHER_HOOK, None)
    twins.assert_agree(2, 3, 4, 5)
    twins.set_node(2, "True")
    twins.assert_agree(2, 3, 4, 5, 6)
    twins.scale(3)
    twins.assert_agree(2, 3, 4, 5, 6)
    twins.permit(2)
    twins.assert_agree(3, 4, 5, 6)


def test_successor_without_a_node_blocks_the_rollout(twins: Twins) -> None:
    twins.use_template_that_never_joins()
    twins.permit(1)
    twins.assert_agree(2, 3, 4)
    twins.permit(2)
    twins.assert_agree(2, 3, 4)


def test_controller_backs_off_after_rejected_deletes(twins: Twins) -> None:
    """The delays double, so the count hardly depends on timing. A retry every few seconds would exceed it."""
    lab = twins.lab
    twins.upgrade()
    twins.simulated.advance(75)
    Event().wait(75)
    events = [each for each in lab.management.list("events", lab.namespace) if each["reason"] == "FailedScaleDown"]
    assert sum(each["count"] for each in events) == pytest.approx(
        twins.simulated.control_plane.failed_reconcile_count, abs=1
    )
