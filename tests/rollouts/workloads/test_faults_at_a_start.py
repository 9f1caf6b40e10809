"""Every new Node fails its comparison at first. A commit that arrives then has found no fault."""

import pytest

from tests.rollouts.workloads.stacks import MINUTE, Stack
from tests.rollouts.workloads.test_faults import CONTROL_PLANE, add_app, baseline
from tests.support.workload_cluster import on_upgraded_nodes

pytestmark = pytest.mark.thorough

WORKERS = ["w-1", "w-2", "w-3"]


def while_the_last_successor_starts(*pools):
    """Return a cluster in which w-6 is available, and its agent needs some more minutes."""
    lab = Stack(*pools, workers={"w": 3, "x": 1})
    lab.apps.add("DaemonSet", "agent", startup=2 * MINUTE)
    app = add_app(lab)
    lab.advance(3 * MINUTE)
    lab.run(until=lambda: "w-3" in lab.removed)
    lab.rerun(MINUTE)
    assert "shop/agent" in lab.advice()
    return lab, app


def test_commit_for_another_pool_releases_none_of_its_machines():
    lab, app = while_the_last_successor_starts("cp", "w")
    lab.on_removal("cp-4", app.crash)
    lab.change(lab.commit, "cp", seconds=8 * MINUTE)
    lab.rerun(4 * MINUTE)
    lab.assert_held([*CONTROL_PLANE, *WORKERS, "cp-4"], "shop/app", "revert it")


def test_commit_releases_nothing_if_the_successor_is_the_first_to_go():
    lab, app = while_the_last_successor_starts("w")
    lab.stop_run()
    lab.change_pool_spec("w", deletion_order="Newest")
    lab.on_removal("w-6", app.crash)
    lab.change(lab.commit, "w", seconds=8 * MINUTE)
    lab.rerun(4 * MINUTE)
    lab.assert_held([*WORKERS, "w-6"], "shop/app")


@pytest.mark.parametrize("order", ["Oldest", "Newest"])
def test_early_revert_finishes_once_a_pod_that_never_starts_has_had_its_time(order):
    lab = Stack("w")
    store = lab.apps.add("Deployment", "store")
    store.pods[0].host = lab.apps.hosts["w-3"]
    store.stick(where=on_upgraded_nodes)
    lab.run(stuckAfter="6m", until=lambda: "w-3" in lab.removed)
    lab.rerun(2 * MINUTE, stuckAfter="6m")
    lab.stop_run()
    lab.change_pool_spec("w", deletion_order=order)
    lab.change(lab.revert, "w", seconds=MINUTE, stuckAfter="6m")
    assert (lab.removed, baseline(lab).get("releasedMachines")) == (WORKERS, None)
    lab.rerun(stuckAfter="6m").succeeded()
    assert sorted(lab.removed[3:]) == ["w-4", "w-5", "w-6"]


def test_commit_releases_nothing_because_the_workloads_were_unreadable_for_a_moment():
    lab = Stack("cp", "w", workers={"w": 3, "x": 1})
    app = add_app(lab)
    lab.run(until=lambda: "w-2" in lab.removed)
    lab.stop_run()
    lab.advance(15 * MINUTE)
    lab.on_removal("cp-4", app.crash)
    lab.readable = False
    lab.after(40, setattr, lab, "readable", True)
    lab.change(lab.commit, "cp", seconds=8 * MINUTE)
    lab.rerun(4 * MINUTE)
    lab.assert_held([*CONTROL_PLANE, "w-1", "w-2", "cp-4"], "shop/app")
