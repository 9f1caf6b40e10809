"""The background reads of a simulated step. Events of the simulator take the place of a pod's threads.

In a real pod, threads evaluate the health checks and read the workloads, and each poll takes their latest results.
Threads cannot follow simulated time, so the same monitors are driven by repeating events here. `pod` is the step's node
in the simulated Workflow, and the events stop when it ends.
"""

from collections.abc import Callable
from functools import partial

from guards.checks.monitor import CheckMonitor
from guards.checks.outcome import CheckOutcome, CheckState
from guards.core.readings import CHECK_INTERVAL
from guards.kube.ports import Object
from guards.parameters import Parameters
from guards.shared.check_specs import Check, decode_checks
from guards.simulator.simulation import Simulation
from guards.workloads.monitor import WorkloadMonitor
from workflows.rehearse.surroundings import SimulatedEnvironment


def start_check_monitor(surroundings: SimulatedEnvironment, parameters: Parameters, pod: Object) -> CheckMonitor:
    """Start evaluating the run's health checks, and return the monitor that holds their results."""
    world = surroundings.world
    evaluators = {check: partial(_evaluate_check, surroundings, check) for check in decode_checks(parameters.checks)}
    monitor = CheckMonitor(evaluators, world, world.resync)

    def evaluate_all() -> None:
        for check in evaluators:
            monitor.evaluate(check)

    if evaluators:
        _repeat_while_running(world, pod, evaluate_all)
    return monitor


def start_workload_monitor(
    surroundings: SimulatedEnvironment, parameters: Parameters, pod: Object
) -> WorkloadMonitor | None:
    """Start reading the workloads, and return their monitor. None if the run does not compare workloads."""
    if not parameters.compares_workloads:
        return None
    world = surroundings.world
    monitor = WorkloadMonitor(surroundings.workload_sessions(parameters), parameters, world, world.resync)
    _repeat_while_running(world, pod, monitor.refresh)
    return monitor


def _evaluate_check(surroundings: SimulatedEnvironment, check: Check) -> CheckOutcome:
    failure = surroundings.check_failure_message(check)
    if failure:
        return CheckOutcome(CheckState.FAILING, failure)
    return CheckOutcome(CheckState.PASSING, "simulated")


def _repeat_while_running(world: Simulation, pod: Object, action: Callable[[], None]) -> None:
    """Call the action now, and then at intervals for as long as the pod runs."""
    if pod["phase"] == "Running":
        action()
        world.engine.after(CHECK_INTERVAL.total_seconds(), partial(_repeat_while_running, world, pod, action))
