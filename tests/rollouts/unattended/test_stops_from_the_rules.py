"""Stops in combination with other events. Each expectation follows from the documented rules alone."""

import pytest

from guards.kube.access import WORKFLOW
from guards.simulator import stored
from tests.rollouts.unattended.installation import PASS
from tests.rollouts.unattended.test_stopped_pools import release_control_plane, settle, stopped_workers
from tests.support.rollouts.harness import CP

pytestmark = pytest.mark.thorough


def stopped_control_plane(install, starts="continue", **options):
    site = install(starts, **options)
    site.push("cp", "w")
    site.until_removed()
    site.stop()
    site.live(PASS / 2)
    return site


def test_workers_that_are_scaled_down_and_up_stay_stopped(install):
    site = release_control_plane(stopped_workers(install, "all", workers={"w": 3}))
    site.push_replicas("w", 2)
    site.live(2 * PASS)
    removed = site.removed
    site.push_replicas("w", 3)
    site.push("cp")
    site.live(3 * PASS)
    assert site.removed == [*removed, *CP]


def test_a_refused_run_of_the_workers_leaves_them_stopped(install):
    site = stopped_control_plane(install, "all")
    site.submit(scope="workers")
    assert settle(site).exit == 3
    site.push("cp")
    site.live(4 * PASS)
    assert not {"w-1", "w-2"} & set(site.removed)


@pytest.mark.parametrize("starts", ["continue", "all"])
def test_a_stop_between_runs_holds_the_commit_of_a_lost_event(install, starts):
    site = install(starts)
    site.push("cp", "w", is_lost=True)
    site.stop()
    site.live(3 * PASS)
    site.send_event()
    site.live(PASS)
    assert not site.removed


@pytest.mark.parametrize("how", ["terminate", "command"])
def test_a_second_stop_holds_the_scope_that_a_person_had_released(install, how):
    site = release_control_plane(stopped_workers(install, "all"))
    site.push("cp")
    run = site.until_removed()
    if how == "command":
        site.stop()
    else:
        run.terminate()
    site.live(PASS)
    site.push("cp")
    site.live(4 * PASS)
    assert site.removed == ["w-1", "cp-1"]


def start_own_workflow(site):
    """Create the Workflow whose `rollout()` step `site.submit("workflow")` stands for."""
    body = {"apiVersion": "argoproj.io/v1alpha1", "kind": "Workflow", "metadata": {"name": "staged"}, "spec": {}}
    stored.create(site, WORKFLOW, "v1alpha1", "argo", body)
    site.live(5)


@pytest.mark.parametrize("is_later", [False, True])
def test_a_users_own_workflow_ends_only_a_stop_from_before_its_start(install, is_later):
    site = install(None, has_trigger=False)
    site.push("w")
    if not is_later:
        start_own_workflow(site)
    site.stop()
    site.live(5)
    if is_later:
        start_own_workflow(site)
    site.submit("workflow")
    run = settle(site)
    assert (run.exit, site.removed) == ((0, ["w-1", "w-2"]) if is_later else (3, []))
    assert is_later or run.sentence.endswith("[stopped]")


def test_a_retry_strategy_of_a_users_own_workflow_does_not_undo_a_stop(install):
    site = install(None, has_trigger=False)
    site.push("w")
    start_own_workflow(site)
    site.submit("workflow")
    site.until_removed().stop()
    site.live(PASS)
    site.submit("workflow")
    assert "[stopped]" in settle(site).sentence
    assert site.removed == ["w-1"]


def test_a_failure_of_the_control_plane_and_its_revert_end_no_stop_of_the_workers(install):
    site = release_control_plane(stopped_workers(install, "all"))
    site.push("cp", boots=False)
    site.live(3 * PASS)
    site.push_revert("cp")
    site.live(6 * PASS)
    assert "w-2" not in site.removed


def test_a_pool_that_was_up_to_date_at_the_stop_is_held_too(install):
    site = install("all", workers={"w": 2, "x": 1})
    site.push("w")
    site.submit()
    site.until_removed()
    site.stop()
    site.live(PASS)
    site.push("x")
    site.live(4 * PASS)
    assert site.removed == ["w-1"]
