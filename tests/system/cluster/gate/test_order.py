"""One machine at a time, control plane first, although the Talos provider does not wait for Ready Nodes."""

from threading import Event

import pytest

from tests.system.cluster.gate.support.faults import binding_removed
from tests.system.cluster.gate.support.lab import CLUSTER, CP, DB, WEB, Lab, NewLab
from tests.system.cluster.support.management import played_well, wait_for

pytestmark = pytest.mark.cluster("capi")
POOLS = {CP: 3, WEB: 2, DB: 1}


def with_late_nodes(new_lab: NewLab, pools: dict[str, int] = POOLS) -> Lab:
    lab = new_lab(pools)
    Event().wait(40)  # the delay also applies to existing Nodes that are younger
    lab.annotate("clusters", CLUSTER, "lab.talos/node-ready", "40s")
    return lab


@pytest.mark.deep
def test_only_one_machine_is_down_at_a_time_when_nodes_are_slow_to_become_ready(new_lab: NewLab) -> None:
    def roll() -> Lab:
        lab = with_late_nodes(new_lab, {CP: 3, WEB: 1})
        lab.commit(1, WEB, CP)
        lab.assert_held(10)
        lab.finish(lab.submit())
        return lab

    lab = played_well(roll)
    assert lab.seen.violations(order=(CP, WEB)) == []
    assert (lab.available(CP, 1), lab.available(WEB, 1)) == (3, 1)
    assert ({grant.down for grant in lab.seen.grants}, lab.seen.most_outstanding) == ({0}, 1)


@pytest.mark.deep
def test_commit_replaces_no_machine_until_a_run_starts_and_rolls_out_the_pools_in_order(new_lab: NewLab) -> None:
    def roll() -> Lab:
        lab = new_lab({CP: 3, WEB: 1, DB: 1})
        lab.commit(1, DB, WEB, CP)
        lab.assert_held(10)
        lab.finish(lab.submit())
        return lab

    lab = played_well(roll)
    assert lab.seen.violations(order=(CP, WEB, DB)) == []
    assert [lab.available(pool, 1) for pool in POOLS] == [3, 1, 1]


@pytest.mark.deep
@pytest.mark.parametrize("trial", range(10))
def test_repeated_rollouts_with_slow_nodes_respect_the_budget_and_the_pool_order(new_lab: NewLab, trial: int) -> None:
    lab = with_late_nodes(new_lab)
    lab.commit(1, DB, WEB, CP)
    lab.finish(lab.submit("all", "--budget-scope", "cluster" if trial % 2 else "scope"))
    assert lab.seen.violations(order=(CP, WEB, DB)) == []
    assert {pool: lab.available(pool, 1) for pool in POOLS} == POOLS
    assert {grant.down for grant in lab.seen.grants} == {0}
    assert lab.seen.most_outstanding == 1


@pytest.mark.deep
def test_run_is_refused_if_the_gates_admission_policy_binding_is_missing(
    new_lab: NewLab,
) -> None:
    lab = with_late_nodes(new_lab)
    with binding_removed(lab):
        lab.commit(1, DB, WEB, CP)
        lab.finish(lab.submit(), 3, "gate")
        wait_for("every machine to depart", lambda: len(lab.seen.departures) >= sum(POOLS.values()))
    violations = lab.seen.violations(order=(CP, WEB, DB))
    assert {line.split(":")[0] for line in violations} == {"unpermitted", "budget", "order"}


@pytest.mark.deep
def test_controller_back_off_does_not_count_towards_the_run_timeout(new_lab: NewLab) -> None:
    """The controller doubles its delay with every rejected write, so a long hold outlasts the run's timeout."""
    lab = new_lab({CP: 1, WEB: 2})
    lab.nudges = False
    lab.commit(1, WEB)
    lab.assert_held(180)
    run = lab.submit("workers", "--workers-timeout", "90s")
    lab.finish(run)
    assert "[back-off]" in lab.log(run)
    assert lab.seen.violations() == []
    assert lab.available(WEB, 1) == 2
