"""A rollout that goes pool by pool is one rollout: a later run knows what an earlier one has broken."""

import pytest

from tests.rollouts.workloads.stacks import MINUTE, Stack
from tests.rollouts.workloads.test_revert_order import Database
from tests.support.simulator import permit_edits
from tests.support.workload_cluster import POOL

pytestmark = pytest.mark.thorough


def after_the_first_pool():
    lab = Stack("w", "x", workers={"w": 1, "x": 1, "y": 1})
    app = lab.apps.add("Deployment", "app", selector={POOL: "y"})
    assert (lab.run(pools="w").exit, lab.removed) == (0, ["w-1"])
    return lab, app


def test_a_workload_that_breaks_after_the_first_pool_holds_the_second():
    lab, app = after_the_first_pool()
    app.crash()
    lab.advance(10 * MINUTE)
    lab.run(5 * MINUTE, pools="x")
    lab.assert_held(["w-1"], "shop/app")


def test_the_baseline_ends_with_the_last_pool():
    lab, _ = after_the_first_pool()
    lab.run(pools="x").succeeded()
    assert not permit_edits.status(lab).get("workloads")


def test_a_revert_takes_no_healthy_machine_while_the_broken_one_is_in_a_pool_that_is_not_named():
    lab = Database("wx", "x-3")
    lab.run(1500)
    lab.stop_and_revert()
    run = lab.run(pools="w")
    run.refused("new-run")
    assert lab.reverted == []
    assert (lab.run(pools="x").exit, lab.reverted) == (0, ["x-3"])


def test_a_run_of_the_control_plane_between_two_pools_forgets_no_workload():
    lab, app = after_the_first_pool()
    assert lab.run(scope="control-plane").exit == 0
    app.crash()
    lab.advance(10 * MINUTE)
    lab.run(5 * MINUTE, pools="x")
    lab.assert_held(["w-1"], "shop/app")
