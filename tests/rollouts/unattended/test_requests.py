"""Which runs may remove machines, with or without a backstop."""

import pytest

from tests.support.rollouts.harness import LEASE
from tests.support.rollouts.lab import APPROVAL, DAY
from tests.support.simulator.extra_faults import drop_lease

pytestmark = pytest.mark.thorough
ANY_BACKSTOP = pytest.mark.parametrize("starts", [None, "all"])


def stopped(site):
    site.push("cp", "w")
    run = site.until_removed()
    run.stop()
    site.live(120)
    return run


@pytest.mark.parametrize(
    "ending",
    [
        pytest.param("stop", marks=pytest.mark.deep),
        "terminate",
        pytest.param("delete", marks=pytest.mark.deep),
        "lose_pod",
        "overflow",
        "crash",
    ],
)
def test_a_repeated_event_removes_nothing_after_any_ending(install, ending):
    site = install(None)
    site.push("cp", "w")
    getattr(site.until_removed(), ending)()
    site.live(900)
    site.replay()
    site.live()
    assert site.removed == ["cp-1"]


@pytest.mark.parametrize("starts", [None, pytest.param("lost-events", marks=pytest.mark.deep), "continue"])
def test_a_repeated_event_does_not_roll_a_worker_commit(install, starts):
    site = install(starts)
    site.push("w")
    site.replay()
    site.live()
    assert not site.removed


@ANY_BACKSTOP
def test_a_stop_before_the_first_poll_lasts(install, starts):
    site = install(starts)
    site.can_pull = False
    site.push("cp", "w")
    site.live(5)
    site.can_pull = True
    site.active.stop()
    site.live(60)
    site.replay()
    site.live()
    assert not site.removed


@ANY_BACKSTOP
def test_a_late_event_does_not_undo_the_stop_of_a_persons_run(install, starts):
    site = install(starts)
    site.push("cp", "w", is_lost=True)
    site.submit()
    site.until_removed().stop()
    site.send_event()
    site.live()
    assert site.removed == ["cp-1"]


@pytest.mark.parametrize("how", ["submit", "tcpGeneration", "resubmit", "workflow"])
def test_a_persons_request_ends_a_stop(install, how):
    site = install(None)
    run = stopped(site)
    {
        "submit": site.submit,
        "tcpGeneration": lambda: site.submit(tcpGeneration=run.parameters.tcp_generation),
        "resubmit": lambda: site.resubmit(run),
        "workflow": lambda: site.submit("workflow"),
    }[how]()
    site.live()
    assert site.converged


def test_resubmit_of_the_backstops_stopped_run_is_a_persons_request(install):
    site = install()
    site.push("cp", "w")
    site.until_removed().overflow()
    run = site.until_removed()
    run.stop()
    site.live()
    assert len(site.removed) == 2
    site.resubmit(run)
    site.live()
    assert site.converged


@pytest.mark.parametrize("seconds", [0, 20])
def test_two_commits_in_a_row_are_rolled_out(install, seconds):
    site = install(None)
    site.push("cp", "w")
    site.live(seconds)
    site.push("cp")
    site.live()
    assert site.converged


def test_a_run_for_the_workers_does_not_use_up_the_control_planes_event(install):
    site = install(None)
    site.submit(scope="workers")
    site.push("cp")
    site.live()
    assert site.converged


@pytest.mark.parametrize(
    ("pool", "age", "proceeds", "starts"),
    [
        ("cp", 5, True, None),
        ("cp", 8 * DAY, False, "all"),
        ("w", 5, False, "all"),
        pytest.param("cp", 5, True, "all", marks=pytest.mark.deep),
        pytest.param("cp", 8 * DAY, False, None, marks=pytest.mark.deep),
        pytest.param("w", 5, False, None, marks=pytest.mark.deep),
    ],
)
def test_without_a_record_only_a_recent_control_plane_change_rolls(install, starts, pool, age, proceeds):
    site = install(None)
    site.push(pool, is_lost=True)
    site.idle(age, stride=age)
    drop_lease(site, LEASE)
    site.remove_mark()
    site.starts = starts
    site.replay()
    site.live()
    site.replay()
    site.live()
    assert bool(site.removed) == site.converged == proceeds
    assert site.advised("capi-rollout submit") != proceeds


def test_a_rejected_approval_is_a_stop(install):
    site = install("all", **APPROVAL)
    site.push("cp", "w")
    site.live()
    assert not site.notices
    site.active.stop()
    site.live()
    assert len(site.removed) == 3
    assert not site.automatic_runs
