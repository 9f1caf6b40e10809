"""Minimal regression tests for bugs found by the safety oracle and the disturbed scenarios."""

from functools import partial

import pytest

from guards.exits import Exit
from guards.simulator import Simulation, faults
from guards.simulator.rehearsals.scenarios import CONTROL_PLANE, NEW_VERSION, SCENARIOS
from tests.rollouts.oracle.processes import Run, Stage, play
from tests.support.simulator import gaps, lags

pytestmark = pytest.mark.thorough

MINUTE = 60.0


def killed_at(simulation: Simulation, second: float) -> Run:
    """Run the steps, killing the process at the first event from this second on."""
    stage = Stage(simulation)

    def kill() -> None:
        stage.kill_at = {stage.moments + 1}

    simulation.at(second, kill)
    return play(stage)


def test_pod_restart_while_control_plane_is_paused_does_not_fail_run() -> None:
    """Check that a step restarted while the control plane is paused waits for the resume instead of exiting with code
    3.

    A restart while the Lease is held must not change the exit code or rule.
    """
    simulation = Simulation()
    simulation.change_pool_spec(CONTROL_PLANE, version=NEW_VERSION)
    simulation.at(3 * MINUTE, partial(faults.pause, simulation, "TalosControlPlane", CONTROL_PLANE))
    simulation.at(25 * MINUTE, partial(faults.resume, simulation, "TalosControlPlane", CONTROL_PLANE))
    run = killed_at(simulation, 10 * MINUTE)
    assert run.exit == Exit.DONE, run.log


def test_restarted_pod_exits_with_the_result_that_the_killed_pod_had_stored_in_the_lease() -> None:
    """Check that a restarted pod exits with the code 3 that the killed pod had stored in the Lease, not with 0.

    The stored result is final. Only a new run may accept the changed replica count as its baseline.
    """
    scenario = SCENARIOS["scaled"]
    whole = play(Stage(scenario.simulation()))
    killed = play(Stage(scenario.simulation(), kill_at={whole.moments}))  # its last write is the verdict
    assert (killed.exit, killed.rules) == (whole.exit, whole.rules) == (Exit.REFUSED, {"replicas"}), killed.log


def test_control_plane_machine_with_missing_conditions_does_not_fail_an_otherwise_normal_rollout() -> None:
    """Check that the run waits instead of failing with G2 (too many machines down) when one control-plane machine has
    unreadable conditions, one is starting and one is deleting.

    Budget exception G4 covers the unreadable machine and G3 the starting one. A rollout in the provider's own order
    never exits with code 3.
    """
    simulation = Simulation()
    simulation.change_pool_spec(CONTROL_PLANE, version=NEW_VERSION)
    unread = faults.get_machine(simulation, f"{CONTROL_PLANE}-3")

    def deletes_the_second() -> bool:
        return faults.get_machine(simulation, f"{CONTROL_PLANE}-2").deleted is not None

    simulation.at(7 * MINUTE, partial(gaps.lose, simulation, unread, gaps.ALL_CONDITIONS))
    simulation.schedule_when(
        deletes_the_second, lambda: simulation.engine.after(30, lambda: gaps.find_again(simulation, unread))
    )
    run = play(Stage(simulation))
    assert run.exit == Exit.DONE, run.log


def test_machine_that_became_ready_during_workload_outage_does_not_count_as_down() -> None:
    """Check that a new machine does not count as down when a workload API outage hides that it became Ready.

    The API goes down with the deleted control-plane machine. When the next machine is created, the state is
    indeterminate (G4), not a budget violation (G2): the exception for a starting machine (G3) applied at the last good
    poll, and no poll has shown the machine down since.
    """
    simulation = Simulation()
    simulation.change_pool_spec(CONTROL_PLANE, version=NEW_VERSION)

    def second_is_deleted() -> bool:
        machine = simulation.machine(f"{CONTROL_PLANE}-2")
        return machine is not None and machine.deleted is not None

    simulation.schedule_when(
        second_is_deleted, lambda: simulation.engine.after(1, lambda: faults.cut_workload_api(simulation))
    )
    simulation.at(12 * MINUTE, partial(faults.restore_workload_api, simulation))
    run = play(Stage(simulation))
    assert run.exit == Exit.DONE, run.log


def test_control_plane_deletion_right_after_workload_api_outage_is_no_budget_violation() -> None:
    """Check that the run waits when the provider deletes the next machine after a workload API outage, before Cluster
    API has refreshed any Machine's status.

    This is no budget violation (G2): one machine is deleting, one starting (G3) and one not yet reported (G4). If the
    deleted one is reported a second earlier, the same rollout succeeds.
    """
    simulation = Simulation()
    simulation.change_pool_spec(CONTROL_PLANE, version=NEW_VERSION)

    def has_a_node() -> bool:
        new = simulation.machine(f"{CONTROL_PLANE}-4")
        return new is not None and new.node_seen != ""

    def restore() -> None:
        for machine in simulation.machines():
            lags.hold_back(simulation, machine, 30)
        faults.restore_workload_api(simulation)

    simulation.schedule_when(has_a_node, partial(faults.cut_workload_api, simulation))
    simulation.at(14 * MINUTE, restore)
    run = play(Stage(simulation))
    assert run.exit == Exit.DONE, run.log


def test_run_succeeds_if_it_starts_while_the_last_old_control_plane_machine_is_being_deleted() -> None:
    """Check that a run may start while the last old control-plane machine is deleting and the previous replacement is
    still starting.

    This overlap is the provider's normal order (G3), so preflight must decide `roll` and not `unhealthy`.
    """
    simulation = Simulation(seed=1)
    simulation.change_pool_spec(CONTROL_PLANE, version=NEW_VERSION)
    last = faults.get_machine(simulation, f"{CONTROL_PLANE}-3")
    simulation.advance(3600, lambda: last.deleting_reason != "")
    run = play(Stage(simulation))
    assert (run.exit, run.decision) == (Exit.DONE, "roll"), run.log


def test_run_started_just_after_an_api_outage_succeeds_although_some_machine_statuses_are_still_stale() -> None:
    """The run waits for two Machines whose status is not yet refreshed, instead of failing with [budget-left]."""
    simulation = Simulation()
    faults.cut_workload_api(simulation)
    simulation.advance(6 * MINUTE)
    for number in (1, 2):
        lags.hold_back(simulation, faults.get_machine(simulation, f"{CONTROL_PLANE}-{number}"), 30)
    faults.restore_workload_api(simulation)
    simulation.change_pool_spec(CONTROL_PLANE, version=NEW_VERSION)
    run = play(Stage(simulation))
    assert run.exit == Exit.DONE, run.log
