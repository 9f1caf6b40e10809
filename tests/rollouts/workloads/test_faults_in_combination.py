"""A fault holds the same machines if something else happens meanwhile, and its ways out still work."""

import pytest

from guards.shared.naming import SKIP_CHECKS
from guards.simulator import faults
from tests.rollouts.workloads.stacks import MINUTE, Stack
from tests.rollouts.workloads.test_faults import (
    CONTROL_PLANE,
    add_app,
    baseline,
    break_after_the_control_plane,
    held_after,
    unattended,
)
from tests.support.workload_cluster import everywhere

pytestmark = pytest.mark.thorough


@pytest.mark.parametrize("skipped_check", ["", "ControlPlaneIsStable"])
def test_no_worker_goes_again_if_its_successor_would_be_newer_than_the_held_control_plane(skipped_check):
    lab, _ = held_after("w-2", "w")
    lab.stop_run()
    lab.revert("w")
    lab.pool("w").annotations[SKIP_CHECKS] = skipped_check
    for pool in ("cp", "w"):
        lab.change_pool_spec(pool, version="v1.36.0")
    lab.advance(5)
    lab.run(3 * MINUTE)
    lab.assert_held(["w-1", "w-2"], "shop/app")


def test_machine_that_an_outdated_machine_set_creates_during_a_fault_is_old():
    lab, _ = held_after("w-1", "w", workers=3)
    lab.stop_run()
    lab.change_pool_spec("w", deletion_order="Newest")
    faults.delete(lab, "w-3")
    lab.advance(10 * MINUTE)
    lab.rerun(4 * MINUTE)
    lab.rerun(2 * MINUTE)
    assert "w-5" not in lab.removed
    assert "revert it" in lab.advice()


def test_turning_the_comparison_off_ends_the_hold_although_a_node_test_works_nowhere():
    lab = Stack("w", workers={"w": 2, "x": 1})
    lab.on_removal("w-1", add_app(lab).crash)
    lab.apps.fail_test("dns", everywhere)
    lab.run(4 * MINUTE, waive="workload/capi-rollout-node-test/dns")
    lab.rerun(2 * MINUTE)
    assert baseline(lab).keys() >= {"owed", "untested"}
    lab.rerun(preconditions="").succeeded()


def test_run_that_was_queued_before_a_second_workload_broke_replaces_nothing_again():
    with unattended() as (site, app):
        other = add_app(site, "other")
        break_after_the_control_plane(site, app)
        site.push("cp")
        site.live(MINUTE)
        site.submit()
        site.submit()
        site.on_removal("cp-4", other.crash)
        site.live(15 * MINUTE)
        assert site.removed == [*CONTROL_PLANE, "cp-4"]

        site.submit()
        site.live(10 * MINUTE, until=lambda: "cp-5" in site.removed)
        assert "cp-5" in site.removed


def test_automatic_run_that_restarts_without_its_lease_replaces_nothing_again():
    with unattended() as (site, app):
        break_after_the_control_plane(site, app)
        site.push("cp")
        site.live(MINUTE)
        site.kill_pod()
        site.live(1)
        site.lose_lease()
        site.live(10 * MINUTE)
        assert site.removed == CONTROL_PLANE


def test_commit_while_a_successor_starts_its_pods_finds_no_fault():
    lab = Stack("w", workers={"w": 3, "x": 1})
    lab.apps.add("DaemonSet", "agent", startup=2 * MINUTE)
    app = add_app(lab)
    lab.advance(3 * MINUTE)
    lab.run(until=lambda: "w-3" in lab.removed)
    lab.rerun(MINUTE)
    lab.after(5, lab.commit, "w")
    lab.on_removal("w-4", app.crash)
    lab.rerun(MINUTE)
    lab.advance(2 * MINUTE)
    lab.rerun(6 * MINUTE)
    lab.rerun(4 * MINUTE)
    lab.assert_held(["w-1", "w-2", "w-3", "w-4"], "shop/app", "revert it")


def test_last_old_worker_that_its_machine_set_recreates_during_a_fault_is_old():
    lab, _ = held_after("w-1", "w")
    lab.stop_run()
    faults.delete(lab, "w-2")
    lab.advance(10 * MINUTE)
    lab.rerun(4 * MINUTE)
    lab.rerun(2 * MINUTE)
    assert "w-4" not in lab.removed
    assert "revert it" in lab.advice()


def test_commit_that_finds_no_fault_makes_machines_old_although_a_replacement_is_always_open():
    lab = Stack("w", workers={"w": 3, "x": 1, "y": 1})
    app = add_app(lab)
    budget = {"maxConcurrentUnavailable": "2"}
    lab.plan("y-2", boot=40 * MINUTE)
    lab.commit("y")
    lab.advance(5)
    lab.run(until=lambda: "w-3" in lab.removed and "y-1" in lab.removed, **budget)
    lab.rerun(3 * MINUTE, **budget)
    lab.on_removal("w-4", app.crash)
    lab.change(lab.commit, "w", seconds=4 * MINUTE, **budget)
    lab.rerun(4 * MINUTE, **budget)
    assert "y-1" in lab.removed
    assert [name for name in lab.removed if name != "y-1"] == ["w-1", "w-2", "w-3", "w-4"]


def test_run_after_a_stop_and_a_revert_ends_what_was_accepted():
    lab = Stack("w", workers={"w": 2})
    lab.apps.fail_test("dns", everywhere)
    lab.run(4 * MINUTE)
    lab.skip_as_advised()
    lab.change(lab.revert, "w").succeeded()
    lab.change(lab.commit, "w", seconds=4 * MINUTE)
    lab.assert_held([], "dns")


@pytest.mark.parametrize("commit", ["commit", "revert"], ids=["another commit", "the same commit"])
def test_what_was_accepted_ends_although_no_run_has_seen_the_revert(commit):
    lab = Stack("w", workers={"w": 2})
    lab.apps.fail_test("dns", everywhere)
    lab.run(4 * MINUTE)
    lab.skip_as_advised()
    lab.stop_run()
    first = lab.pool("w").template
    lab.revert("w")
    lab.advance(MINUTE)
    if commit == "commit":
        lab.commit("w")
    else:
        lab.change_pool_spec("w", template=first)
    lab.advance(5)
    lab.run(4 * MINUTE)
    lab.assert_held([], "dns")

    lab.skip_as_advised()
    lab.rerun().succeeded()


def test_what_was_accepted_lasts_through_a_stop_and_every_pool_of_its_rollout():
    lab = Stack("cp", "w", workers={"w": 2})
    lab.apps.fail_test("dns", everywhere)
    lab.run(4 * MINUTE)
    lab.skip_as_advised()
    lab.rerun(until=lambda: "cp-3" in lab.removed)
    lab.rerun().succeeded()


def test_what_was_accepted_for_one_pool_does_not_cover_a_later_commit_to_another():
    lab = Stack("w", workers={"w": 1})
    lab.apps.fail_test("dns", everywhere)
    lab.run(4 * MINUTE)
    lab.skip_as_advised()
    lab.rerun(until=lambda: "w-1" in lab.removed)
    lab.stop_run()
    lab.advance(30 * MINUTE)
    lab.commit("cp")
    lab.advance(5)
    lab.run(6 * MINUTE)
    lab.assert_held(["w-1"], "dns")
