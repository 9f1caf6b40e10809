"""A machine that goes down while a run waits or a stop lasts pages once, and only a repair run replaces it."""

import pytest

from guards.simulator import faults
from tests.rollouts.unattended.installation import PASS
from tests.rollouts.unattended.recipes import cli, follow, pages, remedy_with, settle, start, type_in
from tests.support.rollouts.lab import CLOSED_WINDOW, HOUR

pytestmark = pytest.mark.thorough


def follow_the_repair(site, page) -> None:
    commands = [command for command in dict.fromkeys(page.commands) if "capi-rollout stop" in command]
    commands += [command for command in page.commands if "--repair" in command][:1]
    for command in commands:
        type_in(site, command)
        site.live(20)
    settle(site)


def test_backstop_pages_once_for_a_machine_that_goes_down_while_the_run_has_no_pod(install):
    site = install(windows=CLOSED_WINDOW)
    site.push("w")
    site.submit()
    site.live(20)
    site.active.hang()
    faults.not_ready(site, "w-2")
    site.live(3 * PASS)
    (page,) = (message for message in site.notices if "w-2" in message.text)
    assert (page.urgent, site.removed) == (True, [])

    follow_the_repair(site, page)
    assert site.removed == ["w-2"]


def test_explain_offers_the_repair_of_a_machine_that_an_ordinary_run_would_keep_until_the_window(install):
    site = install(windows=CLOSED_WINDOW)
    site.push("w")
    faults.not_ready(site, "w-2")
    site.live(HOUR)
    follow(site, remedy_with(site, "--repair"))
    settle(site)
    assert site.removed == ["w-2"]


@pytest.mark.parametrize("has_work", [True, False], ids=["in a rollout", "with nothing to roll out"])
def test_machine_that_goes_down_during_a_stop_pages_once(install, has_work):
    site = install()
    if has_work:
        start(site, "w")
    cli(site, "stop")
    site.live(HOUR)
    since = site.seconds
    faults.not_ready(site, "w-2")
    site.live(2 * HOUR)
    (page,) = pages(site, since)
    assert "w-2" in page
    assert "w-2" not in site.removed
