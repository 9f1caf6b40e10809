"""One simulated run: the production steps against a simulated management cluster, in the WorkflowTemplate's order.

It needs no cluster. The same scenario and seed give the same timeline, byte for byte.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import Any

from guards.core.history import Event
from guards.core.verdict import Decision, Result
from guards.exits import Exit
from guards.kube.argo.suspensions import node_for
from guards.output.journal import LINE_LIMIT, Journal
from guards.parameters import SCOPES, Parameters
from guards.shared import sentences
from guards.shared.text import did_you_mean, printable
from guards.simulator.scenarios import CLUSTER, SCENARIOS
from guards.simulator.simulation import RUN_NAMESPACE, Simulation
from guards.simulator.talos import SimulatedTalos
from guards.steps import Environment, run_step
from workflows.rehearse.rehearsal import Line, Rehearsal, Worst
from workflows.rehearse.slots import Film

RUN = {"workflowName": "rehearsal", "workflowNamespace": RUN_NAMESPACE, "workflowUid": "rehearsal-1"}
"""The simulated Workflow's name, namespace and UID.

A run needs them to hold the Lease, which it must do to remediate or grant permits.
"""
NODE = "management-1"
APPROVED_AFTER = timedelta(minutes=5)


@dataclass(frozen=True, slots=True)
class Play:
    """A prepared rehearsal: the simulation and the parameters of the run."""

    name: str
    summary: str
    typed: str
    """The `rehearse` arguments that reproduce this run, without the seed."""
    seed: int
    simulation: Simulation
    parameters: Parameters


def rehearse(name: str, seed: int = 0, api: str = "v1beta2", overrides: Mapping[str, str] | None = None) -> Rehearsal:
    """Run one scenario to its end. ValueError for an unknown scenario, ValidationError for bad overrides."""
    return perform(scenario_play(name, seed, api, overrides or {}))


def scenario_play(name: str, seed: int, api: str, overrides: Mapping[str, str]) -> Play:
    """Set up a named scenario. Raises ValueError."""
    if name not in SCENARIOS:
        near = did_you_mean(name, SCENARIOS) or f", known: {', '.join(SCENARIOS)}"
        raise ValueError(f"unknown scenario {name!r}{near}")
    scenario = SCENARIOS[name]
    parameters = run_parameters({"clusterName": CLUSTER, **scenario.parameters, **overrides})
    simulation = scenario.simulation(seed, api, remediator=acts(parameters), enforce=parameters.enforce)
    typed = " ".join((name, *flags(overrides)))
    return Play(name, scenario.summary, typed, seed, simulation, parameters)


def run_parameters(given: Mapping[str, str]) -> Parameters:
    """Validate and return the run parameters for a simulated run.

    If the run remediates or grants permits, a made-up Workflow name and UID are added, which it needs to hold the
    Lease. Hooks are dropped, because they are not simulated.
    """
    given = {name: value for name, value in given.items() if name not in ("hooks", "storage")}
    parameters = Parameters.model_validate(given)
    if acts(parameters) or parameters.enforce:
        return Parameters.model_validate({"nodeName": NODE, **RUN, **given})
    return parameters


def acts(parameters: Parameters) -> bool:
    """Return whether the run may reboot and delete machines."""
    return parameters.max_remediations > 0


def perform(play: Play) -> Rehearsal:
    """Run a prepared rehearsal to its end and return the result."""
    simulation = play.simulation
    began = simulation.engine.seconds
    transcript = _Transcript(simulation.now(), [])
    tally, film = _tally(simulation), Film(simulation)
    talos = SimulatedTalos(simulation) if acts(play.parameters) else None
    decision, result = _steps(Environment(simulation, simulation, transcript, talos), play.parameters)
    return Rehearsal(
        scenario=play.name,
        summary=play.summary,
        typed=play.typed,
        seed=play.seed,
        api=simulation.api,
        enforce=play.parameters.enforce,
        exit=int(result.exit),
        decision=decision,
        sentence=result.sentence,
        reason=result.reason,
        commands=result.commands,
        simulated_seconds=int(simulation.engine.seconds - began),
        requests=simulation.requests,
        worst={scope: Worst(deleting=d, not_ready=n, down=w) for scope, (d, n, w) in tally.items()},
        lines=transcript.lines,
        frames=film.frames(),
    )


class _Transcript(Journal):
    """A journal that records the steps' log lines instead of printing them."""

    def __init__(self, start: datetime, lines: list[Line], step: str = "") -> None:
        super().__init__()
        self.lines, self.step, self.start = lines, step, start

    def _emit(self, now: datetime, text: str, event: Event | None) -> None:
        elapsed = int((now - self.start).total_seconds())
        self.lines.append(Line(at=now, elapsed=elapsed, step=self.step, text=printable(text, LINE_LIMIT), event=event))


