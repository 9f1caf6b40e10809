"""What is said around a stop is true, and advice for another problem keeps the stop."""

import json

import pytest

from guards.simulator import faults
from tests.rollouts.unattended.installation import PASS
from tests.rollouts.unattended.recipes import cli, follow, remedies, remedy_with, settle, type_in
from tests.rollouts.unattended.test_phone import WithAPhone
from tests.rollouts.unattended.test_stop_recipes import failing_on_the_first_successor
from tests.rollouts.unattended.test_stopped_pools import release_control_plane
from tests.rollouts.unattended.test_visible_stops import stopped
from tests.support.rollouts.lab import APPROVAL, HOUR

pytestmark = pytest.mark.thorough


def test_page_for_a_machine_that_no_run_repairs_keeps_the_stop(install):
    site = stopped(install)
    told = len(site.messages)
    faults.not_ready(site, "cp-2")
    site.live(HOUR)
    (page,) = site.messages[told:]
    assert page.urgent
    assert " explain " in page.commands[0]
    assert " submit " not in page.text


def test_plan_and_explain_put_a_broken_machine_before_the_rollout(install):
    site = stopped(install)
    faults.not_ready(site, "w-2")
    site.live(HOUR)
    shown = cli(site, "plan")
    assert "⚠ The rollout of MachineDeployment w was stopped" in shown
    assert (shown.count("capi-rollout submit"), shown.count("--repair")) == (2, 1)
    assert shown.index("--repair") < shown.index("describe machines") < shown.index("continue the rollout")
    assert [remedy["text"] for remedy in remedies(site)][-2:] == ["repair w-2", "continue the rollout"]


def test_plan_advises_a_run_for_another_pool_that_keeps_the_stop(install):
    site = release_control_plane(stopped(install, has_trigger=False))
    site.push("cp")
    site.live(PASS)
    shown = cli(site, "plan")
    assert shown.count("capi-rollout submit") == shown.count("submit --cluster homelab --scope control-plane") == 1


def test_repair_announces_only_itself(install):
    site = stopped(install, kind=WithAPhone)
    faults.not_ready(site, "w-2")
    site.live(HOUR)
    site.phone.clear()
    assert "current spec, with the stopped change unless that was reverted" in cli(site, "submit --repair")
    settle(site)
    started, finished = site.phone[:2]
    assert started["message"] == "This repair run replaces only machines that are down."
    assert finished["title"].endswith("the repair run is done")
    site.live(PASS)
    assert json.loads(cli(site, "status -o json")).get("left") is None


@pytest.mark.parametrize("fix", ["correction", pytest.param("revert", marks=pytest.mark.deep)])
def test_retry_announces_only_itself(install, fix):
    site = failing_on_the_first_successor(install, kind=WithAPhone)
    site.stop()
    site.live(120)
    site.push("cp") if fix == "correction" else site.push_revert("cp")
    site.live(PASS)
    retry = remedy_with(site, "--replace cp-4")
    site.phone.clear()
    follow(site, retry | {"command": ""})
    site.submit(repairMachines="cp-4")
    settle(site)
    assert site.phone[0]["message"] == "This run retries cp-4, and keeps the stop."
    if fix == "revert":
        assert site.phone[-1]["title"].endswith("the retry is done")
    else:
        command = site.phone[-1]["message"].splitlines()[-1]
        assert "--acknowledge" not in command
        type_in(site, command)
        assert (settle(site).exit, site.converged) == (0, True)


def test_stop_without_a_run_says_that_it_is_recorded(install):
    assert install().stop().startswith("The stop is recorded")


def test_submit_promises_no_workers_while_the_control_plane_must_go_first(install):
    site = install()
    site.stop()
    site.push("cp", "w")
    site.live(PASS)
    said = cli(site, "submit --scope workers")
    assert "preflight will refuse this run" in said
    assert "releases" not in said
    assert (settle(site).exit, site.removed) == (3, [])
    type_in(site, said[said.index("capi-rollout submit") : said.index(" workflow.argoproj.io")])
    assert (settle(site).exit, site.converged) == (0, True)


@pytest.mark.deep
def test_no_approval_is_awaited_after_a_stop(install):
    site = install(**APPROVAL)
    site.push("cp", "w")
    site.live(until=lambda: site.active and site.active.suspension)
    site.live(120)
    assert "waiting for approval" in cli(site, "explain")
    site.stop()
    site.live(PASS)
    assert "waiting for approval" not in cli(site, "explain")
