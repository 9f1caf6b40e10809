"""What the backstop continues, what it leaves to a person, and when it says nothing."""

import pytest

from guards.simulator import faults
from tests.rollouts.unattended.installation import PASS
from tests.support.rollouts.harness import CP
from tests.support.rollouts.lab import APPROVAL, CLOSED_WINDOW, DAY, HOUR

pytestmark = pytest.mark.thorough


def interrupted(site, creator="", **arguments):
    """Let a run remove one machine, and end at the size limit."""
    site.push("cp", "w", is_lost=bool(creator))
    if creator:
        site.submit(creator, **arguments)
    site.until_removed().overflow()
    site.live(60)
    return site


def only_notifies(site):
    removed, since = site.removed, site.seconds
    site.live()
    assert site.removed == removed
    assert not site.automatic_runs
    assert site.advised("", since)


def until_created(site):
    site.live(until=lambda: site.unfinished)
    (run,) = site.unfinished
    assert run.started_at is None
    return run


@pytest.mark.parametrize(
    "ending",
    [
        pytest.param("stop", marks=pytest.mark.deep),
        "terminate",
        pytest.param("delete", marks=pytest.mark.deep),
        "crash",
    ],
)
def test_an_ending_that_is_not_listed_is_never_continued(install, ending):
    site = install("all")
    site.push("cp", "w")
    getattr(site.until_removed(), ending)()
    only_notifies(site)
    site.idle(16 * DAY, stride=DAY)
    assert not site.automatic_runs
    assert len(site.notices) >= 2


@pytest.mark.parametrize("ending", ["stop", "terminate", "delete"])
def test_a_worker_commit_does_not_end_a_stop(install, ending):
    site = install("all")
    site.push("cp", "w")
    getattr(site.until_removed(), ending)()
    site.push("w")
    only_notifies(site)


def test_an_accident_needs_the_evidence_of_its_workflow(install):
    site = interrupted(install("all"))
    site.runs[-1].delete()
    only_notifies(site)


def test_the_old_setting_continues_nothing(install):
    only_notifies(interrupted(install("lost-events")))


@pytest.mark.parametrize("starts", [pytest.param("continue", marks=pytest.mark.deep), "all"])
def test_a_users_own_workflow_is_not_continued(install, starts):
    only_notifies(interrupted(install(starts), "workflow"))


@pytest.mark.parametrize("starts", [pytest.param("continue", marks=pytest.mark.deep), "all"])
def test_a_repair_is_not_continued(install, starts):
    site = install(starts)
    site.break_node("w-1")
    site.live(2 * PASS)
    site.push("w")
    site.submit(repair="true")
    site.until_removed().overflow()
    only_notifies(site)


@pytest.mark.parametrize("starts", [pytest.param("continue", marks=pytest.mark.deep), "all"])
def test_a_restored_cluster_is_not_continued(install, starts):
    site = interrupted(install(None))
    site.idle(2 * DAY)
    site.restore_with_new_uids()
    site.starts = starts
    site.live()
    assert site.removed == ["cp-1"]
    assert site.advised("capi-rollout submit")


def test_a_cluster_without_a_trigger_starts_nothing(install):
    site = install("all", has_trigger=False)
    site.submit()
    site.live(60)
    site.push("cp", "w")
    only_notifies(site)


def test_a_paused_cluster_is_continued_only_afterwards(install):
    site = interrupted(install())
    faults.pause(site, "Cluster", "homelab")
    only_notifies(site)
    faults.resume(site, "Cluster", "homelab")
    site.live()
    assert site.converged


def test_no_member_goes_while_another_is_down(install):
    site = interrupted(install())
    faults.not_ready(site, "cp-4")
    site.live()
    assert site.removed == ["cp-1"]
    assert site.urgent


def test_a_persons_limits_are_kept_but_not_the_acknowledgement(install):
    site = interrupted(install(), "person", scope="control-plane", stuckAfter="41m", acknowledge="true")
    site.until_removed().overflow()
    site.live()
    assert site.removed == CP
    assert [run.arguments["stuckAfter"] for run in site.automatic_runs] == ["41m", "41m"]


def test_pod_of_a_full_workflow_ends_by_itself_while_a_host_provisions(install):
    site = install(controlPlaneTimeout="45m", pollInterval="30s")
    site.plan("cp-4", provision=15 * 60)
    site.push("cp", "w")
    run = site.until_removed()
    site.live(60)
    run.overflow()
    site.live(150)
    assert run.process.has_ended
    site.live(2 * 3600)
    assert site.converged
    assert len(site.automatic_runs) == 1


def test_pod_of_a_failed_workflow_also_ends_in_watch_mode(install):
    site = install(enforce="false", pollInterval="30s")
    site.plan("cp-4", provision=15 * 60)
    site.push("cp")
    site.live(60)
    run = site.active
    run.overflow()
    site.live(150)
    assert run.process.has_ended


def test_full_workflow_pages_if_no_backstop_continues_it(install):
    site = interrupted(install(None))
    site.live(400)
    assert len(site.urgent) == 1


