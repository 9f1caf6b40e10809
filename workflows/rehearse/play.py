"""One simulated run: the production steps against a simulated management cluster, in the WorkflowTemplate's order.

It needs no cluster. The same scenario and seed give the same timeline, byte for byte.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import timedelta

from guards.parameters import SCOPES, Parameters
from guards.shared.messages.text import did_you_mean
from guards.shared.preconditions import WORKLOADS_ENTRY
from guards.simulator.rehearsals.scenarios import CLUSTER, SCENARIOS
from guards.simulator.simulation import RUN_NAMESPACE, Simulation
from workflows.rehearse.invocation import Invocation
from workflows.rehearse.rehearsal import Copies, FrameRecorder, Rehearsal
from workflows.rehearse.surroundings import SimulatedEnvironment, simulated_check
from workflows.rehearse.workflow import SimulatedWorkflow

_WORKFLOW_IDENTITY = {"workflowName": "rehearsal", "workflowNamespace": RUN_NAMESPACE, "workflowUid": "rehearsal-1"}
"""A run needs these to hold the Lease, which it must do to remediate, grant permits or count its time across steps."""
_RUNNER_NODE = "management-1"  # where the steps run; it belongs to no machine that is replaced
_STORAGE_CHECK = simulated_check("storage", timedelta(minutes=1))
"""The health check that protects a scenario's replicated volume in a gated run."""
_ENFORCE_ONLY_PARAMETERS = ("hooks", "checks", "storage", "preconditions")
EXAMPLE_PARAMETERS = {"syncPeriod": "1m"}
"""The example cluster's controllers are as `install` leaves them."""


@dataclass(frozen=True, slots=True)
class PreparedRun:
    name: str
    summary: str
    invocation: Invocation
    seed: int
    simulation: Simulation
    parameters: Parameters


def perform(prepared: PreparedRun) -> Rehearsal:
    """Run a prepared rehearsal to its end and return the result."""
    simulation = prepared.simulation
    start_second = simulation.engine.elapsed_seconds
    recorder = FrameRecorder(simulation)

    workflow = SimulatedWorkflow(SimulatedEnvironment(simulation), prepared.parameters)
    result = workflow.run()

    frames = recorder.frames(workflow.log_lines)
    copies = None
    if simulation.volume:
        copies = Copies(fewest=simulation.volume.lowest_copy_count, wanted=simulation.volume.desired_copy_count)
    return Rehearsal(
        scenario=prepared.name,
        summary=prepared.summary,
        invocation=prepared.invocation,
        seed=prepared.seed,
        api=simulation.capi_version,
        enforce=prepared.parameters.enforce,
        exit=int(result.exit),
        decision=workflow.decision,
        sentence=result.sentence,
        result=result,
        reason=result.reason,
        commands=result.commands,
        simulated_seconds=int(simulation.engine.elapsed_seconds - start_second),
        requests=simulation.request_count,
        worst={str(scope): recorder.worst(scope, frames) for scope in SCOPES},
        lines=workflow.log_lines,
        copies=copies,
        frames=frames,
        sync_period=prepared.parameters.sync_period,
    )


def rehearse_scenario(
    name: str, seed: int = 0, api: str = "v1beta2", overrides: Mapping[str, str] | None = None
) -> Rehearsal:
    """Run one scenario to its end. ValueError for an unknown scenario, ValidationError for bad overrides."""
    return perform(prepare_scenario(name, seed, api, overrides or {}))


def prepare_scenario(name: str, seed: int, api: str, overrides: Mapping[str, str]) -> PreparedRun:
    """Set up a named scenario. Raises ValueError."""
    if name not in SCENARIOS:
        hint = did_you_mean(name, SCENARIOS) or f", known: {', '.join(SCENARIOS)}"
        raise ValueError(f"unknown scenario {name!r}{hint}")

    scenario = SCENARIOS[name]
    mode = {"enforce": "false" if scenario.needs_watch_mode else "true", "preconditions": WORKLOADS_ENTRY}
    parameters = build_run_parameters(
        {"clusterName": CLUSTER, **EXAMPLE_PARAMETERS, **mode, **scenario.parameters, **overrides}
    )
    simulation = scenario.simulation(seed, api, remediator=may_remediate(parameters), enforce=parameters.enforce)
    apply_sync_period(simulation, parameters)
    if simulation.volume and parameters.enforce:
        parameters = parameters.model_copy(update={"checks": (_STORAGE_CHECK,)})

    return PreparedRun(
        name=name,
        summary=scenario.summary,
        invocation=Invocation((name,), overrides),
        seed=seed,
        simulation=simulation,
        parameters=parameters,
    )


def build_run_parameters(values: Mapping[str, str]) -> Parameters:
    """Validate the parameters of a simulated run. Watch mode has no hooks, checks or preconditions."""
    if values.get("enforce") != "true":
        values = {name: value for name, value in values.items() if name not in _ENFORCE_ONLY_PARAMETERS}
    parameters = Parameters.model_validate(values)
    if may_remediate(parameters) or parameters.enforce or parameters.deadline:
        defaults = {"nodeName": _RUNNER_NODE, **_WORKFLOW_IDENTITY}
        return Parameters.model_validate({**defaults, **values})
    return parameters


def apply_sync_period(simulation: Simulation, parameters: Parameters) -> None:
    """Give the simulated controllers the sync period that the run expects of them, if it knows one."""
    if parameters.sync_period:
        simulation.sync_period_seconds = parameters.sync_period.total_seconds()


def may_remediate(parameters: Parameters) -> bool:
    """Return whether the run may reboot and delete machines."""
    return parameters.max_remediations > 0
