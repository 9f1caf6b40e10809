"""Setup of a rehearsal: a simulated commit on the user's cluster or the example, with the requested faults.

The input is a `Blueprint`, which describes the cluster's pools. The result is a `PreparedRun`: a simulation in which
the commit has just been applied, and the parameters of the run that `play.perform` then starts.

`rehearse NAME` calls `prepare_example`, and a rehearsal of the user's own cluster calls `commit_play`.

The user's options name the pools and the faults. For example, `--fault stuck@workers` selects the fault `stuck`, and
the first worker pool that the commit changes. An invalid choice raises ValueError with a message for the user.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import NamedTuple

from guards.kube.capi.control_planes.registry import ANY_PROVIDER
from guards.parameters import DEFAULT_REMEDIATIONS, Parameters, Scope
from guards.shared.argo.hooks import Phase, parse_hooks, select_hook_names
from guards.shared.messages.text import did_you_mean
from guards.shared.versions import Version, scan_version
from guards.simulator.rehearsals.catalogue import FAULTS
from guards.simulator.rehearsals.fault import Fault, FaultContext, first_successor_name
from guards.simulator.rehearsals.scenarios import SCENARIOS
from guards.simulator.simulation import Simulation
from guards.simulator.state import KUBEADM, SIDEROLABS
from guards.simulator.world import START_TIME
from workflows.rehearse.blueprint import DEFAULT_POOL_SIZE, Blueprint, Pool
from workflows.rehearse.invocation import Invocation, format_flags
from workflows.rehearse.play import (
    EXAMPLE_PARAMETERS,
    PreparedRun,
    apply_sync_period,
    build_run_parameters,
    may_remediate,
    omit_unsimulated,
    prepare_scenario,
)

EXAMPLE_CLUSTER = Blueprint(
    cluster="homelab",
    control_plane=Pool(name="homelab-cp"),
    workers=(Pool(name="homelab-workers"),),
    parameters=EXAMPLE_PARAMETERS,
)

FAULTS_BY_RULE = {fault.rule: fault for fault in reversed(FAULTS.values()) if fault.rule}
"""For each rule ID, a simulated fault that triggers the rule. If several do, the first in FAULTS is used."""


@dataclass(frozen=True, slots=True)
class Settings:
    """The user's options for a rehearsal."""

    parameter_overrides: Mapping[str, str]
    seed: int
    capi_api_version: str


