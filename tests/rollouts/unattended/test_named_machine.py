"""A run with `--replace` ends no stop, and nothing repeats it or continues it as a rollout."""

import pytest

from guards.simulator import faults
from tests.rollouts.unattended.installation import PASS
from tests.rollouts.unattended.recipes import add_check, settle, start
from tests.rollouts.unattended.test_named_pools import preview
from tests.support.rollouts.lab import HOUR
from tests.support.simulator import strict

pytestmark = pytest.mark.thorough


def test_stopped_rollout_stays_stopped(install):
    site = install("all", workers={"w": 3})
    start(site, "w")
    site.stop()
    site.live(PASS)
    site.submit(replaceMachine="w-3")
    assert settle(site).exit == 0
    site.push("cp")
    site.live(HOUR)
    assert site.removed == ["w-1", "w-3"]


@pytest.mark.parametrize("is_deleted", [False, True])
def test_backstop_continues_nothing_after_a_lost_pod(install, is_deleted):
    site = install("continue")
    site.push("w")
    run = site.submit(replaceMachine="w-2")
    site.person.deletes = is_deleted
    site.live(until=lambda: site.removed if is_deleted else site.grants)
    run.lose_pod()
    site.live(HOUR)
    assert (site.automatic_runs, site.removed) == ([], ["w-2"] * is_deleted)


@pytest.mark.parametrize("button", ["retry", "resubmit"])
def test_buttons_of_argo_give_no_second_go_ahead(install, button):
    site = install("continue")
    site.push("w")
    run = site.submit(replaceMachine="w-2")
    site.person.deletes = False
    assert settle(site).exit == 3
    site.live(PASS)
    site.retry(run, repeats_steps=True) if button == "retry" else site.resubmit(run)
    assert (settle(site).exit, len(site.grants), site.removed) == (3, 1, [])


@pytest.mark.parametrize("flags", ["", "--after-machine"])
def test_stop_revokes_the_go_ahead(install, flags):
    site = install("continue")
    site.submit(replaceMachine="w-2")
    site.person.deletes = False
    site.live(until=lambda: site.grants)
    site.stop(flags)
    site.live(45)
    site.person.deletes = True
    assert (settle(site).exit != 0, site.removed) == (True, [])


def test_scale_down_that_a_run_of_another_pool_has_left_stays_held(install):
    site = install("all", workers={"w": 2, "x": 2})
    strict.enable(site, "*")
    site.push("w")
    site.push_replicas("x", 1)
    site.submit(pools="w")
    assert settle(site).exit == 0
    site.submit(replaceMachine="w-3")
    assert settle(site).exit == 0
    site.push("cp")
    site.live(HOUR)
    assert [name for name in site.removed if name.startswith("x")] == []


@pytest.mark.parametrize("is_open", [True, False])
def test_command_says_that_the_word_passes_failing_checks_and_an_open_replacement(install, is_open):
    site = install("continue", workers={"w": 3})
    if is_open:
        add_check(site, lambda: not site.removed)
        start(site, "w")
    faults.cut_power(site, "w-3")
    site.live(PASS)
    text = preview(site, "--replace", "w-3", "--data-exists-elsewhere", "--dry-run", "server")
    assert ("even if checks fail" in text, "is open" in text) == (True, is_open), text


def test_backstop_does_not_pass_off_a_rollout_as_the_retry_of_a_failed_replacement(install, capsys):
    site = install("continue")
    site.push("w")
    site.submit(replaceMachine="w-2")
    site.person.deletes = False
    assert settle(site).exit == 3
    count = len(site.messages)
    site.live(3 * PASS)
    assert site.messages[count:] == []
    advice = [line for line in capsys.readouterr().out.splitlines() if "--scope workers" in line]
    assert advice
    assert all("to roll out the pending change" in line for line in advice)