def test_pod_of_a_full_workflow_revokes_its_unused_permit(install):
    site = install()
    site.stall("cp")
    site.push("cp", "w")
    site.live(until=lambda: site.unrevoked)
    run = site.active
    run.overflow()
    site.live(until=lambda: run.process.has_ended)
    assert (run.process.has_ended, site.unrevoked, site.removed) == (True, [], [])
    site.machines(site.control_plane)[1].has_finished_boot = True
    site.live()
    assert site.converged


def test_waiting_pod_of_a_full_workflow_ends_by_itself(install):
    site = install(**APPROVAL)
    site.push("cp", "w")
    site.live(until=lambda: site.active and site.active.approval)
    run = site.active
    site.live(60)
    run.overflow()
    site.live(400)
    assert run.process.has_ended
    site.live()
    assert site.active.approval


def test_an_approval_is_not_inherited(install):
    site = install(**APPROVAL)
    site.push("cp", "w")
    site.live(until=lambda: site.active and site.active.approval)
    site.active.approve()
    site.active.overflow()
    site.live()
    assert site.removed == CP
    assert site.active.approval


@pytest.mark.parametrize("is_created", [False, True])
def test_only_the_recorded_specs_are_continued(install, is_created):
    site = interrupted(install())
    if is_created:
        until_created(site)
    site.push("w")
    site.live()
    assert set(site.removed) <= set(CP)
    assert site.advised("capi-rollout submit")


def test_a_queued_continuation_does_not_undo_a_later_stop(install):
    site = interrupted(install())
    continuation = until_created(site)
    site.begin(site.submit())
    site.until_removed().stop()
    site.live()
    assert continuation.finished_at
    assert len(site.removed) == 2


@pytest.mark.parametrize("ending", ["stop", "terminate"])
def test_a_continuation_that_is_stopped_before_its_first_pod_stays_stopped(install, ending):
    site = interrupted(install())
    getattr(until_created(site), ending)()
    site.idle(9 * DAY, stride=2 * DAY)
    assert site.removed == ["cp-1"]


def test_it_gives_up_after_two_runs_that_replace_nothing(install):
    site = install(windows=CLOSED_WINDOW)
    site.push("cp")
    for _ in range(3):
        site.live(until=lambda: site.active and site.active.suspension)
        site.active.overflow()
    site.live()
    assert len(site.automatic_runs) == 2
    assert site.advised("capi-rollout submit")


def test_it_goes_on_while_each_run_replaces_a_machine(install):
    site = interrupted(install())
    for _ in range(4):
        site.until_removed().overflow()
    site.live()
    assert site.converged
    assert not site.notices


@pytest.mark.parametrize(
    ("has_accident", "pool"),
    [
        (False, "w"),
        (True, "cp"),
        pytest.param(False, "cp", marks=pytest.mark.deep),
        pytest.param(True, "w", marks=pytest.mark.deep),
    ],
)
def test_a_commit_that_does_not_boot_costs_one_machine(install, pool, has_accident):
    site = install("all")
    site.push(pool, boots=False)
    run = site.until_removed()
    if has_accident:
        run.overflow()
    site.idle(8 * DAY, stride=2 * DAY)
    site.replay()
    site.live()
    assert len(site.removed) == 1


def test_a_worker_commit_does_not_acknowledge_the_control_planes_failure(install):
    site = install("all")
    site.plan("cp-4", provision=HOUR / 2)
    site.push("cp")
    site.live()
    site.push("w")
    site.live()
    assert site.removed == ["cp-1"]


def test_a_worker_commit_rests_for_ten_minutes(install):
    site = install("all")
    site.push("w")
    site.live(PASS - 1)
    assert not site.automatic_runs


def test_an_undelivered_notification_stops_the_ping_and_is_repeated(install):
    site = install()
    site.receiver_error = "webhook answered 503"
    site.push("w")
    site.live(2 * HOUR)
    assert max(site.pings, default=0) < HOUR
    site.receiver_error = None
    site.live(PASS)
    assert len(site.notices) == 1


@pytest.mark.parametrize("starts", [pytest.param("continue", marks=pytest.mark.deep), "all"])
@pytest.mark.parametrize("change", ["more-workers", "more-members", "health-check"])
def test_routine_changes_cause_no_notification(install, starts, change):
    site = install(starts)
    for name in ("w-3", "cp-4"):
        site.plan(name, provision=25 * 60)
    if change == "health-check":
        site.break_node("w-1")
        faults.delete(site, "w-1")
    else:
        site.scale("w" if change == "more-workers" else "cp", 5)
        site.send_event()
    site.live(2 * HOUR)
    assert site.converged
    assert not site.messages + site.automatic_runs


@pytest.mark.parametrize(("pool", "notices"), [("cp", 0), ("w", 1)])
def test_in_watch_mode_only_an_unwatched_rollout_is_announced(install, pool, notices):
    site = install(enforce="false", controlPlaneTimeout="45m")
    site.plan("w-3", provision=25 * 60)
    site.push(pool)
    site.live(2 * HOUR)
    assert site.converged
    assert len(site.notices) == notices
    assert not site.automatic_runs