def prepare_example(name: str, settings: Settings) -> PreparedRun:
    """Set up a scenario or a fault on the example cluster. Raises ValueError."""
    if name in SCENARIOS:
        return prepare_scenario(name, settings.seed, settings.capi_api_version, settings.parameter_overrides)

    fault = _find_fault(name, noun="scenario", other_names=SCENARIOS)
    replicas = fault.required_replicas or DEFAULT_POOL_SIZE  # some faults need a pool of a certain size
    control_plane = EXAMPLE_CLUSTER.control_plane.model_copy(update={"replicas": replicas})
    cluster = EXAMPLE_CLUSTER.model_copy(update={"control_plane": control_plane, "enforce": not fault.needs_watch_mode})
    pool = control_plane if fault.scope == Scope.CONTROL_PLANE else EXAMPLE_CLUSTER.workers[0]

    simulation, parameters = _build_simulation(cluster, [_FaultInjection(fault, pool)], [pool], settings)
    return PreparedRun(
        name=fault.name,
        summary=fault.description,
        invocation=Invocation((name,), settings.parameter_overrides),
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
    selection = {name: value for name, value in settings.parameter_overrides.items() if name in ("scope", "pools")}
    pools = _select_changed_pools(blueprint, Parameters.model_validate(selection | {"clusterName": "any"}).scope, only)
    injections = [_parse_fault(fault, blueprint, pools) for fault in faults]
    summary = _describe_rehearsal(blueprint, pools, injections, settings.parameter_overrides)

    arguments = list(source)
    if only:
        arguments.append(f"--only {only}")
    arguments += [f"--fault {fault}" for fault in faults]

    simulation, parameters = _build_simulation(blueprint, injections, pools, settings)
    return PreparedRun(
        name=blueprint.cluster,
        summary=summary,
        invocation=Invocation(tuple(arguments), settings.parameter_overrides),
        seed=settings.seed,
        simulation=simulation,
        parameters=parameters,
    )


class _FaultInjection(NamedTuple):
    fault: Fault
    pool: Pool


def _build_simulation(
    blueprint: Blueprint, injections: Sequence[_FaultInjection], pools: Sequence[Pool], settings: Settings
) -> tuple[Simulation, Parameters]:
    """Return a simulation with an upgrade of `pools` and the faults, and the parameters of its run."""
    parameters = build_run_parameters(_merge_parameter_values(blueprint, injections, settings.parameter_overrides))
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
    provider = parameters.control_plane_provider
    simulation = blueprint.create_simulation(
        seed,
        api,
        remediator=may_remediate(parameters),
        enforce=parameters.enforce,
        provider=SIDEROLABS if provider == ANY_PROVIDER else provider,
        start=start,
    )
    simulation.shares_objects = True  # the steps only read them
    apply_sync_period(simulation, parameters)
    for pool in pools:
        simulation.change_pool_spec(pool.name, version=_next_patch(blueprint.version))
    return simulation


def _next_patch(version: str) -> str:
    """Return the next patch release, or the next minor version if a snapshot names no patch."""
    *leading, last = scan_version(version)
    return Version(*leading, last + 1).tag


# The user's choice of faults and pools


def _find_fault(name: str, noun: str = "fault", other_names: Iterable[str] = ()) -> Fault:
    """Return the fault with this name or rule ID. Raises ValueError, which may also suggest one of `other_names`."""
    fault = FAULTS.get(name) or FAULTS_BY_RULE.get(name)
    if fault is None:
        hint = did_you_mean(name, (*other_names, *FAULTS, *FAULTS_BY_RULE))
        raise ValueError(f"unknown {noun} {name!r}{hint}")
    return fault


def _parse_fault(text: str, blueprint: Blueprint, changed_pools: Sequence[Pool]) -> _FaultInjection:
    """Parse `--fault NAME[@POOL]`, and choose the first pool that fits. Raises ValueError."""
    name, _, target_name = text.partition("@")
    fault = _find_fault(name)
    targets = _pools_by_target(blueprint)
    if fault.needs_talos and blueprint.control_plane_provider == KUBEADM:
        raise ValueError(f"--fault {text}: needs a Talos cluster, and {blueprint.cluster} uses kubeadm")
    if target_name and target_name not in targets:
        hint = _suggest_pool(target_name, list(targets))
        raise ValueError(f"--fault {text}: {blueprint.cluster} has no pool {target_name!r}{hint}")

    # A fault without a scope fits every pool, and so does a flag without `@POOL`.
    pools_in_scope = targets.get(fault.scope, blueprint.pools)
    requested_pools = targets.get(target_name, blueprint.pools)
    candidates = [pool for pool in pools_in_scope if pool in requested_pools]
    if not candidates:
        raise ValueError(f"--fault {text}: applies to {fault.scope} only; use {name}@{fault.scope}")

    chosen_pool = next((pool for pool in candidates if pool in changed_pools), None)
    if chosen_pool is None:
        raise ValueError(f"--fault {text}: no machine of {candidates[0].name} is replaced in this rehearsal")
    if fault.required_replicas and fault.required_replicas != chosen_pool.replicas:
        raise ValueError(
            f"--fault {text}: needs a pool of {fault.required_replicas} machines, "
            f"{chosen_pool.name} has {chosen_pool.replicas}"
        )
    return _FaultInjection(fault, chosen_pool)


def _pools_by_target(blueprint: Blueprint) -> dict[str, tuple[Pool, ...]]:
    """Return each valid target of `--fault NAME@TARGET`, with the pools that it selects."""
    scopes = {str(Scope.WORKERS): blueprint.workers, str(Scope.CONTROL_PLANE): (blueprint.control_plane,)}
    return scopes | {pool.name: (pool,) for pool in blueprint.pools}


def _select_changed_pools(blueprint: Blueprint, scope: str, only: str | None) -> tuple[Pool, ...]:
    """Return the pools that the commit changes: the one named by `only`, or else all in `scope`. Raises ValueError."""
    if only is None:
        return _pools_by_target(blueprint).get(scope, blueprint.pools)

    pools_by_name = {pool.name: pool for pool in blueprint.pools}
    if only not in pools_by_name:
        hint = _suggest_pool(only, list(pools_by_name))
        raise ValueError(f"--only {only}: {blueprint.cluster} has no such pool{hint}")
    return (pools_by_name[only],)


def _suggest_pool(name: str, known_names: list[str]) -> str:
    """Return the end of an error message: a similar name, or else all the known ones."""
    return did_you_mean(name, known_names) or f", known: {', '.join(known_names)}"


# The run's parameters


def _merge_parameter_values(
    blueprint: Blueprint, injections: Sequence[_FaultInjection], overrides: Mapping[str, str]
) -> dict[str, str]:
    """Return the cluster's own parameters, overridden by those that the faults need, and then by the user's."""
    values = omit_unsimulated(blueprint.run_parameters())
    for fault, pool in injections:
        is_remediation_off = values.get("maxRemediations", "0") == "0"
        if fault.allows_remediation and is_remediation_off:
            values["maxRemediations"] = DEFAULT_REMEDIATIONS
        successor = first_successor_name(pool.name, pool.replicas)
        for name, template in fault.parameters.items():
            values[name] = template.format(newcomer=successor)
    return values | dict(overrides)


# The title


def _describe_rehearsal(
    blueprint: Blueprint, pools: Sequence[Pool], injections: Sequence[_FaultInjection], overrides: Mapping[str, str]
) -> str:
    """Name the changed pools, the faults and the assumptions: "a commit replaces homelab-cp (3), gpu (2, exempt)"."""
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
    """Return the clauses that name what a gated rehearsal leaves out."""
    text = ""
    if blueprint.hooks:
        hooks = parse_hooks(blueprint.hooks)
        names: list[str] = []
        for phase in Phase:
            names += select_hook_names(hooks, phase, hooks.keys())
        unique_names = ", ".join(dict.fromkeys(names))
        text += f"; assuming that the hooks succeed, without executing them ({unique_names})"
    if blueprint.checks:
        text += f"; assuming that the health checks pass at once ({', '.join(blueprint.checks)})"
    if blueprint.windows:
        text += f"; ignoring the maintenance windows ({blueprint.windows}), which `plan` checks"
    return text


def _parameter_note(blueprint: Blueprint, injections: Sequence[_FaultInjection], overrides: Mapping[str, str]) -> str:
    """Return a note on the run parameters that the faults change, or "" if they change none."""
    without_faults = _merge_parameter_values(blueprint, (), overrides)
    with_faults = _merge_parameter_values(blueprint, injections, overrides)
    provider = with_faults.pop("controlPlaneProvider", None)  # `rehearse` has no flag for it
    changed_values = {name: value for name, value in with_faults.items() if without_faults.get(name) != value}
    changes = format_flags(changed_values)
    if provider != blueprint.control_plane_provider:
        changes.append(f"controlPlaneProvider {provider or SIDEROLABS}")
    return f"; simulated with {' '.join(changes)}" if changes else ""
