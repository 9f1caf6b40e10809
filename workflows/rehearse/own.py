"""Setup of a rehearsal: a simulated commit on the user's cluster or the example, with the requested faults.

The input is a `Blueprint`, which describes the cluster's pools. The result is a `PreparedRun`: a simulation in which
the commit has just been applied, and the parameters of the run that `play.perform` then starts.

`rehearse NAME` calls `prepare_example`, and a rehearsal of the user's own cluster calls `commit_play`. Except for a
ready-made scenario, both go on to `_build_simulation`, which works out the run's parameters, raises the Kubernetes
version of the chosen pools, and applies the injections. An `FaultInjection` is a fault and the pool that it strikes, as in
`--fault second-failure@workers`.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta

from guards.parameters import DEFAULT_REMEDIATIONS, Parameters, Scope
from guards.shared.check_specs import encode_checks
from guards.shared.hooks import Phase, parse_hooks, select_hook_names
from guards.simulator.fault import FaultContext, first_successor_name
from guards.simulator.scenarios import SCENARIOS
from guards.simulator.simulation import Simulation
from guards.simulator.state import SIDEROLABS
from guards.simulator.world import START_TIME
from workflows.rehearse.blueprint import DEFAULT_POOL_SIZE, Blueprint, Pool
from workflows.rehearse.play import PreparedRun, build_run_parameters, format_flags, may_remediate, prepare_scenario
from workflows.rehearse.selection import FaultInjection, find_fault, parse_fault, select_changed_pools
from workflows.rehearse.surroundings import simulated_check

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
    summary = _describe_rehearsal(blueprint, pools, injections, settings.parameter_overrides)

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


def _describe_rehearsal(
    blueprint: Blueprint, pools: Sequence[Pool], injections: Sequence[FaultInjection], overrides: Mapping[str, str]
) -> str:
    """Return the title of the rehearsal: the changed pools, the faults, and what is assumed."""
    sizes = []
    control_plane_first = sorted(pools, key=lambda pool: pool is not blueprint.control_plane)
    for pool in control_plane_first:
        exemption = ", exempt" if pool.exempt else ""
        sizes.append(f"{pool.name} ({pool.replicas}{exemption})")

    summary = f"a commit replaces {', '.join(sizes)}"
    for fault, pool in injections:
        summary += f"; {fault.description} ({pool.name})"
    summary += _parameter_note(blueprint, injections, overrides)
    if overrides.get("enforce") != "false":
        summary += _describe_assumptions(blueprint)
    return summary


def _describe_assumptions(blueprint: Blueprint) -> str:
    """Return the clauses that name what a rehearsal in enforce mode leaves out."""
    text = ""
    if blueprint.hooks:
        names: list[str] = []
        for phase in Phase:
            names += select_hook_names(blueprint.hooks, phase, parse_hooks(blueprint.hooks))
        unique_names = ", ".join(dict.fromkeys(names))
        text += f"; assuming that the hooks succeed, without executing them ({unique_names})"
    if blueprint.checks:
        text += f"; assuming that the health checks pass at once ({', '.join(blueprint.checks)})"
    if blueprint.windows:
        text += f"; ignoring the maintenance windows ({blueprint.windows}), which `plan` checks"
    return text


def _build_simulation(
    blueprint: Blueprint, injections: Sequence[FaultInjection], pools: Sequence[Pool], settings: Settings
) -> tuple[Simulation, Parameters]:
    """Return a simulation with an upgrade of `pools` and the faults, and the parameters of its run."""
    parameters = build_run_parameters(_parameter_values(blueprint, injections, settings.parameter_overrides))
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


def _parameter_values(
    blueprint: Blueprint, injections: Sequence[FaultInjection], overrides: Mapping[str, str]
) -> dict[str, str]:
    """Return the parameters of the simulated run.

    They start as the cluster's own parameters. Parameters that the injected faults need override those, and the user's
    `overrides` come last.
    """
    values = _cluster_parameters(blueprint)
    for fault, pool in injections:
        is_remediation_off = values.get("maxRemediations", "0") == "0"
        if fault.allows_remediation and is_remediation_off:
            values["maxRemediations"] = DEFAULT_REMEDIATIONS
        successor = first_successor_name(pool.name, pool.replicas)
        for name, template in fault.parameters.items():
            values[name] = template.format(newcomer=successor)
    return values | dict(overrides)


def _cluster_parameters(blueprint: Blueprint) -> dict[str, str]:
    """Return the blueprint's settings as run parameters."""
    values = {"clusterName": blueprint.cluster, "clusterNamespace": blueprint.namespace, **blueprint.parameters}
    values |= {
        "enforce": "true" if blueprint.enforce else "false",
        "workerOrder": ",".join(pool.name for pool in blueprint.workers),
    }
    if blueprint.control_plane_provider:
        values["controlPlaneProvider"] = blueprint.control_plane_provider
    if blueprint.canary:
        values["canary"] = blueprint.canary
    if blueprint.exempt:
        values["exempt"] = blueprint.exempt

    stable_for = blueprint.stable_for or {}
    check_names = blueprint.checks or ()
    checks = [simulated_check(name, stable_for.get(name, timedelta(0))) for name in check_names]
    values["checks"] = encode_checks(checks)
    values["hooks"] = blueprint.hooks or ""
    values.pop("requiredConditions", None)  # the controllers that set them are not simulated
    return values


def _parameter_note(blueprint: Blueprint, injections: Sequence[FaultInjection], overrides: Mapping[str, str]) -> str:
    """Return a note on the run parameters that the faults change, or "" if they change none."""
    without_faults = _parameter_values(blueprint, (), overrides)
    with_faults = _parameter_values(blueprint, injections, overrides)
    provider = with_faults.pop("controlPlaneProvider", None)  # `rehearse` has no flag for it
    changed_values = {name: value for name, value in with_faults.items() if without_faults.get(name) != value}
    changes = format_flags(changed_values)
    if provider != blueprint.control_plane_provider:
        changes.append(f"controlPlaneProvider {provider or SIDEROLABS}")
    return f"; simulated with {' '.join(changes)}" if changes else ""


def _next_patch(version: str) -> str:
    major_and_minor, _, patch = version.rpartition(".")
    return f"{major_and_minor}.{int(patch) + 1}"
