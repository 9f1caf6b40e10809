"""Each ordinary event of a year: whether the rollout finishes alone, who is told, and which command finishes it."""

import pytest

from guards.simulator import faults
from tests.rollouts.unattended.installation import PASS
from tests.support.rollouts.harness import CP
from tests.support.rollouts.lab import CLOSED_WINDOW, DAY, HOUR

pytestmark = pytest.mark.thorough


def finishes_alone(site):
    site.live(until=lambda: site.converged and not site.unfinished)
    site.live(2 * PASS)
    assert site.converged
    assert site.messages[-1].event == "finished"


def needs_a_submit(site, since=0, **arguments):
    site.live()
    assert not site.converged
    assert not site.automatic_runs
    assert site.advised("--acknowledge" if arguments else "capi-rollout submit", since)
    site.submit(**arguments)
    finishes_alone(site)


def needs_the_opt_in(site):
    if site.starts == "all":
        finishes_alone(site)
        assert not site.notices
    else:
        needs_a_submit(site)


def test_a_commit_survives_a_killed_pod_and_a_management_outage(install):
    site = install()
    site.push("cp", "w")
    site.until_removed()
    site.kill_pod()
    site.until_removed()
    faults.cut_management_api(site, 2 * HOUR)
    site.live(2 * HOUR)
    finishes_alone(site)
    assert not site.urgent


def test_a_long_wait_for_a_window_pages_nobody(install):
    site = install("all", windows=CLOSED_WINDOW)
    site.push("cp", "w")
    site.idle(5 * DAY + 21.5 * HOUR, stride=2 * DAY)
    assert not site.removed
    finishes_alone(site)
    assert not site.urgent + site.notices


def test_the_ping_stops_while_argo_is_down(install):
    site = install()
    site.argo_is_up = False
    site.push("cp", "w")
    site.idle(2 * DAY)
    assert not site.pings
    site.argo_is_up = True
    finishes_alone(site)
    assert site.pings
    assert not site.notices


@pytest.mark.parametrize("starts", ["lost-events", "continue", "all"])
def test_a_worker_commit(install, starts):
    site = install(starts)
    site.push("w")
    needs_the_opt_in(site)


@pytest.mark.parametrize(
    ("windows", "starts"),
    [
        ("", "all"),
        ("mon 00:30 6h", "continue"),
        pytest.param("", "continue", marks=pytest.mark.deep),
        pytest.param("mon 00:30 6h", "all", marks=pytest.mark.deep),
    ],
)
def test_a_worker_commit_during_a_run(install, starts, windows):
    site = install(starts, windows=windows)
    site.push("cp")
    site.live(20)
    site.push("w")
    site.live(until=lambda: not site.unfinished)
    assert site.removed == CP
    needs_the_opt_in(site)


@pytest.mark.parametrize("starts", [pytest.param("continue", marks=pytest.mark.deep), "all"])
def test_a_certificate_rotation(install, starts):
    site = install(starts, provider="kubeadm")
    site.push("cp")
    site.idle(8 * DAY, stride=4 * DAY)
    site.rotate_certificates()
    site.send_event()
    finishes_alone(site)
    assert not site.notices


@pytest.mark.parametrize("starts", ["lost-events", pytest.param("continue", marks=pytest.mark.deep), "all"])
def test_a_lost_event(install, starts):
    site = install(starts)
    site.push("cp", "w", is_lost=True)
    finishes_alone(site)
    assert not site.notices


@pytest.mark.parametrize(
    ("removals", "starts"),
    [
        (0, "all"),
        (1, "continue"),
        pytest.param(0, "continue", marks=pytest.mark.deep),
        pytest.param(1, "all", marks=pytest.mark.deep),
    ],
)
def test_a_lifted_hold(install, starts, removals):
    site = install(starts)
    site.push("cp", "w")
    site.until_removed(removals)
    site.hold()
    site.idle(9 * DAY, stride=3 * DAY)
    assert len(site.removed) == removals
    site.lift_hold()
    finishes_alone(site)


@pytest.mark.parametrize(
    ("how", "starts", "has_report"),
    [
        ("deleted", "all", False),
        ("killed", "continue", True),
        ("power-cut", "continue", True),
        pytest.param("deleted", "continue", True, marks=pytest.mark.deep),
        pytest.param("killed", "all", False, marks=pytest.mark.deep),
        pytest.param("power-cut", "all", False, marks=pytest.mark.deep),
    ],
)
def test_a_pod_that_is_lost_for_good(install, starts, how, has_report):
    site = install(starts)
    site.push("cp", "w")
    site.until_removed().lose_pod(how, has_report=has_report)
    finishes_alone(site)
    assert not site.notices


