"""Only a worker that never had a Node is removed without regard to checks, soak, window and approval."""

import pytest

from guards.shared.naming import DELETE_MACHINE
from guards.simulator import faults
from guards.simulator.timing import NEVER
from tests.support.rollouts.lab import APPROVAL, CLOSED_WINDOW, LONG_SOAK, REPAIR, Lab
from tests.support.simulator import gaps

HOLDS = {"check": {}, "window": {"windows": CLOSED_WINDOW}, "approval": APPROVAL}
each_hold = pytest.mark.parametrize("hold", HOLDS)


def held(lab: Lab, hold: str) -> dict[str, str]:
    if hold == "check":
        lab.check(lambda: False, skip_for_repair=True)
    return HOLDS[hold]


def with_hostless_worker(*changed: str) -> Lab:
    """Return a simulated cluster in which w-4 is outdated and has never had a server."""
    lab = Lab()
    lab.change_pool_spec("w", replicas=4)
    lab.advance(60)
    lab.commit("w", *changed)
    lab.advance(3)
    return lab


def with_unregistered_worker(*changed: str) -> Lab:
    """Return a simulated cluster in which w-4, added by a scale-up, is outdated and has a host but no nodeRef."""
    lab = Lab()
    lab.plan("w-4", boot=NEVER)
    lab.scale("w", 4)
    lab.advance(15)
    lab.commit("w", *changed)
    lab.advance(3)
    return lab


@each_hold
def test_worker_without_a_host_is_removed_without_waiting_for_a_health_check_a_window_or_an_approval(hold):
    lab = with_hostless_worker()
    lab.run(100, **held(lab, hold))
    assert (lab.permitted, lab.removed) == (["w-4"], ["w-4"])


def test_worker_that_never_got_a_host_can_be_removed_while_a_control_plane_machine_is_being_replaced():
    lab = with_hostless_worker("cp")
    lab.nudges = False
    lab.check(lambda: False)
    faults.delete(lab, "cp-1")
    lab.run(100, until=lambda: lab.grants, **LONG_SOAK)
    assert lab.permitted == ["w-4"]


def test_no_permit_is_granted_for_a_hostless_worker_if_cluster_api_would_delete_a_healthy_one_first():
    lab = with_hostless_worker()
    faults.annotate_machine(lab, "w-2", DELETE_MACHINE)
    lab.run(100, **held(lab, "check"))
    assert lab.grants == []


@each_hold
def test_removing_a_worker_with_a_host_but_no_node_still_waits_for_checks_windows_and_approval(hold):
    lab = with_unregistered_worker()
    lab.advance(2 * REPAIR)
    lab.run(100, **held(lab, hold))
    assert lab.grants == []


def test_worker_that_never_registered_a_node_is_replaced_first_once_it_counts_as_broken():
    lab = with_unregistered_worker()
    lab.check()
    lab.run(280, until=lambda: lab.grants)
    assert lab.permitted == ["w-4"]
    assert lab.grants[0].at >= REPAIR


@each_hold
@pytest.mark.parametrize("status", [(), (gaps.ALL_CONDITIONS, gaps.ADDRESSES)], ids=["providerID mismatch", "restore"])
def test_worker_that_lost_its_node_ref_must_still_wait_for_health_checks_windows_and_approval(status, hold):
    lab = Lab("w")
    lab.lose_node_reference("w-3")
    gaps.lose(lab, lab.machine("w-3"), *status)
    lab.advance(2 * REPAIR)
    lab.run(100, **held(lab, hold))
    assert lab.grants == []


def test_failing_health_check_blocks_removing_a_worker_whose_status_was_lost_in_a_restore():
    """Check that a restored worker with an empty status waits for a failing health check.

    Only `spec.providerID` shows that it has a host.
    """
    lab = Lab("w")
    machine = lab.machine("w-1")
    machine.conditions, machine.status_stale_until_second = {}, NEVER
    lab.touch(machine)
    lab.restore_with_new_uids()
    faults.annotate_machine(lab, "w-1", DELETE_MACHINE)
    lab.run(200, **held(lab, "check"))
    assert lab.grants == []


@pytest.mark.parametrize("hold", ["check", "window"])
def test_removing_a_control_plane_machine_without_a_node_waits_for_checks_and_a_maintenance_window(hold):
    """Check that a control-plane machine without a Node waits for the health check and window.

    The community Talos provider would delete it, although it is a voting etcd member.
    """
    lab = Lab("cp", provider="talos-community")
    lab.lose_node_reference("cp-1")
    lab.advance(2 * REPAIR)
    lab.run(100, controlPlaneProvider="talos-community", **held(lab, hold))
    assert lab.grants == []


def test_failing_check_blocks_the_removal_of_a_control_plane_machine_even_if_it_never_got_a_host():
    lab = Lab(control_planes=4, provider="talos-community")
    lab.change_pool_spec("cp", replicas=5)
    lab.advance(60)
    lab.commit("cp")
    faults.annotate_machine(lab, "cp-5", DELETE_MACHINE)
    lab.run(100, controlPlaneProvider="talos-community", **held(lab, "check"))
    assert lab.grants == []
