"""Setup of a rehearsal: a simulated commit on the user's cluster or the example, with the requested faults.

The input is a `Blueprint`, which describes the cluster's pools. The result is a `PreparedRun`: a simulation in which
the commit has just been applied, and the parameters of the run that `play.perform` then starts.

`rehearse NAME` calls `prepare_example`, and a rehearsal of the user's own cluster calls `commit_play`.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime

from guards.parameters import Parameters, Scope
from guards.simulator.rehearsals.fault import FaultContext
from guards.simulator.rehearsals.scenarios import SCENARIOS
from guards.simulator.simulation import Simulation
from guards.simulator.world import START_TIME
from workflows.rehearse.blueprint import DEFAULT_POOL_SIZE, Blueprint, Pool
from workflows.rehearse.play import PreparedRun, build_run_parameters, format_flags, may_remediate, prepare_scenario
from workflows.rehearse.run_parameters import merge_parameter_values
from workflows.rehearse.selection import FaultInjection, find_fault, parse_fault, select_changed_pools
from workflows.rehearse.title import describe_rehearsal

EXAMPLE_CLUSTER = Blueprint(
    cluster="homelab", control_plane=Pool(name="homelab-cp"), workers=(Pool(name="homelab-workers"),)
)


@dataclass(frozen=True, slots=True)
class Settings:
    """The user's options for a rehearsal: run parameters, random seed and simulated Cluster API version."""

    parameter_overrides: Mapping[str, str]
    seed: int
    capi_api_version: str


def prepare_example(name: str, settings: Settings) -> PreparedRun:
    """Set up a scenario or a fault on the example cluster. Raises ValueError."""
    if name in SCENARIOS:
        return prepare_scenario(name, settings.seed, settings.capi_api_version, settings.parameter_overrides)

    fault = find_fault(name, noun="scenario", other_names=SCENARIOS)
    replicas = fault.required_replicas or DEFAULT_POOL_SIZE  # some faults need a pool of a certain size
    control_plane = EXAMPLE_CLUSTER.control_plane.model_copy(update={"replicas": replicas})
    cluster = EXAMPLE_CLUSTER.model_copy(update={"control_plane": control_plane})
    pool = control_plane if fault.scope == Scope.CONTROL_PLANE else EXAMPLE_CLUSTER.workers[0]

    arguments = " ".join((name, *format_flags(settings.parameter_overrides)))
    simulation, parameters = _build_simulation(cluster, [FaultInjection(fault, pool)], [pool], settings)
    return PreparedRun(
        name=fault.name,
        summary=fault.description,
        cli_arguments=arguments,
        seed=settings.seed,
        simulation=simulation,
        parameters=parameters,
    )


def commit_play(
    blueprint: Blueprint, faults: Sequence[str], only: str | None, settings: Settings, source: Sequence[str]
) -> PreparedRun:
    """Set up a simulated upgrade of the cluster, with the given faults injected. Raises ValueError.

    All pools that the run covers are upgraded, or just the pool named by `only`. `source` holds the command-line flags
    with which the user selected the cluster.
    """
    pools = select_changed_pools(blueprint, settings.parameter_overrides.get("scope", ""), only)
    injections = [parse_fault(fault, blueprint, pools) for fault in faults]
    summary = describe_rehearsal(blueprint, pools, injections, settings.parameter_overrides)

    arguments = list(source)
    if only:
        arguments.append(f"--only {only}")
    arguments += [f"--fault {fault}" for fault in faults]
    arguments += format_flags(settings.parameter_overrides)

    simulation, parameters = _build_simulation(blueprint, injections, pools, settings)
    return PreparedRun(
        name=blueprint.cluster,
        summary=summary,
        cli_arguments=" ".join(arguments),
        seed=settings.seed,
        simulation=simulation,
        parameters=parameters,
    )


def _build_simulation(
    blueprint: Blueprint, injections: Sequence[FaultInjection], pools: Sequence[Pool], settings: Settings
) -> tuple[Simulation, Parameters]:
    """Return a simulation with an upgrade of `pools` and the faults, and the parameters of its run."""
    parameters = build_run_parameters(merge_parameter_values(blueprint, injections, settings.parameter_overrides))
    simulation = start_upgrade(blueprint, pools, parameters, seed=settings.seed, api=settings.capi_api_version)
    for fault, pool in injections:
        stuck_seconds = parameters.stuck_after.total_seconds()
        fault.inject(FaultContext(simulation, simulation.pool(pool.name), stuck_seconds))
    return simulation, parameters


def start_upgrade(  # noqa: PLR0913 - the simulator's options
    blueprint: Blueprint,
    pools: Sequence[Pool],
    parameters: Parameters,
    *,
    seed: int = 0,
    api: str = "v1beta2",
    start: datetime = START_TIME,
) -> Simulation:
    """Return a simulation in which a commit has just upgraded `pools` to the next Kubernetes patch release."""
    simulation = blueprint.create_simulation(
        seed,
        api,
        remediator=may_remediate(parameters),
        enforce=parameters.enforce,
        provider=parameters.control_plane_provider,
        start=start,
    )
    for pool in pools:
        simulation.change_pool_spec(pool.name, version=_next_patch(blueprint.version))
    return simulation


def _next_patch(version: str) -> str:
    major_and_minor, _, patch = version.rpartition(".")
    return f"{major_and_minor}.{int(patch) + 1}"
