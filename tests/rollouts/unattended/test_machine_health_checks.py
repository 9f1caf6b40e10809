"""A MachineHealthCheck deletes a worker only under a permit, and each hold has a way out."""

import json

import pytest

from guards.simulator import faults
from guards.simulator.controllers.health_checks import add_health_check
from guards.simulator.timing import NEVER
from tests.rollouts.unattended.installation import PASS
from tests.rollouts.unattended.recipes import (
    add_check,
    cli,
    follow,
    pages,
    remedies,
    remedy_with,
    settle,
    start,
    type_in,
)
from tests.support.rollouts.harness import LEASE
from tests.support.rollouts.lab import APPROVAL, DAY, HOUR
from tests.support.simulator import permit_edits
from tests.support.simulator.extra_faults import recover

pytestmark = pytest.mark.thorough
TIMEOUT = 120
REPLACE = "--replace w-4"


def checked(install, startup_seconds=0, workers=None, **options):
    """Return a cluster with the workers w-1 to w-3, whose successors are w-4 to w-6. The backstop has seen it."""
    site = install(workers=workers or {"w": 3}, **options)
    site.plan("w-5", provision=300)  # a Node's failure takes 40 s to show
    add_health_check(site, "w", {"cluster.x-k8s.io/deployment-name": "w"}, TIMEOUT, startup_seconds)
    site.live(PASS)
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


def held_pages(site) -> list[str]:
    return [page for page in pages(site) if "[held-worker]" in page]


def stored_request(site) -> dict:
    record = json.loads(site.find("Lease", LEASE).annotations["capi-rollout/request"])
    return {key: value for key, value in record.items() if key not in ("notified", "waiting_since")}


def mark(site, name: str) -> None:
    """Have the health check give up a worker that is Ready."""
    faults.annotate_machine(site, name, "cluster.x-k8s.io/remediate-machine")
    site.schedule_reconcile(site.machine(name).pool)


def back_off(site) -> None:
    """Keep the MachineSet from repeating its DELETE."""
    site.admission.admits_worker_delete = lambda _: False


def is_permitted(site, name: str) -> bool:
    return any(each["name"] == name and "revokedAt" not in each for each in permit_edits.status(site)["permits"])


def finish(site) -> None:
    follow(site, remedy_with(site, "submit"))
    assert settle(site).exit == 0
    assert site.converged


# One dead worker


@pytest.mark.parametrize("options", [{}, {"starts": "lost-events"}, {"has_trigger": False}, {"provider": "kubeadm"}])
def test_dead_worker_is_replaced_unattended(install, options):
    site = checked(install, **options)
    faults.cut_power(site, "w-1")
    site.live(PASS + 120)  # less than `repairAfter` since the backstop's pass
    assert site.removed == ["w-1"]
    assert site.judge.removals["w-1"].permitted
    assert settle(site).exit == 0
    site.live(HOUR)
    assert site.converged
    assert len(site.automatic_runs) == 1
    assert not pages(site)
    assert "replacements" not in permit_edits.status(site)


def test_worker_that_only_reboots_gets_no_run(install):
    site = checked(install)
    faults.cut_power(site, "w-1")
    site.live(TIMEOUT + 90)
    recover(site, "w-1")
    site.live(HOUR)
    assert (site.removed, site.automatic_runs, pages(site)) == ([], [], [])


def test_permit_is_revoked_if_the_worker_returns_before_it_is_used(install):
    site = checked(install)
    back_off(site)
    faults.cut_power(site, "w-1")
    site.live(HOUR, until=lambda: bool(site.grants))
    site.live(PASS)
    assert is_permitted(site, "w-1")
    recover(site, "w-1")
    site.live(60)
    assert not is_permitted(site, "w-1")
    assert settle(site).exit == 0


def test_advice_for_an_outdated_dead_worker_ships_no_commit(install):
    site = checked(install, has_trigger=False)
    site.push("w")
    faults.cut_power(site, "w-2")
    site.live(2 * PASS)
    follow(site, remedy_with(site, "--replace w-2"))
    assert (settle(site).exit, site.removed) == (0, ["w-2"])
    assert not any(machine.up_to_date for machine in site.machines(site.pool("w")))


def test_unused_permit_is_explained_by_the_back_off(install):
    site = checked(install)
    back_off(site)
    faults.cut_power(site, "w-2")
    site.live(HOUR, until=lambda: bool(site.grants))
    site.live(30)
    explained = cli(site, "explain")
    assert ("[back-off]" in explained, "delete-machine" in explained) == (True, False)


