"""Helpers that run the steps against a simulated cluster and store their outputs in a finished
Workflow, as Argo does.
"""

import io
from datetime import datetime
from pathlib import Path
from typing import Any

from guards.core.verdict import Result
from guards.exits import Exit
from guards.kube.access import WORKFLOW
from guards.output.journal import Journal
from guards.simulator.rehearsals.scenarios import SCENARIOS
from guards.simulator.simulation import RUN_NAMESPACE
from guards.steps import Environment, run_step
from tests.support.driver import Killed, retried, run_in_order
from tests.support.status.world import RUN, Person, attempts, node, parameters, put, reader, run, world
from workflows.report.compose import FinishedRunData, build_report
from workflows.report.record import Report


def ended(scenario: str, folder: Path, queued: float = 0, **arguments: str) -> Person:
    """Return the scenario's simulation after a triggered run has ended. The pods write their outputs to `folder`."""
    return finish(world(scenario), folder, queued, **{**SCENARIOS[scenario].parameters, **arguments})


def finish(simulation: Person, folder: Path, queued: float = 0, **given: str) -> Person:
    """Run a Workflow to its end in the simulation. `queued` is the delay in seconds before its first pod starts."""
    uid = put(simulation, run("Running", tcpGeneration="2", **given))
    own = parameters(workflowName=RUN, workflowNamespace=RUN_NAMESPACE, workflowUid=uid, **given)
    simulation.advance(queued)
    pods: list[dict[str, Any]] = []

    def attempt(verb: str) -> Result:
        began = simulation.now()
        started = {"startedAt": f"{began:%Y-%m-%dT%H:%M:%SZ}"}
        _show(simulation, [*pods, node(verb, "Running") | started], "Running")
        journal = Journal(io.StringIO(), outputs=folder / verb)
        try:
            end = run_step(verb, Environment(simulation, simulation, journal), own)
        except Killed:
            pods.append(node(verb, "Error", "pod deleted") | started)
            raise
        pods.append(_pod(verb, folder / verb, end, began, simulation.now()))
        _show(simulation, pods, "Running")
        return end

    run_in_order(lambda verb: retried(lambda: attempt(verb), simulation.advance), own.scope)
    began = simulation.now()
    end = run_step(
        "report", Environment(simulation, simulation, Journal(io.StringIO(), outputs=folder / "report")), own
    )
    pods.append(_pod("report", folder / "report", end, began, simulation.now()))
    _show(simulation, pods, "Succeeded" if end.exit is Exit.DONE else "Failed")
    return simulation


def _pod(verb: str, folder: Path, end: Result, began: datetime, now: datetime) -> dict[str, Any]:
    outputs = {path.name: path.read_text(encoding="utf-8") for path in sorted(folder.iterdir())}
    good = end.exit is Exit.DONE
    message = "" if good else f"main: Error (exit code {int(end.exit)}): {end.sentence}"
    times = {"startedAt": f"{began:%Y-%m-%dT%H:%M:%SZ}", "finishedAt": f"{now:%Y-%m-%dT%H:%M:%SZ}"}
    return node(verb, "Succeeded" if good else "Failed", message, **outputs) | times


def _show(simulation: Person, pods: list[dict[str, Any]], phase: str) -> None:
    """Write the pods and the phase into the Workflow's status, as Argo does."""
    found = simulation.get(WORKFLOW, RUN_NAMESPACE, RUN)
    nodes = {
        each["templateName"] if each["type"] == "Retry" else str(number): each
        for number, pod in enumerate(pods)
        for each in attempts(pod)
    }
    status = {"phase": phase, "message": pods[-1]["message"], "nodes": nodes}
    if phase != "Running":
        status["finishedAt"] = pods[-1]["finishedAt"]
    simulation.update(WORKFLOW, RUN_NAMESPACE, found | {"status": status})


def report(workflow: dict[str, Any]) -> Report:
    """Return the workflow's report for a cluster in which none of the run's Machines exists any more."""
    return build_report(FinishedRunData(workflow, reader(world("converged")).poll(), (), ()))
