"""A MachineHealthCheck wipes no worker that may have a last copy, and each such hold has a way out."""

import pytest

from guards.simulator import faults
from guards.simulator.controllers.health_checks import add_health_check
from guards.simulator.timing import NEVER
from tests.rollouts.unattended.installation import PASS
from tests.rollouts.unattended.recipes import add_check, cli, follow, pages, remedies, remedy_with, settle, start
from tests.support.rollouts.lab import HOUR
from tests.support.simulator import permit_edits
from tests.support.simulator.extra_faults import recover

pytestmark = pytest.mark.thorough
TIMEOUT = 120
REPLACE = "--replace w-4"


def checked(install, startup_seconds=0, **options):
    """Return a cluster with the workers w-1 to w-3, whose successors are w-4 to w-6."""
    site = install(workers={"w": 3}, **options)
    site.plan("w-5", provision=300)  # a Node's failure takes 40 s to show
    add_health_check(site, "w", {"cluster.x-k8s.io/deployment-name": "w"}, TIMEOUT, startup_seconds)
    return site


def with_dead_successor(install, **options):
    """Let w-4, which has replaced w-1, lose power while w-2 is being replaced."""
    site = checked(install, **options)
    start(site, "w")
    site.until_removed()
    faults.cut_power(site, "w-4")
    return site


def is_kept(site, name: str) -> bool:
    machine = site.machine(name)
    return machine is not None and machine.deleted is None


def finish(site) -> None:
    follow(site, remedy_with(site, "submit"))
    assert settle(site).exit == 0
    assert site.converged


def test_dead_worker_is_remediated_without_a_rollout(install):
    site = checked(install)
    faults.cut_power(site, "w-1")
    site.live(HOUR)
    assert not is_kept(site, "w-1")
    assert site.converged
    assert not pages(site)


def test_dead_worker_is_remediated_after_a_rollout(install):
    site = checked(install, starts=None)
    start(site, "w")
    assert settle(site).exit == 0
    faults.cut_power(site, "w-4")
    site.live(PASS)
    assert not is_kept(site, "w-4")


@pytest.mark.parametrize("ending", ["failure", "stop", "outage of Argo"])
def test_successor_that_dies_during_the_next_replacement_is_kept(install, ending):
    site = with_dead_successor(install)
    if ending == "stop":
        site.stop()
    elif ending == "outage of Argo":
        site.active.terminate()
        site.argo_is_up = False
    site.live(3 * HOUR)
    assert is_kept(site, "w-4")
    assert site.machine("w-4").conditions["OwnerRemediated"].reason == "MachineDeleting"
    assert site.removed == ["w-1", "w-2"]
    assert "[held-worker]" in cli(site, "explain")
    if ending != "outage of Argo":
        assert any(
            "[held-worker]" in page and "bring w-4 back" in page.lower() and REPLACE in page for page in pages(site)
        )


def test_failed_run_names_the_hold_without_a_backstop(install):
    site = with_dead_successor(install, starts=None)
    site.live(HOUR)
    assert any("[held-worker]" in page and REPLACE in page for page in pages(site))


def test_worker_is_kept_after_the_replacement_has_closed(install):
    site = with_dead_successor(install, maxConcurrentUnavailable="2")
    site.live(HOUR)
    status = permit_edits.status(site)
    assert (status.get("replacements"), status["lastCopies"]) == (None, ["w-4"])
    assert is_kept(site, "w-4")
    assert any("[held-worker]" in page for page in pages(site))


def test_second_worker_that_dies_beside_a_held_one_is_kept_until_a_person_replaces_it(install):
    site = with_dead_successor(install, maxConcurrentUnavailable="2")
    site.live(HOUR)
    faults.cut_power(site, "w-5")
    site.live(HOUR)
    assert is_kept(site, "w-5")
    assert site.advised(REPLACE.replace("w-4", "w-5"))

    recover(site, "w-4")
    follow(site, remedy_with(site, REPLACE.replace("w-4", "w-5")))
    site.live(HOUR)
    finish(site)