def test_failing_check_holds_a_dead_worker_and_pages(install):
    site = checked(install)
    add_check(site, lambda: site.machine("w-1").is_reported_ready())
    faults.cut_power(site, "w-1")
    site.live(6 * HOUR)
    assert site.removed == []
    assert len(site.automatic_runs) == 1
    assert held_pages(site)


@pytest.mark.parametrize("starts", [None, "nothing"])
def test_worker_is_held_if_no_run_can_start_and_an_override_releases_it(install, starts):
    site = checked(install, starts=starts, automaticRuns="trigger")
    faults.cut_power(site, "w-1")
    site.live(HOUR)
    assert site.removed == []
    assert bool(held_pages(site)) == bool(starts)

    type_in(site, remedy_with(site, "gate open")["command"] + " --yes")
    site.live(120)
    assert site.removed == ["w-1"]


def test_persons_repair_run_permits_it(install):
    site = checked(install, starts=None)
    faults.cut_power(site, "w-1")
    site.live(TIMEOUT + 90)
    site.submit(repair="true")
    assert settle(site).exit == 0
    assert site.removed == ["w-1"]


def test_hold_annotation_keeps_the_worker_until_it_is_lifted(install):
    site = checked(install)
    site.hold()
    faults.cut_power(site, "w-1")
    site.live(HOUR)
    assert site.removed == []
    assert held_pages(site)
    site.lift_hold()
    site.live(2 * PASS)
    assert site.removed == ["w-1"]


def test_dead_worker_waits_for_no_window_and_no_approval(install):
    site = checked(install)
    site.settings["windows"] = f"{site.now():%a} 23:00 1h".lower()
    site.settings |= APPROVAL
    faults.cut_power(site, "w-1")
    site.live(2 * PASS)
    assert site.removed == ["w-1"]


# The backstop's run


def test_run_ships_no_waiting_commit(install):
    site = checked(install, workers={"w": 3, "x": 2})
    site.push("x")
    faults.cut_power(site, "w-1")
    site.live(3 * HOUR)
    assert site.removed == ["w-1"]
    assert site.runs[-1].exit == 0


def test_run_takes_no_outdated_worker_that_dies_after_its_own(install):
    site = checked(install, workers={"w": 3, "x": 2})
    site.push("x")
    faults.cut_power(site, "w-1")
    site.until_removed()
    faults.cut_power(site, "x-1")
    site.live(3 * HOUR)
    assert site.removed == ["w-1"]


def test_outdated_worker_is_announced_and_left_to_the_rollout(install):
    site = checked(install)
    site.push("w")
    faults.cut_power(site, "w-1")
    site.live(HOUR)
    assert (site.removed, site.automatic_runs) == ([], [])
    assert any("does not try to delete it" in page for page in held_pages(site))


def test_run_leaves_a_stop_and_the_request(install):
    site = checked(install, workers={"w": 3, "x": 2})
    start(site, "x")
    site.stop()
    site.live(HOUR)
    before = stored_request(site)
    faults.cut_power(site, "w-1")
    site.live(HOUR)
    assert site.removed == ["x-1", "w-1"]
    assert stored_request(site) == before

    site.push("cp")
    site.live(HOUR)
    assert site.removed == ["x-1", "w-1"]


def test_run_acknowledges_no_failure(install):
    site = checked(install, workers={"w": 3, "x": 2})
    site.plan("x-3", provision=HOUR / 2)
    start(site, "x")
    assert settle(site).exit != 0
    site.live(HOUR)
    faults.cut_power(site, "w-1")
    site.live(HOUR)
    assert site.removed == ["x-1", "w-1"]

    site.submit()
    assert "[last-run]" in settle(site).sentence


@pytest.mark.parametrize("ending", ["command", pytest.param("stop", marks=pytest.mark.deep), "terminate", "delete"])
def test_run_that_a_person_has_ended_is_not_started_again(install, ending):
    site = checked(install)
    add_check(site, lambda: True)
    faults.cut_power(site, "w-1")
    site.live(HOUR, until=lambda: bool(site.active and site.active.process))
    site.live(15)
    site.stop() if ending == "command" else getattr(site.active, ending)()
    site.idle(2 * DAY, stride=6 * HOUR)
    assert site.removed == []
    assert held_pages(site)


# An active run


@pytest.mark.parametrize("arguments", [{}, {"pools": "x"}])
def test_run_that_waits_for_a_window_permits_it(install, arguments):
    site = checked(install, workers={"w": 3, "x": 2}, starts=None)
    site.settings["windows"] = f"{site.now():%a} 23:00 1h".lower()
    site.push("x")
    run = site.submit(**arguments)
    site.live(PASS)
    faults.cut_power(site, "w-1")
    site.live(HOUR)
    assert site.removed == ["w-1"]
    assert site.active is run
    assert site.machine("w-4").is_reported_ready()


