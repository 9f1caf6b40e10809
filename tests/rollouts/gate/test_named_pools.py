"""A run with `--pool` beside trouble in the pool that it leaves out."""

import pytest

from guards.simulator import faults
from tests.support.rollouts.lab import Lab

pytestmark = pytest.mark.thorough

WORKERS = {"w": 2, "x": 2}
X = ["x-1", "x-2"]


def test_a_paused_pool_that_is_not_named_holds_nothing():
    lab = Lab("w", "x", workers=WORKERS)
    faults.pause(lab, "MachineDeployment", "w")
    assert (lab.run(pools="x").exit, lab.removed) == (0, X)


def test_a_commit_to_a_pool_that_is_not_named_does_not_end_the_run():
    lab = Lab("x", workers=WORKERS)
    lab.after(30, lab.commit, "w")
    run = lab.run(pools="x")
    assert (run.exit, lab.removed) == (0, X)
    assert "MachineDeployment w (2 outdated)" in run.sentence


def test_a_dead_machine_of_another_pool_uses_the_budget():
    lab = Lab("w", "x", workers=WORKERS)
    lab.break_node("w-1")
    run = lab.run(pools="x")
    run.refused("budget-left")
    assert "--repair" in run.sentence, run.sentence
    assert (lab.run(repair="true").exit, lab.removed) == (0, ["w-1"])


def test_a_machine_of_another_pool_dies_during_the_run():
    lab = Lab("w", "x", workers=WORKERS)
    lab.check(lambda: not lab.removed or lab.seconds > 900)
    lab.after(600, faults.not_ready, lab, "w-1")
    run = lab.run(3 * 3600, pools="x")
    run.refused("new-run")
    assert "--pool w --pool x" in run.sentence
    assert lab.removed == ["x-1"]


def test_watch_mode_cannot_hold_the_other_pools():
    Lab("x", workers=WORKERS, enforce=False).run(pools="x", enforce="false").refused("pool")


def test_an_exempt_pool_cannot_be_named():
    lab = Lab("x", workers=WORKERS)
    lab.admission.exempt_pool_names.add("w")
    run = lab.run(pools="w", exempt="workers/w")
    run.refused("pool")
    assert "exempts" in run.sentence
