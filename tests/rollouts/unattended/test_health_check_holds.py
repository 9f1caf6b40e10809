"""A stop, or a sign of a shared outage, keeps a worker from its MachineHealthCheck in every run."""

import pytest

from guards.shared.naming import DELETE_MACHINE
from guards.simulator import faults
from tests.rollouts.unattended import test_control_plane_health_checks as control_plane
from tests.rollouts.unattended.installation import PASS
from tests.rollouts.unattended.recipes import add_check, cli, follow, pages, remedy_with, settle, start, type_in
from tests.rollouts.unattended.test_machine_health_checks import back_off, checked, held_pages, is_permitted, mark
from tests.support.rollouts.lab import DAY, HOUR
from tests.support.simulator.extra_faults import recover

pytestmark = pytest.mark.thorough


def stopped_deletion(install, fault=faults.cut_power):
    site = checked(install)
    back_off(site)
    fault(site, "w-1")
    site.live(HOUR, until=lambda: bool(site.grants))
    site.stop()
    site.live(60)
    assert not is_permitted(site, "w-1")
    del site.admission.admits_worker_delete
    site.live(2 * PASS)
    return site


def lost_lease(install):
    site = checked(install)
    site.lose_lease()
    site.live(PASS)
    faults.cut_power(site, "w-1")
    site.live(2 * PASS)
    return site


def harmless_edit(site):
    site.push_replicas("cp", 3)
    site.control_plane.generation += 1
    site.touch(site.control_plane)
    site.send_event()


@pytest.mark.parametrize("prepare", [stopped_deletion, lost_lease])
@pytest.mark.parametrize("edit", [harmless_edit, lambda site: site.push("cp")], ids=["harmless edit", "commit"])
def test_triggered_run_keeps_the_worker(install, prepare, edit):
    site = prepare(install)
    edit(site)
    site.live(HOUR)
    assert site.removed == []


def test_run_of_the_other_scope_keeps_the_worker_and_its_stop(install):
    site = stopped_deletion(install, mark)
    site.submit(scope="control-plane")
    assert settle(site).exit == 0
    site.live(DAY + HOUR)
    assert site.removed == []


def test_run_for_another_worker_keeps_the_one_whose_deletion_was_stopped(install):
    site = stopped_deletion(install, mark)
    faults.cut_power(site, "w-2")
    site.live(2 * HOUR)
    assert site.removed == ["w-2"]


def test_harmless_edit_keeps_the_member_whose_removal_was_stopped(install):
    site = control_plane.checked(install)
    control_plane.block_the_provider(site)
    faults.cut_power(site, "cp-2")
    site.live(HOUR, until=lambda: control_plane.is_permitted(site))
    site.stop()
    site.live(60)
    del site.admission.admits_leaving
    site.live(2 * PASS)
    harmless_edit(site)
    site.live(HOUR)
    assert site.removed == []


@pytest.mark.parametrize(("prepare", "cause"), [(stopped_deletion, "has stopped"), (lost_lease, "Lease was lost")])
def test_submit_says_that_it_releases_the_worker(install, prepare, cause):
    site = prepare(install)
    assert cause in held_pages(site)[-1]
    assert "backstop's next pass" not in cli(site, "explain")
    assert "1 machine of MachineDeployment w: w-1" in type_in(site, "capi-rollout submit --cluster homelab")
    assert (settle(site).exit, site.removed) == (0, ["w-1"])


def test_worker_stays_if_its_partner_is_scaled_away_between_two_passes(install):
    site = checked(install)
    faults.cut_power(site, "w-1")
    faults.cut_power(site, "w-2")
    site.live(145)
    site.scale("w", 2)
    faults.delete(site, "w-2")
    site.live(2 * HOUR)
    assert site.removed == ["w-2"]
    assert "w-1" in held_pages(site)[-1]


def test_worker_stays_if_its_partner_returns_before_the_failure_is_reported(install):
    site = checked(install)
    faults.cut_power(site, "w-2")
    site.live(240)
    faults.cut_power(site, "w-1")
    site.live(20)
    recover(site, "w-2")
    site.live(2 * HOUR)
    assert site.removed == []


def test_explain_announces_the_wipe_and_its_advice_prevents_it(install):
    site = checked(install)
    faults.cut_power(site, "w-1")
    site.live(240)
    explained = cli(site, "explain")
    assert ("backstop's next pass" in " ".join(explained.split()), "gate open" in explained) == (True, False)
    follow(site, remedy_with(site, "skip-remediation"))
    site.live(4 * PASS)
    assert site.removed == []


def test_replacement_of_a_held_worker_pages_nobody(install):
    site = checked(install)
    faults.cut_power(site, "w-1")
    faults.cut_power(site, "w-2")
    site.live(HOUR)
    before = pages(site)
    follow(site, remedy_with(site, "--replace w-1"))
    site.live(60, until=lambda: bool(site.removed))
    assert (site.removed, pages(site)) == (["w-1"], before)


def test_retry_keeps_a_worker_that_was_marked_before_the_stop(install):
    site = checked(install)
    add_check(site, lambda: site.machine("cp-4") is None or site.machine("cp-4").deleted is not None)
    start(site, "cp")
    site.live(300)
    mark(site, "w-1")
    site.live(400)
    site.stop()
    site.live(PASS)
    site.push("cp", is_lost=True)
    site.stop()
    faults.annotate_machine(site, "cp-4", DELETE_MACHINE, "true")
    site.submit(repairMachines="cp-4")
    site.live(HOUR)
    assert site.removed == ["cp-1", "cp-4"]


def test_worker_stays_if_its_partner_is_scaled_away_before_the_failure_is_reported(install):
    site = checked(install)
    faults.cut_power(site, "w-2")
    site.live(100)
    faults.cut_power(site, "w-1")
    site.live(20)
    site.scale("w", 2)
    faults.delete(site, "w-2")
    site.live(HOUR)
    assert site.removed == ["w-2"]