def test_rollout_goes_on_after_a_successor_that_has_died(install):
    site = checked(install, starts=None)
    add_check(site, lambda: site.machine("w-4") is None or not site.machine("w-4").is_reported_ready())
    start(site, "w")
    site.live(HOUR, until=lambda: site.machine("w-4") is not None and site.machine("w-4").is_reported_ready())
    site.live(30)
    faults.cut_power(site, "w-4")
    assert settle(site).exit == 0
    assert site.removed == ["w-1", "w-4", "w-2", "w-3"]


# A worker that is up


def test_worker_that_is_up_waits_for_a_window(install):
    site = checked(install)
    site.settings["windows"] = f"{site.now():%a} {site.now().hour + 3:02}:00 2h".lower()
    mark(site, "w-1")
    site.live(2 * HOUR)
    assert (site.removed, site.automatic_runs) == ([], [])
    site.live(2 * HOUR)
    assert site.removed == ["w-1"]
    assert site.runs[-1].exit == 0
    assert not pages(site)


def test_workers_that_are_up_go_one_at_a_time(install):
    site = checked(install, maxConcurrentUnavailable="3")
    mark(site, "w-1")
    mark(site, "w-2")
    site.live(2 * HOUR)
    assert site.removed == ["w-1", "w-2"]
    assert site.judge.peak == 1


def test_worker_that_is_up_stays_while_another_is_down(install):
    site = checked(install, workers={"w": 3, "x": 2})
    faults.cut_power(site, "x-1")
    site.live(90)
    mark(site, "w-1")
    site.live(2 * HOUR)
    assert site.removed == []
    assert held_pages(site)


# Possible last copies


def test_two_workers_that_died_together_both_stay_and_finish_by_the_printed_commands(install):
    site = checked(install)
    faults.cut_power(site, "w-1")
    faults.cut_power(site, "w-2")
    site.live(3 * HOUR)
    assert (site.removed, site.automatic_runs) == ([], [])
    for name in ("w-1", "w-2"):
        command = f"--replace {name} --data-exists-elsewhere"
        assert site.advised(command)
        follow(site, remedy_with(site, command))
        assert settle(site).exit == 0
        site.live(HOUR)
        assert site.removed[-1] == name
    assert site.converged


@pytest.mark.parametrize("outage", [90, HOUR], ids=["between two passes", "seen by the backstop"])
def test_worker_stays_after_the_one_that_died_with_it_is_back(install, outage):
    site = checked(install)
    faults.cut_power(site, "w-1")
    faults.cut_power(site, "w-2")
    site.live(outage)
    recover(site, "w-2")
    site.live(3 * HOUR)
    assert site.removed == []
    assert any("Machine w-1" in page for page in held_pages(site))


def test_worker_stays_after_a_person_has_deleted_the_one_that_died_with_it(install):
    site = checked(install)
    faults.cut_power(site, "w-1")
    faults.cut_power(site, "w-2")
    site.live(HOUR)
    site.scale("w", 2)
    faults.delete(site, "w-2")
    site.live(3 * HOUR)
    assert is_kept(site, "w-1")


def test_shared_outage_is_forgotten_once_both_have_recovered(install):
    site = checked(install)
    faults.cut_power(site, "w-1")
    faults.cut_power(site, "w-2")
    site.live(HOUR)
    recover(site, "w-1")
    recover(site, "w-2")
    site.live(HOUR)
    faults.cut_power(site, "w-1")
    site.live(HOUR)
    assert site.removed == ["w-1"]


def test_second_death_revokes_the_permit(install):
    site = checked(install)
    back_off(site)
    faults.cut_power(site, "w-1")
    site.live(HOUR, until=lambda: bool(site.grants))
    faults.cut_power(site, "w-2")
    site.live(60)
    assert not is_permitted(site, "w-1")


def test_dead_worker_stays_while_a_control_plane_machine_is_down(install):
    site = checked(install)
    faults.cut_power(site, "cp-1")
    faults.cut_power(site, "w-1")
    site.live(3 * HOUR)
    assert site.removed == []


@pytest.mark.parametrize("ending", ["failure", "stop", "outage of Argo"])
def test_successor_that_dies_during_the_next_replacement_is_kept(install, ending):
    site = with_dead_successor(install)
    if ending == "stop":
        site.stop()
    elif ending == "outage of Argo":
        site.active.terminate()
        site.argo_is_up = False
    site.live(3 * HOUR)
    assert site.machine("w-4").conditions["OwnerRemediated"].reason == "MachineDeleting"
    assert site.removed == ["w-1", "w-2"]
    assert "[held-worker]" in cli(site, "explain")
    if ending != "outage of Argo":
        assert any("bring w-4 back" in page.lower() and REPLACE in page for page in held_pages(site))


