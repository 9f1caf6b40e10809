"""Tests of scale-downs under `protect: true`, in which a worker that has a Node leaves only by permit."""

import pytest

from guards.simulator import faults
from tests.rollouts.replacement.test_way_out import SETTINGS, lose_host
from tests.support.hooks.argo import AFTER, BEFORE, END, START, Hooked
from tests.support.rollouts.lab import HOUR, REPAIR, SOAK, SOAKING, Lab
from tests.support.simulator import strict

pytestmark = [pytest.mark.thorough, pytest.mark.poll_lag(10)]


def held(pools: str = "*", **options) -> Lab:
    lab = Lab(**options)
    strict.enable(lab, pools)
    lab.advance(60)
    return lab


def workers(lab: Lab) -> list[str]:
    return [machine.name for machine in lab.machines(lab.pool("w"))]


@pytest.mark.parametrize(("pools", "left"), [("*", 3), ("w", 3), ("*,!db", 3), ("*,!w", 2), ("db", 2), ("", 2)])
def test_scale_down_of_a_held_pool_removes_nothing_without_a_run(pools, left):
    lab = held(pools)
    lab.scale("w", 2)
    lab.advance(HOUR)
    assert len(workers(lab)) == left
    assert strict.accepts(lab, lab.pool("w"), 1) == (left == 2)


@pytest.mark.poll_lag(0)
@pytest.mark.parametrize("scope", ["all", pytest.param("workers", marks=pytest.mark.deep)])
def test_runs_take_the_workers_of_three_scale_downs_one_by_one_with_a_soak_between_them(scope):
    lab = held()
    for replicas in (2, 1, 0):
        lab.scale("w", replicas)
        lab.advance(5)
        lab.run(scope=scope, **SOAKING).succeeded()
        assert (len(workers(lab)), lab.records) == (replicas, [])
    assert lab.permitted == lab.removed == ["w-1", "w-2", "w-3"]
    assert lab.granted_at("w-2") - lab.removed_at("w-1") >= SOAK
    assert not any("unpermitted" in run.log for run in lab.runs)


def test_next_step_during_a_run_waits_for_the_soak_of_the_previous_one():
    lab = held()
    lab.scale("w", 2)
    lab.schedule_when(lambda: len(workers(lab)) == 2, lambda: lab.scale("w", 1))
    lab.run(**SOAKING).succeeded()
    assert workers(lab) == ["w-3"]
    assert lab.granted_at("w-2") - lab.removed_at("w-1") >= SOAK


def test_scale_down_is_recorded_no_later_than_its_permit():
    lab = held()
    lab.scale("w", 2)
    lab.stall("w")
    lab.run(until=lambda: lab.grants, **SOAKING)
    assert (lab.removed, lab.only_record["cause"]) == ([], "permit")


def test_failing_check_holds_a_scale_down_until_it_passes():
    lab = held()
    lab.check(lambda: lab.seconds > 1000)
    lab.scale("w", 2)
    lab.run().succeeded()
    assert lab.removed == ["w-1"]
    assert lab.granted_at("w-1") > 1000


def test_two_workers_go_in_one_write_only_if_the_budget_allows_it():
    lab = held()
    lab.scale("w", 1)
    assert "[scale-down]" in lab.run(**SOAKING).sentence
    assert lab.removed == []
    lab.run(maxConcurrentUnavailable="2", **SOAKING).succeeded()
    assert lab.permitted == ["w-1", "w-2"]


@pytest.mark.parametrize("outdated", [False, True])
def test_scale_down_by_a_lost_host_keeps_the_healthy_workers_and_converges_after_the_printed_mark(outdated):
    lab = held()
    faults.cut_power(lab, "w-3")
    lab.advance(REPAIR + 100)
    lab.commit(*["w"] * outdated)
    lab.advance(5)
    lab.scale("w", 2)
    run = lab.run(200, **SOAKING)
    assert lab.removed == []
    assert "annotate machines.cluster.x-k8s.io w-3 cluster.x-k8s.io/delete-machine=true" in run.log
    assert "w-1 is held: it would go instead of w-3" in run.log

    faults.annotate_machine(lab, "w-3", "cluster.x-k8s.io/delete-machine", "true")
    lab.rerun(2 * HOUR, workersTimeout="30m", **SOAKING).succeeded()
    assert lab.removed[0] == "w-3"
    assert len(workers(lab)) == 2
    assert lab.converged is True


def test_machine_that_never_had_a_node_goes_although_a_check_fails():
    lab = held()
    lab.change_pool_spec("w", replicas=4)  # there is no host for it
    lab.advance(HOUR)
    lab.check(lambda: False)
    lab.scale("w", 3)
    lab.run(200, **SOAKING)
    assert (workers(lab), lab.records) == (["w-1", "w-2", "w-3"], [])


def test_more_machines_without_a_host_than_the_budget_go_in_steps_without_an_override():
    lab = held()
    lab.change_pool_spec("w", replicas=7)
    lab.advance(HOUR)
    for replicas in (6, 5, 4, 3):
        lab.scale("w", replicas)
        lab.advance(30)
        run = lab.run(acknowledge="true", **SOAKING)
        assert len(workers(lab)) == replicas, run.sentence
    run.succeeded()
    assert workers(lab) == ["w-1", "w-2", "w-3"]


def test_replica_without_a_machine_goes_without_a_run():
    lab = held()
    lab.change_pool_spec("cp", version="v1.35.1")  # Cluster API creates no worker until the control plane is upgraded
    lab.advance(5)
    lab.scale("w", 5)
    lab.advance(60)
    (machine_set,) = lab.records_of_kind("MachineSet")
    assert (machine_set.replicas, len(workers(lab))) == (5, 3)
    lab.scale("w", 3)
    lab.advance(60)
    assert (machine_set.replicas, lab.removed) == (3, [])


def test_scaling_back_up_cancels_a_held_scale_down():
    lab = held()
    lab.scale("w", 2)
    lab.advance(HOUR)
    lab.change_pool_spec("w", replicas=3)
    lab.advance(60)
    lab.run(**SOAKING).succeeded()
    assert (lab.grants, lab.removed) == ([], [])


def test_scale_down_and_control_plane_rollout_of_one_commit_never_overlap():
    lab = held()
    lab.commit("cp")
    lab.scale("w", 2)
    lab.advance(5)
    lab.run(2 * HOUR, **SOAKING).succeeded()
    assert (sorted(lab.removed), lab.most_records) == (["cp-1", "cp-2", "cp-3", "w-1"], 1)


def test_hooks_run_around_a_held_scale_down():
    lab = Hooked()
    strict.enable(lab)
    lab.scale("w", 2)
    lab.advance(60)
    lab.run().succeeded()
    assert lab.order == [(START, ""), (BEFORE, "w-1"), (AFTER, "w-1"), (END, "")]
    assert (lab.called(AFTER)[0].values["successor"], workers(lab)) == ("", ["w-2", "w-3"])


@pytest.mark.parametrize("lost", ["w-1", pytest.param("w-2", marks=pytest.mark.deep), "w-3"])
def test_scaling_a_held_pool_down_by_a_host_that_was_lost_in_the_rollout_converges(lost):
    lab = held()
    lab.commit("w")
    lose_host(lab, lost)
    assert "set replicas of MachineDeployment w to 2" in lab.run(**SETTINGS).sentence
    lab.scale("w", 2)
    lab.advance(30)
    lab.run(**SETTINGS).succeeded()
    assert len(workers(lab)) == 2
    assert lab.converged is True
    assert lab.records == []
