"""Each recipe that ends a run leads to the end of the rollout, and pages nobody for doing as it says."""

import pytest

from guards.exits import Exit
from guards.simulator import faults
from tests.rollouts.unattended.installation import PASS
from tests.rollouts.unattended.recipes import (
    WithDaemonSet,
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
from tests.support.rollouts.harness import CP
from tests.support.rollouts.lab import APPROVAL, HOUR
from tests.support.simulator.extra_faults import recover

pytestmark = pytest.mark.thorough
MARK = "kubectl -n default annotate machines.cluster.x-k8s.io w-2 cluster.x-k8s.io/skip-remediation"


def failing_on_the_first_successor(install, **options):
    site = install(**options)
    add_check(site, lambda: not site.removed or len(site.removed) > 1)
    start(site, "cp")
    site.live(PASS)
    return site


@pytest.mark.parametrize("fix", ["correction", "revert"])
def test_retry_of_a_control_plane_machine_finishes_the_rollout(install, fix):
    site = failing_on_the_first_successor(install)
    site.push("cp") if fix == "correction" else site.push_revert("cp")
    site.live(120)
    since = site.seconds
    follow(site, remedy_with(site, "--replace cp-4"))
    assert (settle(site).exit, site.removed) == (0, ["cp-1", "cp-4"])
    if fix == "correction":
        follow(site, remedy_with(site, " submit "))
        assert settle(site).exit == 0
    assert site.removed == ["cp-1", "cp-4", *(["cp-2", "cp-3"] if fix == "correction" else [])]
    site.live(2 * PASS)
    assert (site.converged, pages(site, since)) == (True, [])


def test_a_run_makes_way_only_for_a_persons_retry_of_its_outdated_successor(install):
    site = failing_on_the_first_successor(install)
    run = site.active
    site.submit(repairMachines="cp-4")
    site.live(PASS)
    assert site.active is run  # the successor is up to date, so the retry would be refused
    site.runs[-1].terminate()
    site.push("cp")
    site.submit()
    site.submit(repairMachines="cp-2")
    site.submit(repairMachines="cp-4", repair="true")
    site.live(PASS)
    assert (site.active, site.removed) == (run, ["cp-1"])


def test_a_run_makes_way_for_the_replacement_of_its_outdated_successor(install):
    site = failing_on_the_first_successor(install)
    run = site.active
    site.push("cp")
    site.submit(replaceMachine="cp-4", repairMachines="cp-4")
    site.live(2 * PASS)
    assert (run.exit, site.removed) == (3, ["cp-1", "cp-4"])


def test_retry_after_a_stop_keeps_it_and_names_the_command_that_continues(install):
    site = failing_on_the_first_successor(install)
    site.push("cp")
    site.live(120)
    since = site.seconds
    site.stop()
    site.live(120)
    retry = remedy_with(site, "--replace cp-4")
    assert "with the stopped change unless" in retry["text"]
    follow(site, retry)
    assert "stays held" in settle(site).sentence
    site.live(2 * PASS)
    assert site.removed == ["cp-1", "cp-4"]
    follow(site, remedy_with(site, " submit "))
    assert (settle(site).exit, site.converged, pages(site, since)) == (0, True, [])


def test_rejected_approval_and_a_revert(install):
    site = install(**APPROVAL)
    site.push("cp", "w")
    site.live(until=lambda: site.active and site.active.suspension)
    site.live(120)
    since = site.seconds
    site.stop()
    site.live(2 * HOUR)
    site.push_revert("w")
    site.live(2 * PASS)
    cli(site, "submit")
    assert (settle(site).exit, site.removed, pages(site, since)) == (0, CP, [])
    assert "stopped" not in cli(site, "status")


@pytest.mark.parametrize("has_run", [True, False])
def test_maintenance_of_a_day(install, has_run):
    site = install(workers={"w": 3})
    start(site, "w") if has_run else site.push("w")
    type_in(site, f"{MARK}=true --overwrite")
    site.stop("--after-machine")
    settle(site)
    faults.not_ready(site, "w-2")
    site.idle(26 * HOUR)
    recover(site, "w-2")
    site.live(PASS)
    type_in(site, f"{MARK}-")
    cli(site, "submit")
    assert (settle(site).exit, site.converged, pages(site)) == (0, True, [])


def test_waiver_of_a_workload(install):
    site = install(kind=WithDaemonSet)
    site.crashing |= {"w-3", "w-4"}
    start(site, "w")
    site.live(HOUR)
    since = site.seconds
    (waiver,) = (each for each in remedies(site) if any("waive" in step["text"] for step in each["first"]))
    assert "unless the control plane changes" not in waiver["text"]
    site.settings["waive"] = "workload/shop/driver"
    follow(site, waiver)
    assert settle(site).exit == 0
    site.live(2 * PASS)
    assert (site.converged, pages(site, since)) == (True, [])


def test_repair_beside_an_active_run(install):
    site = install(workers={"w": 3}, **APPROVAL)
    site.push("cp", "w")
    site.live(until=lambda: site.active and site.active.suspension)
    site.live(120)
    faults.not_ready(site, "w-1")
    faults.not_ready(site, "w-2")
    site.live(PASS / 2)
    since = site.seconds
    first = remedy_with(site, "--replace w-1 --data-exists-elsewhere")
    assert any(" stop " in step["command"] for step in first["first"])
    follow(site, first)
    assert settle(site).exit == 0
    follow(site, remedy_with(site, "--replace w-2 --data-exists-elsewhere"))
    assert (settle(site).exit, site.removed[3:], pages(site, since)) == (0, ["w-1", "w-2"], [])


def test_a_stop_in_the_middle_of_a_machine_pages(install):
    site = install()
    start(site, "cp")
    site.stop()
    settle(site)
    assert len(pages(site)) == 1


def test_a_machine_that_is_down_at_a_quiet_stop_pages_at_the_next_pass(install):
    site = install(**APPROVAL)
    site.push("cp", "w")
    site.live(until=lambda: site.active and site.active.suspension)
    site.live(120)
    faults.not_ready(site, "cp-4")
    site.live(120)
    since = site.seconds
    site.stop()
    site.live(2 * PASS)
    assert ["cp-4 is unavailable" in text for text in pages(site, since)] == [True]


def test_a_stop_pages_for_a_machine_that_is_down_if_the_backstop_has_no_work_to_announce(install):
    site = install()
    site.push_replicas("w", 3)
    site.live(until=lambda: len(site.machines()) == 6 and site.converged)
    run = site.submit()
    site.live(5)
    faults.not_ready(site, "cp-1")
    site.live(100)
    run.record.body["spec"]["shutdown"] = "Stop"
    run._end("stop", "Failed", f"main: Error (exit code {Exit.INTERRUPTED:d}): interrupted", has_report=True)
    site.live(3 * PASS)
    assert len(pages(site)) == 1


@pytest.mark.parametrize(("automatic_runs", "count"), [("trigger", 1), ("continue", 0)])
def test_a_stop_itself_pages_for_a_machine_that_is_down_if_no_backstop_will(install, automatic_runs, count):
    site = install(**APPROVAL, automaticRuns=automatic_runs)
    site.push("cp", "w")
    site.live(until=lambda: site.active and site.active.suspension)
    site.live(120)
    faults.not_ready(site, "cp-4")
    site.live(120)
    since = site.seconds
    site.stop()
    site.live(60)
    assert len(pages(site, since)) == count
