"""A run that is terminated before its first pod is a stop, although no pod could record that."""

import pytest

from tests.rollouts.unattended.installation import PASS
from tests.rollouts.unattended.recipes import cli, follow, remedy_with, settle, start
from tests.support.rollouts.harness import CP

pytestmark = pytest.mark.thorough


def terminate_early(site, seconds: float = 30):
    """After 0 seconds, Argo has not seen the Workflow yet."""
    site.can_pull = False
    site.push("cp", "w")
    site.live(seconds)
    run = site.runs[-1]
    run.terminate()
    site.can_pull = True
    site.live(5)
    return run


@pytest.mark.parametrize(
    ("starts", "seconds"),
    [
        (None, 0),
        ("all", 30),
        pytest.param(None, 30, marks=pytest.mark.deep),
        pytest.param("all", 0, marks=pytest.mark.deep),
    ],
)
def test_no_machine_goes_until_a_person_submits(install, starts, seconds):
    site = install(starts)
    terminate_early(site, seconds)
    assert "was stopped" in cli(site, "status")
    site.live(2 * PASS)
    site.push("cp")
    assert "[stopped]" in settle(site).sentence
    assert not site.removed

    follow(site, remedy_with(site, "submit"))
    assert settle(site).exit == 0
    site.push("cp")
    assert settle(site).exit == 0


def test_the_backstop_stores_the_stop_so_that_it_outlasts_the_workflow(install):
    site = install()
    run = terminate_early(site)
    site.live(PASS)
    run.delete()
    site.push("cp")
    assert "[stopped]" in settle(site).sentence


def test_taking_a_run_out_of_the_queue_is_no_stop(install):
    site = install()
    start(site, "cp")
    queued = site.submit()
    site.live(10)
    queued.terminate()
    site.live(2 * PASS)
    assert site.removed == CP
    assert "stop" not in cli(site, "status")


def test_an_upgrade_finds_no_stop_in_a_termination_that_a_later_run_has_followed(install):
    site = install()
    terminate_early(site)
    site.submit()
    settle(site)
    site.forget_requests()
    site.live(2 * PASS)
    site.push("cp")
    assert settle(site).exit == 0
