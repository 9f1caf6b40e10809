"""Minimal regression tests for bugs found by the safety oracle and the disturbed scenarios."""

from functools import partial

import pytest

from guards.exits import Exit
from guards.simulator import Simulation, faults, gaps, lags
from guards.simulator.scenarios import CONTROL_PLANE, NEW_VERSION, SCENARIOS
from tests.oracle.processes import Run, Stage, play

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
    """The restarted step must wait for the resume, as the killed one did, and not exit with 3 [paused].

    A restart while the Lease is held must not change the exit code or rule (L-6, L-7).
    """
    simulation = Simulation()
    simulation.change(CONTROL_PLANE, version=NEW_VERSION)
    simulation.at(3 * MINUTE, partial(faults.pause, simulation, "TalosControlPlane", CONTROL_PLANE))
    simulation.at(25 * MINUTE, partial(faults.resume, simulation, "TalosControlPlane", CONTROL_PLANE))
    run = killed_at(simulation, 10 * MINUTE)
    assert run.exit == Exit.DONE, run.log


def test_pod_killed_after_storing_verdict_exits_with_that_verdict_on_restart() -> None:
    """The Lease holds exit 3 [replicas] when the pod is killed, so the next pod must exit with 3 and not 0.

    The stored outcome is final. Only a new run may take a new baseline (F-E10).
    """
    scenario = SCENARIOS["scaled"]
    whole = play(Stage(scenario.simulation()))
    killed = play(Stage(scenario.simulation(), kill_at={whole.moments}))  # its last write is the verdict
    assert (killed.exit, killed.rules) == (whole.exit, whole.rules) == (Exit.REFUSED, {"replicas"}), killed.log


def test_handover_during_cluster_api_upgrade_is_not_a_budget_violation() -> None:
    """With one machine unread, one starting and one deleting, the run must wait and not exit with 3 [G2].

    G4 covers the unread machine and G3 the starting one. A rollout in the provider's own order never exits with 3.
    """
    simulation = Simulation()
    simulation.change(CONTROL_PLANE, version=NEW_VERSION)
    unread = faults.named(simulation, f"{CONTROL_PLANE}-3")

    def deletes_the_second() -> bool:
        return faults.named(simulation, f"{CONTROL_PLANE}-2").deleted is not None

    simulation.at(7 * MINUTE, partial(gaps.lose, simulation, unread, gaps.CONDITIONS))
    simulation.once(
        deletes_the_second, lambda: simulation.engine.after(30, lambda: gaps.find_again(simulation, unread))
    )
    run = play(Stage(simulation))
    assert run.exit == Exit.DONE, run.log


def test_machine_that_became_ready_during_workload_outage_does_not_count_as_down() -> None:
    """The workload API goes down with the deleted control-plane machine, so the new one's Ready is not reported.

    When the next machine is created, the state is indeterminate (G4), not a violation (G2): G3 covered the machine at
    the last good poll, and no poll has shown it down since.
    """
    simulation = Simulation()
    simulation.change(CONTROL_PLANE, version=NEW_VERSION)

    def second_is_deleted() -> bool:
        machine = simulation.machine(f"{CONTROL_PLANE}-2")
        return machine is not None and machine.deleted is not None

    simulation.once(second_is_deleted, lambda: simulation.engine.after(1, lambda: faults.cut_workload(simulation)))
    simulation.at(12 * MINUTE, partial(faults.restore_workload, simulation))
    run = play(Stage(simulation))
    assert run.exit == Exit.DONE, run.log


def test_handover_right_after_workload_outage_is_not_a_budget_violation() -> None:
    """The workload API is back, and the provider deletes the next machine before Cluster API has reported any.

    The run must wait and not exit with 3 [G2]: one machine is deleting, one starting (G3) and one not yet reported
    (G4). If the deleted one is reported a second earlier, the same rollout succeeds.
    """
    simulation = Simulation()
    simulation.change(CONTROL_PLANE, version=NEW_VERSION)

    def has_a_node() -> bool:
        new = simulation.machine(f"{CONTROL_PLANE}-4")
        return new is not None and new.node_seen != ""

    def restore() -> None:
        for machine in simulation.machines():
            lags.hold_back(simulation, machine, 30)
        faults.restore_workload(simulation)

    simulation.once(has_a_node, partial(faults.cut_workload, simulation))
    simulation.at(14 * MINUTE, restore)
    run = play(Stage(simulation))
    assert run.exit == Exit.DONE, run.log


def test_run_started_during_last_handover_of_rollout_succeeds() -> None:
    """The last old control-plane machine is deleting while the previous replacement is still starting.

    This is the provider's own order, so the decision must be `roll` and not `unhealthy`, as in any other handover (G3).
    """
    simulation = Simulation(seed=1)
    simulation.change(CONTROL_PLANE, version=NEW_VERSION)
    last = faults.named(simulation, f"{CONTROL_PLANE}-3")
    simulation.advance(3600, lambda: last.deleting != "")
    run = play(Stage(simulation))
    assert (run.exit, run.decision) == (Exit.DONE, "roll"), run.log


def test_run_started_while_machine_status_recovers_from_outage_succeeds() -> None:
    """After an outage of the workload API, two machines have not been reported again yet.

    The run must wait for the unknown state (F-E1, F-E2), and not exit with 3 [budget-left].
    """
    simulation = Simulation()
    faults.cut_workload(simulation)
    simulation.advance(6 * MINUTE)
    for number in (1, 2):
        lags.hold_back(simulation, faults.named(simulation, f"{CONTROL_PLANE}-{number}"), 30)
    faults.restore_workload(simulation)
    simulation.change(CONTROL_PLANE, version=NEW_VERSION)
    run = play(Stage(simulation))
    assert run.exit == Exit.DONE, run.log