def _steps(world: Environment, parameters: Parameters) -> tuple[str, Result]:
    """Run the simulated workflow to its end, and return the preflight decision and the final result.

    If the run is suspended, simulated time advances to the end of the suspension and the steps start again. Each
    approval request is granted after APPROVED_AFTER.
    """
    assert isinstance(world.cluster, Simulation)
    resumed: list[dict[str, Any]] = []
    while True:
        decision, result = _round(world, parameters, resumed)
        if result.suspension is None:
            return decision, result
        world.cluster.advance((result.resume_in or APPROVED_AFTER).total_seconds())
        resumed.append(node_for(result.suspension, parameters.workflow_uid, "Succeeded"))
        assert isinstance(world.journal, _Transcript)
        journal = _Transcript(world.journal.start, world.journal.lines, "suspended")
        journal.line(world.clock.now(), "the wait has ended" if result.resume_in else "a person approves (simulated)")


def _round(world: Environment, parameters: Parameters, resumed: list[dict[str, Any]]) -> tuple[str, Result]:
    """Run the steps `preflight`, `control-plane` and `workers` in order, as the WorkflowTemplate does.

    Stop early if a step fails or suspends the run, or if preflight decides against a rollout.
    """
    result = _step("preflight", world, parameters, resumed)
    decision = str(result.decision or "")
    if result.exit != Exit.DONE or result.decision is not Decision.ROLL:
        return decision, result
    summaries = []
    for scope in filter(parameters.covers, SCOPES):
        result = _step(str(scope), world, parameters, resumed)
        if result.exit != Exit.DONE or result.suspension:
            return decision, result
        summaries.append(result.sentence)
    return decision, replace(result, sentence=sentences.success(summaries))


def _step(verb: str, world: Environment, parameters: Parameters, resumed: list[dict[str, Any]]) -> Result:
    """Run one simulated workflow step with its own log, as it would have in its own pod."""
    assert isinstance(world.journal, _Transcript)
    if parameters.workflow_uid:
        assert isinstance(world.cluster, Simulation)
        nodes = {"pod": _pod(verb)} | {f"wait-{number}": node for number, node in enumerate(resumed)}
        world.cluster.put_workflow(parameters.workflow_name, parameters.workflow_uid, nodes=nodes)
    journal = _Transcript(world.journal.start, world.journal.lines, verb)
    return run_step(verb, replace(world, journal=journal), parameters)


def _pod(step: str) -> dict[str, Any]:
    """Return the Workflow status node of a running step."""
    return {"type": "Pod", "templateName": step, "phase": "Running", "startedAt": "2026-01-05T00:00:00Z"}


def flags(given: Mapping[str, str]) -> list[str]:
    """Return the run parameters as command-line flags."""
    from guards.parameters import KNOBS

    typed = []
    for knob in KNOBS:
        if knob.name in given:
            value = given[knob.name]
            switch = {"true": knob.flag, "false": f"--no-{knob.flag[2:]}"}
            typed.append(switch[value] if knob.default in switch else f"{knob.flag} {value}")
    return typed


def _tally(simulation: Simulation) -> dict[str, tuple[int, int, int]]:
    """Return a dict, updated after every event, with each scope's peak (deleting, notReady, down) counts."""
    worst = {str(scope): (0, 0, 0) for scope in SCOPES}

    def measure() -> None:
        for scope, (deleting, not_ready, down) in worst.items():
            machines = [m for m in simulation.machines() if m.pool.scope == scope]
            worst[scope] = (
                max(deleting, sum(m.deleted is not None for m in machines)),
                max(not_ready, sum(not m.ready() for m in machines)),
                max(down, simulation.down_now(scope)),
            )

    simulation.each_event.append(measure)
    return worst
