"""Printed advice declares what it can lose, and does not repeat a run that has just been refused."""

import pytest

from guards.simulator import faults
from guards.simulator.timing import NEVER
from tests.rollouts.unattended.installation import Installation
from tests.rollouts.unattended.recipes import add_check, follow, remedies, settle, start

pytestmark = pytest.mark.thorough


def test_scale_down_that_leaves_the_last_worker_to_the_rollout_can_lose_data():
    site = Installation(workers={"w": 2})
    site.plan("w-3", provision=NEVER)
    start(site, "w")
    settle(site)
    offers = [each for each in remedies(site) if any("to 1 in git" in step["text"] for step in each["first"])]
    assert {each["loss"] for each in offers} == {"data"}


def test_replace_that_a_check_has_refused_is_advised_only_with_the_word_or_after_a_fix():
    site = Installation(workers={"w": 3})
    add_check(site, lambda: bool(site.removed))
    faults.cut_power(site, "w-2")
    site.live(900)
    site.submit(replaceMachine="w-2")
    assert settle(site).exit == 3
    runs = [each for each in remedies(site) if "--replace w-2" in each["command"]]
    with_word = [each for each in runs if "--data-exists-elsewhere" in each["command"]]
    assert all("once the cause is fixed" in each["text"] for each in runs if each not in with_word)
    follow(site, with_word[0])
    assert (settle(site).exit, site.removed) == (0, ["w-2"])