def test_rollout_finishes_once_the_worker_is_back(install):
    site = with_dead_successor(install)
    site.live(HOUR)
    recover(site, "w-4")
    site.live(PASS)
    assert not any(REPLACE in remedy["command"] for remedy in remedies(site))
    finish(site)
    assert site.removed == ["w-1", "w-2", "w-3"]
    assert "lastCopies" not in permit_edits.status(site)


def test_rollout_finishes_once_a_person_has_replaced_the_worker(install):
    site = with_dead_successor(install)
    site.live(HOUR)
    assert remedies(site)[0]["text"] == "bring w-4 back"
    follow(site, remedy_with(site, REPLACE))
    site.live(HOUR)
    assert not is_kept(site, "w-4")
    finish(site)


def test_open_gate_lets_the_health_check_delete_the_worker(install):
    site = with_dead_successor(install)
    site.live(HOUR)
    permit_edits.patch(site, overrides={"MachineDeployment/w": {"by": "ann", "reason": "test"}})
    site.advance(60)
    assert not is_kept(site, "w-4")


def test_successor_that_was_never_ready_is_remediated(install):
    site = checked(install, startup_seconds=600)
    site.plan("w-4", provision=NEVER)
    start(site, "w")
    site.live(HOUR, until=lambda: site.machine("w-5") is not None)
    assert not is_kept(site, "w-4")
    assert not any("[held-worker]" in page for page in pages(site))


def stopped_in_a_replacement(site):
    start(site, "w")
    site.stop()
    site.live(HOUR)
    assert permit_edits.status(site)["replacements"]


def test_backstop_releases_a_cluster_that_has_recovered_since_its_last_run(install):
    site = checked(install)
    stopped_in_a_replacement(site)
    faults.cut_power(site, "w-4")
    site.live(PASS)
    assert not is_kept(site, "w-4")


def test_backstop_does_not_release_a_replacement_whose_check_has_not_passed(install):
    site = checked(install)
    add_check(site, lambda: not site.removed)
    stopped_in_a_replacement(site)
    faults.cut_power(site, "w-4")
    site.live(HOUR)
    assert is_kept(site, "w-4")


@pytest.mark.parametrize("removals", [1, 3], ids=["first machine", "last machine"])
def test_advised_run_ends_the_hold_of_a_replacement_that_a_terminated_run_has_left(install, removals):
    site = checked(install)
    add_check(site, lambda: True)
    site.push("w")
    site.submit()
    site.until_removed(removals).terminate()
    site.live(HOUR)
    follow(site, remedy_with(site, "--after-machine"))
    settle(site)
    faults.cut_power(site, "w-4")
    site.live(PASS)
    assert not is_kept(site, "w-4")


def test_backstop_does_not_release_a_worker_that_came_back_only_briefly(install):
    site = with_dead_successor(install)
    site.live(HOUR)
    recover(site, "w-4")
    site.next_pass = site.seconds + 60
    site.live(90)
    faults.cut_power(site, "w-4")
    site.live(HOUR)
    assert is_kept(site, "w-4")


def test_next_run_ends_a_release(install):
    site = checked(install)
    stopped_in_a_replacement(site)
    assert permit_edits.status(site)["released"] == ["Cluster/homelab"]
    site.submit()
    site.until_removed()
    faults.cut_power(site, "w-4")
    site.live(HOUR)
    assert is_kept(site, "w-4")


@pytest.mark.parametrize("deleted", ["pool", "Cluster"])
def test_backstop_releases_what_is_being_deleted(install, deleted):
    site = with_dead_successor(install)
    site.live(HOUR)
    record = site.pool("w") if deleted == "pool" else site.cluster
    record.deleted = site.wall_clock()
    site.touch(record)
    assert not site.admission.admits_worker_delete(site.machine("w-4"))
    site.run_pass()
    assert site.admission.admits_worker_delete(site.machine("w-4"))
