"""What takes the place of a pod's output and threads in a simulated run.

A journal keeps in memory what a real pod prints or writes to files.

In a real pod, threads evaluate the health checks and read the workloads, and each poll takes their latest results.
Threads cannot follow simulated time, so the same monitors are driven by repeating events here. `pod` is the step's node
in the simulated Workflow, and the events stop when it ends.
"""

from collections.abc import Callable, Mapping
from datetime import datetime
from functools import partial
from io import StringIO

from guards.checks.monitor import CheckMonitor
from guards.checks.outcome import CheckOutcome, CheckState
from guards.core.history import Event
from guards.core.readings import CHECK_INTERVAL
from guards.core.verdict import Finding, Result
from guards.kube.ports import Object
from guards.output.journal import Journal
from guards.parameters import Parameters
from guards.shared.check_specs import Check
from guards.simulator.simulation import Simulation
from guards.workloads.monitor import WorkloadMonitor
from workflows.rehearse.rehearsal import Line
from workflows.rehearse.surroundings import SimulatedEnvironment


class OutputJournal(Journal):
    """A journal that keeps a pod's output parameters, and prints nothing."""

    def __init__(self) -> None:
        super().__init__(StringIO())
        self.output_parameters: dict[str, str] = {}

    def write_outputs(self, values: Mapping[str, str]) -> None:
        self.output_parameters.update(values)


class TranscriptJournal(Journal):
    """A journal that appends a step's log to the lines of the whole run."""

    def __init__(self, start: datetime, lines: list[Line], step: str) -> None:
        super().__init__()
        self.run_started_at = start
        self.lines = lines
        self.step_name = step

    @property
    def latest_findings(self) -> list[Finding]:
        """The findings that the step reported most recently. They explain why a run is held."""
        return [line for line in self._previous_lines if isinstance(line, Finding)]

    def _emit(self, now: datetime, text: str, event: Event | None, source: str | Finding | Result) -> None:
        elapsed = int((now - self.run_started_at).total_seconds())
        line = Line(at=now, elapsed=elapsed, step=self.step_name, text=text, event=event, source=source)
        self.lines.append(line)


def start_check_monitor(surroundings: SimulatedEnvironment, parameters: Parameters, pod: Object) -> CheckMonitor:
    """Start evaluating the run's health checks, and return the monitor that holds their results."""
    world = surroundings.world
    evaluators = {check: partial(_evaluate_check, surroundings, check) for check in parameters.checks}
    monitor = CheckMonitor(evaluators, world, world.wake)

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
    monitor = WorkloadMonitor(surroundings.workload_sessions(), parameters, world, world.wake)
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