@pytest.mark.parametrize("starts", ["continue", "all"])
def test_a_full_workflow(install, starts):
    site = install(starts)
    site.push("cp", "w")
    site.until_removed().overflow()
    finishes_alone(site)
    assert not site.urgent


@pytest.mark.parametrize("starts", [pytest.param("continue", marks=pytest.mark.deep), "all"])
def test_a_deadline(install, starts):
    site = install(starts, deadline="30s")
    site.push("cp", "w")
    del site.settings["deadline"]
    needs_a_submit(site, acknowledge="true")


@pytest.mark.parametrize("starts", [pytest.param("continue", marks=pytest.mark.deep), "all"])
def test_a_host_that_is_ready_after_the_timeout(install, starts):
    site = install(starts)
    site.plan("cp-4", provision=HOUR)
    site.push("cp", "w")
    site.live(2 * HOUR, until=lambda: site.is_ready("cp-4"))
    needs_a_submit(site, since=site.seconds, acknowledge="true")


@pytest.mark.parametrize("starts", [pytest.param("continue", marks=pytest.mark.deep), "all"])
def test_a_workload_outage(install, starts):
    site = install(starts)
    site.push("cp", "w")
    site.until_removed()
    faults.cut_workload_api(site)
    site.live(until=lambda: not site.unfinished)
    site.live(5)
    faults.restore_workload_api(site)
    needs_a_submit(site, since=site.seconds, acknowledge="true")


@pytest.mark.parametrize("starts", [pytest.param("continue", marks=pytest.mark.deep), "all"])
def test_an_outdated_pool_that_is_left_paused(install, starts):
    site = install(starts)
    site.push("cp", "w")
    site.until_removed()
    faults.pause(site, "MachineDeployment", "w")
    site.live()
    assert site.removed == CP
    assert site.advised("capi-rollout release")
    assert not site.urgent
    faults.resume(site, "MachineDeployment", "w")
    needs_a_submit(site, acknowledge="true")


@pytest.mark.parametrize("windows", ["", CLOSED_WINDOW])
def test_a_run_whose_node_stays_dead(install, windows):
    site = install("all", windows=windows)
    site.push("cp", "w")
    del site.settings["windows"]
    site.live(20)
    site.active.hang()
    site.live()
    assert len(site.notices) == 1
    assert site.advised("capi-rollout stop")
    site.active.stop()
    needs_a_submit(site)


def test_an_unpullable_image(install):
    site = install("all")
    site.can_pull = False
    site.push("cp", "w")
    site.live()
    assert not site.pings
    site.can_pull = True  # on the backstop's Node
    site.live()
    assert site.advised("capi-rollout stop")
    site.active.stop()
    needs_a_submit(site)


def test_an_expiring_credential_is_announced_daily(install):
    site = install()
    site.expire_soon()
    site.live()
    assert site.advised("config new")
    site.idle(2.5 * DAY, stride=2 * HOUR)
    assert len(site.notices) == 3


def test_lost_access_to_the_workload_cluster(install):
    site = install(pollInterval="2m")
    site.is_connected = False
    site.push("cp", "w")
    site.live()
    assert site.advised("capi-rollout connect")
    assert not site.removed
    site.is_connected = True
    finishes_alone(site)


def test_a_provider_upgrade_starts_nothing(install):
    site = install("all")
    site.upgrade_provider()
    site.replay()
    site.live()
    assert not site.removed + site.automatic_runs


def test_a_product_upgrade_is_silent_and_the_next_commit_rolls(install):
    site = install("all")
    site.forget_requests()
    site.live()
    assert not site.messages
    site.push("cp", "w")
    finishes_alone(site)


@pytest.mark.parametrize(
    "starts",
    [
        None,
        pytest.param("lost-events", marks=pytest.mark.deep),
        pytest.param("continue", marks=pytest.mark.deep),
        "all",
    ],
)
def test_a_stop_outlives_the_ttl_and_a_restart_of_the_event_source(install, starts):
    site = install(starts)
    site.push("cp", "w")
    site.until_removed().stop()
    site.idle(8 * DAY, stride=2 * DAY)
    assert not site.records_of_kind("Workflow")
    site.send_event()
    needs_a_submit(site)
