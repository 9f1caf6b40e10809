"""A stop is shown and announced, and no advice for another problem ends it unnoticed."""

import pytest

from guards.simulator import faults
from tests.rollouts.unattended.installation import PASS
from tests.rollouts.unattended.recipes import (
    cli,
    follow,
    pages,
    remedies,
    remedy_with,
    settle,
    start,
    type_in,
)
from tests.support.rollouts.lab import HOUR

pytestmark = pytest.mark.thorough


def stopped(install, pool="w", **options):
    site = install(workers={"w": 3}, **options)
    start(site, pool)
    site.stop("--after-machine")
    site.live(2 * PASS)
    return site


@pytest.mark.parametrize(
    "verb", [pytest.param("status", marks=pytest.mark.deep), pytest.param("explain", marks=pytest.mark.deep), "plan"]
)
def test_stop_is_shown_while_nothing_is_outdated(install, verb):
    site = install()
    assert "stopped" not in cli(site, verb)
    site.stop()
    site.live(3 * PASS)
    shown = cli(site, verb)
    assert ("next commit will be held" in shown, "capi-rollout submit" in shown, site.notices) == (True, True, [])
    follow(site, remedies(site)[0])
    settle(site)
    assert "stopped" not in cli(site, verb)


def test_plan_shows_the_stop_that_holds_it(install):
    shown = cli(stopped(install), "plan")
    assert ("rollout of MachineDeployment w was stopped" in shown, shown.count("capi-rollout submit")) == (True, 1)


@pytest.mark.parametrize(
    ("pool", "has_trigger"),
    [
        ("w", True),
        ("cp", False),
        pytest.param("w", False, marks=pytest.mark.deep),
        pytest.param("cp", True, marks=pytest.mark.deep),
    ],
)
def test_each_held_commit_is_announced_once_by_the_next_pass(install, pool, has_trigger):
    site = install(has_trigger=has_trigger)
    site.stop()
    for _ in range(2):
        site.live(PASS + 200)
        told = len(site.messages)
        site.push(pool)
        site.live(site.next_pass - site.seconds + 1)
        assert len(site.messages) == told + 1
        site.live(3 * PASS)
        assert len(site.messages) == told + 1
    assert (site.removed, pages(site)) == ([], [])
    if has_trigger:
        command = site.messages[-1].commands[0]
    else:  # the commit waits for the cluster's turn, which no notification may skip
        assert ("explain" in site.messages[-1].text, "submit" in site.messages[-1].text) == (True, False)
        command = remedy_with(site, "submit")["command"]
    type_in(site, command)
    assert (settle(site).exit, site.converged) == (0, True)


def test_scaling_is_no_held_commit(install):
    site = stopped(install)
    told = len(site.messages)
    site.push_replicas("w", 4)
    site.live(3 * PASS)
    assert site.messages[told:] == []


def test_submit_says_which_stop_it_ends_and_which_machines_that_releases(install):
    site = stopped(install)
    assert "keeps the stop of 2026" in cli(site, "submit --repair")
    settle(site)
    said = cli(site, "submit --scope control-plane")
    assert ("releases no machine" in said, "UTC for MachineDeployment w." in said) == (True, True)
    settle(site)
    said = cli(site, "submit --scope workers")
    assert ("ends the stop of 2026" in said, "MachineDeployment w: w-2, w-3" in said, "keeps" in said) == (
        True,
        True,
        False,
    )
    settle(site)
    assert "stop" not in cli(site, "submit")


def test_submit_of_one_scope_says_that_it_ends_the_whole_stop(install):
    site = stopped(install)
    assert "keeps" not in cli(site, "submit --scope workers")


@pytest.mark.parametrize(
    ("source", "pool"),
    [
        ("notification", "w"),
        ("explain", "cp"),
        pytest.param("notification", "cp", marks=pytest.mark.deep),
        pytest.param("explain", "w", marks=pytest.mark.deep),
    ],
)
def test_advice_for_a_broken_host_is_the_repair(install, pool, source):
    site = stopped(install, pool)
    told = len(site.messages)
    faults.not_ready(site, f"{pool}-2")
    site.live(HOUR)
    if source == "explain":
        remedy = remedy_with(site, " submit ")
        assert "with the stopped change unless" in remedy["text"]
        follow(site, remedy)
    else:
        assert "with the stopped change unless" in site.messages[told].text
        type_in(site, next(command for command in site.messages[told].commands if " submit " in command))
    site.live(HOUR)
    assert site.removed == [f"{pool}-1", f"{pool}-2"]
    assert "was stopped" in cli(site, "status")


def test_advice_that_ends_the_stop_says_what_it_rolls_out(install):
    site = stopped(install)
    faults.not_ready(site, "w-4")  # it is up to date, so no repair run replaces it
    site.live(HOUR)
    submits = [each for each in remedies(site) if " submit " in each["command"]]
    runs = [each for each in submits if {"--repair", "--replace"}.isdisjoint(each["command"].split())]
    assert not any("ends the stop" in each["text"] for each in submits if each not in runs)
    assert any("ends the stop and rolls out MachineDeployment w" in run["text"] for run in runs)
    assert all("ends the stop" in run["text"] or "continue the rollout" in run["text"] for run in runs)


def test_no_run_is_promised_for_a_revert_that_the_stop_holds(install):
    site = install()
    site.push("cp", boots=False)
    site.until_removed()
    site.stop()
    site.live(HOUR)
    (revert,) = (each for each in remedies(site) if any("revert" in step["text"] for step in each["first"]))
    assert (" submit " in revert["command"], "unless" in revert["text"]) == (True, False)
