"""A run that only finishes its machine leaves its waits to the run that cures them, and hides no broken successor."""

import pytest

from tests.rollouts.unattended.installation import PASS
from tests.rollouts.unattended.recipes import (
    WithDaemonSet,
    add_check,
    cli,
    pages,
    settle,
    start,
)
from tests.support.rollouts.lab import HOUR, canary

pytestmark = pytest.mark.thorough


def waiting_for_a_daemon_set(install, pool="cp", **options):
    site = install(kind=WithDaemonSet, **options)
    site.crashing.add("cp-4" if pool == "cp" else "w-3")
    run = start(site, pool)
    site.stop("--after-machine")
    site.live(HOUR)
    assert site.active is run
    return site, run


@pytest.mark.parametrize("pool", ["cp", "w"])
def test_revert_and_submit_replace_the_broken_successor(install, pool):
    site, _ = waiting_for_a_daemon_set(install, pool)
    assert any("driver" in text for text in pages(site))
    since = site.seconds
    site.push_revert(pool)
    site.submit()
    assert (settle(site).exit, site.removed, pages(site, since)) == (0, [f"{pool}-1", *site.crashing], [])


def test_revert_alone_ends_the_run_which_names_the_workload(install):
    site, run = waiting_for_a_daemon_set(install)
    site.push_revert("cp")
    site.live(HOUR)
    assert (run.exit, "driver" in run.sentence, "[stopped]" in run.sentence) == (3, True, True)
    assert site.removed == ["cp-1"]
    assert "--after-machine" not in cli(site, "explain")


def test_queued_run_takes_over_the_wait_and_is_held_by_it(install):
    site, run = waiting_for_a_daemon_set(install)
    queued = site.submit()
    site.live(HOUR)
    assert (run.exit, site.active, site.removed) == (3, queued, ["cp-1"])
    site.crashing.clear()
    assert settle(site).exit == 0


@pytest.mark.parametrize("wait", ["check", "soak"])
def test_last_machine_makes_way_too(install, wait):
    site = install(workers={"w": 1}, **(canary(soak="5h") if wait == "soak" else {}))
    if wait == "check":
        add_check(site, lambda: not site.removed)
    run = start(site, "w")
    site.live(PASS)
    site.stop("--after-machine")
    queued = site.submit()
    site.live(2 * PASS)
    assert (run.exit, site.active) == (3, queued)


def test_automatic_run_in_the_queue_ends_no_wait(install):
    site, run = waiting_for_a_daemon_set(install, "w")
    site.push("cp")
    site.live(PASS)
    assert (site.active, len(site.unfinished)) == (run, 2)


def test_successor_that_never_boots_blocks_no_revert(install):
    site = install()
    site.push("w", boots=False)
    site.submit()
    site.until_removed()
    site.stop("--after-machine")
    site.live(PASS)
    site.push_revert("w")
    site.submit()
    assert (settle(site).exit, site.removed) == (0, ["w-1", "w-3"])


@pytest.mark.parametrize(
    ("state", "how"),
    [
        ("crashes", "revert"),
        ("works", "command"),
        ("unreadable", "terminate"),
        pytest.param("crashes", "command", marks=pytest.mark.deep),
        pytest.param("crashes", "terminate", marks=pytest.mark.deep),
        pytest.param("works", "terminate", marks=pytest.mark.deep),
        pytest.param("works", "revert", marks=pytest.mark.deep),
        pytest.param("unreadable", "command", marks=pytest.mark.deep),
        pytest.param("unreadable", "revert", marks=pytest.mark.deep),
    ],
)
def test_backstop_reports_the_workloads_of_a_successor_after_any_stop(install, how, state):
    site = install(kind=WithDaemonSet)
    site.crashing |= {"w-3"} if state == "crashes" else set()
    run = start(site, "w")
    if how == "revert":
        site.stop("--after-machine")
        site.live(until=lambda: site.find("Machine", "w-3"))
        site.push_revert("w")
    else:
        site.stop() if how == "command" else run.terminate()
    site.live(60)
    site.readable = state != "unreadable"
    site.live(2 * HOUR)
    reports = [text for text in pages(site) if "[workload]" in text]
    assert ["driver" in text for text in reports] == {"crashes": [True], "works": [], "unreadable": [False]}[state]


def test_queued_run_that_is_being_stopped_ends_no_wait(install):
    site, run = waiting_for_a_daemon_set(install)
    site.submit().record.body["spec"]["shutdown"] = "Stop"  # Argo stops it only once it has the mutex
    site.live(2 * PASS)
    assert site.active is run
