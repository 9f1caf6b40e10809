"""While no permit is outstanding, a harmless problem only delays the affected permits and does not fail the
run.
"""

import pytest

from guards.simulator import faults
from tests.support.rollouts.lab import APPROVAL, HOUR, LONG_SOAK, Lab
from tests.support.simulator import extra_faults


def blip(lab: Lab, start: float, *names: str) -> float:
    """Make the Nodes NotReady for 45 s and return the time of their recovery."""
    for name in names:
        lab.at(start, lambda name=name: faults.not_ready(lab, name))
        lab.at(start + 45, lambda name=name: extra_faults.recover(lab, name))
    return start + 45


@pytest.mark.parametrize(
    ("pool", "names"),
    [("w", ["cp-2"]), ("w", ["w-2"]), ("w", ["x-1"]), ("w", ["w-2", "x-1"]), ("cp", ["cp-2"])],
    ids=lambda value: value if isinstance(value, str) else "+".join(value),
)
def test_node_that_is_briefly_not_ready_when_the_maintenance_window_opens_only_delays_the_first_permit(pool, names):
    lab = Lab(pool, workers={"w": 2, "x": 1})
    recovered = blip(lab, 2 * HOUR - 5, *names)
    run = lab.run(3 * HOUR, until=lambda: lab.grants, windows="mon 02:00 6h")
    assert (run.exit, lab.permitted, lab.urgent) == (None, [f"{pool}-1"], [])
    assert lab.grants[0].at >= recovered


@pytest.mark.parametrize("name", ["cp-2", "x-1"])
def test_run_waiting_for_approval_survives_a_node_being_briefly_not_ready(name):
    lab = Lab("w", workers={"w": 1, "x": 1})
    run = lab.run(**APPROVAL)
    recovered = blip(lab, lab.seconds + 600, name)
    lab.advance(605)
    run.resume().succeeded()
    assert lab.grants[0].at >= recovered
    assert len(run.suspensions) == 1


@pytest.mark.parametrize("budget_scope", ["scope", "cluster"])
def test_brief_worker_outage_delays_a_control_plane_permit_only_if_the_budget_is_cluster_wide(budget_scope):
    lab = Lab("cp")
    recovered = blip(lab, 2 * HOUR - 5, "w-2")
    lab.run(3 * HOUR, until=lambda: lab.grants, windows="mon 02:00 6h", budgetScope=budget_scope)
    assert (lab.grants[0].at >= recovered) is (budget_scope == "cluster")


def test_node_that_stays_not_ready_after_a_resume_blocks_permits_and_alerts_the_operator():
    lab = Lab("w")
    run = lab.run(**APPROVAL)
    faults.not_ready(lab, "cp-2")
    run.resume(HOUR)
    assert lab.grants == []
    assert lab.urgent


def corrected_strategy(lab: Lab) -> None:
    lab.change_pool_spec("w", config="w-2", max_surge=1, max_unavailable=0)
    lab.advance(HOUR)
    lab.change_pool_spec("w", max_surge=0, max_unavailable=1)


def corrected_replicas(lab: Lab) -> None:
    lab.change_pool_spec("w", config="w-2", replicas=3)
    lab.advance(HOUR)
    lab.change_pool_spec("w", replicas=2)


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("check", "history"),
    [
        pytest.param(False, corrected_replicas, id="no check-corrected_replicas"),
        pytest.param(True, corrected_strategy, id="check-corrected_strategy"),
        pytest.param(False, corrected_strategy, id="no check-corrected_strategy", marks=pytest.mark.deep),
        pytest.param(True, corrected_replicas, id="check-corrected_replicas", marks=pytest.mark.deep),
    ],
)
def test_run_succeeds_although_a_pool_has_one_machine_too_many_that_never_got_a_host(history, check):
    lab = Lab(workers={"w": 2})
    history(lab)
    lab.advance(30)
    assert [machine.is_serving for machine in lab.machines(lab.pool("w"))] == [True, True, False]
    if check:
        lab.check()
    lab.run().succeeded()
    assert lab.judge.peak == 1


def test_leftover_surge_machine_counts_as_the_replacement_if_it_gets_the_removed_machines_host():
    lab = Lab(workers={"w": 2})
    corrected_strategy(lab)
    lab.run(250, **LONG_SOAK)
    assert (lab.permitted, lab.only_record["successor"]) == (["w-1"], "w-3")


def test_surplus_worker_without_a_host_does_not_block_the_control_plane_rollout():
    lab = Lab(workers={"w": 2})
    corrected_strategy(lab)
    lab.commit("cp")
    lab.run(100, until=lambda: lab.grants, budgetScope="cluster")
    assert lab.permitted == ["cp-1"]


@pytest.mark.parametrize("paused", [False, True])
@pytest.mark.parametrize("manual", ["a", "b"])
def test_pool_with_the_ondelete_strategy_gets_no_permit_and_does_not_block_other_pools(manual, paused):
    lab, (rolling,) = Lab(workers={"a": 1, "b": 1}), {"a", "b"} - {manual}
    lab.change_pool_spec(manual, strategy="OnDelete")
    lab.commit("a", "b")
    lab.advance(10)
    if paused:
        faults.pause(lab, "MachineDeployment", manual)
    run = lab.run()
    assert (run.exit, lab.permitted, lab.removed) == (0, [f"{rolling}-1"], [f"{rolling}-1"])


def test_manually_deleting_a_machine_of_an_ondelete_pool_blocks_other_pools_during_its_replacement():
    lab = Lab(workers={"a": 1, "b": 1})
    lab.change_pool_spec("a", strategy="OnDelete")
    lab.commit("b")
    lab.check(lambda: bool(lab.removed))
    lab.at(60, lambda: faults.delete(lab, "a-1"))
    lab.run(250, **LONG_SOAK)
    assert (lab.grants, lab.only_record["successor"]) == ([], "a-2")


@pytest.mark.thorough
@pytest.mark.parametrize("surging", ["a", pytest.param("b", marks=pytest.mark.deep)])
def test_pool_with_max_surge_gets_no_permit_and_the_run_fails_after_the_other_pools_finish(surging):
    lab, (rolling,) = Lab(workers={"a": 1, "b": 1}), {"a", "b"} - {surging}
    lab.change_pool_spec(surging, max_surge=1, max_unavailable=0)
    lab.commit("cp", "a", "b")
    lab.advance(10)
    lab.run().refused("max-surge")
    assert lab.permitted == lab.removed == ["cp-1", "cp-2", "cp-3", f"{rolling}-1"]
    assert lab.is_ready(f"{rolling}-2")


def test_up_to_date_pool_with_max_surge_does_not_block_the_run():
    lab = Lab("b", workers={"a": 1, "b": 1})
    lab.change_pool_spec("a", max_surge=1, max_unavailable=0)
    lab.run().succeeded()


def test_run_fails_when_two_workers_are_deleted_manually_during_a_replacement():
    lab = Lab("cp")
    for name in ("w-1", "w-2"):
        lab.on_removal("cp-1", faults.delete, lab, name)
    lab.run().refused("G1")


@pytest.mark.parametrize("pool", ["cp", "w"])
def test_run_fails_when_a_second_machine_becomes_unavailable_during_a_replacement(pool):
    lab = Lab(pool)
    lab.plan(f"{pool}-4", ready=200)
    lab.on_removal(f"{pool}-1", lab.after, 30, faults.not_ready, lab, f"{pool}-3")
    lab.run().refused("G2")
    assert lab.permitted == [f"{pool}-1"]