def test_failed_run_names_the_hold_without_a_backstop(install):
    site = with_dead_successor(install, starts=None)
    site.live(HOUR)
    (page,) = held_pages(site)
    assert (REPLACE in page, "capi-rollout explain" in page) == (False, True)  # w-4 had only just failed
    assert cli(site, "explain").count(REPLACE) == 1


def test_worker_is_kept_after_the_replacement_has_closed(install):
    site = with_dead_successor(install, maxConcurrentUnavailable="2")
    site.live(HOUR)
    assert "replacements" not in permit_edits.status(site)
    assert is_kept(site, "w-4")
    assert held_pages(site)


def test_rollout_finishes_once_the_worker_is_back(install):
    site = with_dead_successor(install)
    site.live(HOUR)
    recover(site, "w-4")
    site.live(PASS)
    assert not any(REPLACE in remedy["command"] for remedy in remedies(site))
    finish(site)
    assert site.removed == ["w-1", "w-2", "w-3"]


def test_rollout_finishes_once_a_person_has_replaced_the_worker(install):
    site = with_dead_successor(install)
    site.live(HOUR)
    assert remedies(site)[0]["text"] == "bring w-4 back"
    follow(site, remedy_with(site, REPLACE))
    site.live(HOUR)
    assert not is_kept(site, "w-4")
    finish(site)


def test_worker_that_came_back_only_briefly_is_kept(install):
    site = with_dead_successor(install)
    site.live(HOUR)
    recover(site, "w-4")
    site.next_pass = site.seconds + 60
    site.live(90)
    faults.cut_power(site, "w-4")
    site.live(HOUR)
    assert is_kept(site, "w-4")


def test_worker_is_kept_after_a_stop_whose_replacement_has_not_passed_its_check(install):
    site = checked(install, workers={"w": 3, "x": 2})
    add_check(site, lambda: True)
    start(site, "x")
    site.stop()
    site.live(HOUR)
    faults.cut_power(site, "w-1")
    site.live(HOUR)
    assert is_kept(site, "w-1")
    assert held_pages(site)


# Failed successors


def kill_when_ready(site, name: str, after: float) -> None:
    site.live(3 * HOUR, until=lambda: site.machine(name) is not None and site.machine(name).is_reported_ready())
    site.live(after)
    faults.cut_power(site, name)


@pytest.mark.parametrize("after", [5, HOUR], ids=["during its replacement", "after it"])
def test_second_failed_successor_in_a_row_is_kept_and_pages(install, after):
    site = checked(install)
    faults.cut_power(site, "w-1")
    kill_when_ready(site, "w-4", after)
    site.live(HOUR, until=lambda: "w-4" in site.removed)
    assert not pages(site)
    kill_when_ready(site, "w-5", after)
    site.idle(2 * DAY, stride=6 * HOUR)
    assert site.removed == ["w-1", "w-4"]
    assert any("2 successors in a row" in page and "--replace w-5" in page for page in held_pages(site))


def test_successor_that_works_ends_the_streak(install):
    site = checked(install)
    faults.cut_power(site, "w-1")
    kill_when_ready(site, "w-4", HOUR)
    site.live(2 * HOUR)
    faults.cut_power(site, "w-2")
    kill_when_ready(site, "w-6", HOUR)
    site.live(2 * HOUR)
    assert site.removed == ["w-1", "w-4", "w-2", "w-6"]


def test_successor_that_has_worked_for_days_is_replaced(install):
    site = checked(install)
    faults.cut_power(site, "w-1")
    kill_when_ready(site, "w-4", HOUR)
    site.live(2 * HOUR)
    site.idle(2 * DAY)
    faults.cut_power(site, "w-5")
    site.live(HOUR)
    assert site.removed == ["w-1", "w-4", "w-5"]


# What needs no permit


def test_successor_that_never_had_a_node_is_remediated(install):
    site = checked(install, startup_seconds=600)
    site.plan("w-4", provision=NEVER)
    start(site, "w")
    site.live(HOUR, until=lambda: site.machine("w-5") is not None)
    assert not is_kept(site, "w-4")
    assert not held_pages(site)


def test_open_gate_lets_the_health_check_delete_the_worker(install):
    site = with_dead_successor(install)
    site.live(HOUR)
    cli(site, "gate open --pool w --reason test --yes")
    site.advance(60)
    assert not is_kept(site, "w-4")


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
