"""Setup of a rehearsal: a simulated commit on the user's cluster or the example, with the requested faults.

The input is a `Blueprint`, which describes the cluster's pools. The result is a `PreparedRun`: the `upgrade` with its
faults, which `play.perform` then starts.

`rehearse NAME` calls `prepare_example`, and a rehearsal of the user's own cluster calls `commit_play`.

The user's options name the pools and the faults. For example, `--fault stuck@workers` selects the fault `stuck`, and
the first worker pool that the commit changes. An invalid choice raises ValueError with a message for the user.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from guards.parameters import DEFAULT_REMEDIATIONS, Parameters, Scope
from guards.shared.argo.hooks import Phase, select_hook_names
from guards.shared.messages.text import did_you_mean
from guards.shared.preconditions import WORKLOADS_ENTRY
from guards.simulator.rehearsals.catalogue import FAULTS
from guards.simulator.rehearsals.fault import Fault, FaultContext, first_successor_name
from guards.simulator.rehearsals.scenarios import SCENARIOS
from guards.simulator.state import KUBEADM
from workflows.rehearse.blueprint import DEFAULT_POOL_SIZE, Blueprint, Pool
from workflows.rehearse.invocation import Invocation, format_flags
from workflows.rehearse.play import EXAMPLE_PARAMETERS, PreparedRun, prepare_scenario
from workflows.rehearse.upgrade import Upgrade, start_upgrade

EXAMPLE_CLUSTER = Blueprint(
    cluster="homelab",
    control_plane=Pool(name="homelab-cp"),
    workers=(Pool(name="homelab-workers"),),
    parameters=EXAMPLE_PARAMETERS | {"enforce": "true", "preconditions": WORKLOADS_ENTRY},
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
    parameters = {**EXAMPLE_CLUSTER.parameters, "enforce": "false" if fault.needs_watch_mode else "true"}
    cluster = replace(EXAMPLE_CLUSTER, control_plane=control_plane, parameters=parameters)
    pool = control_plane if fault.scope == Scope.CONTROL_PLANE else EXAMPLE_CLUSTER.workers[0]

    upgrade = _start_with_faults(cluster, [_FaultInjection(fault, pool)], [pool], settings, has_real_pace=True)
    return PreparedRun(
        name=fault.name,
        summary=fault.description,
        invocation=Invocation((name,), settings.parameter_overrides),
        seed=settings.seed,
        simulation=upgrade.world,
        parameters=upgrade.parameters,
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
    upgrade = _start_with_faults(blueprint, injections, pools, settings, has_real_pace=False)
    summary = _describe_commit(blueprint, pools, injections)
    summary += _parameter_note(blueprint, injections, settings.parameter_overrides)
    summary += _describe_assumptions(upgrade)

    arguments = list(source)
    if only:
        arguments.append(f"--only {only}")
    arguments += [f"--fault {fault}" for fault in faults]

    return PreparedRun(
        name=blueprint.cluster,
        summary=summary,
        invocation=Invocation(tuple(arguments), settings.parameter_overrides),
        seed=settings.seed,
        simulation=upgrade.world,
        parameters=upgrade.parameters,
    )


class _FaultInjection(NamedTuple):
    fault: Fault
    pool: Pool


def _start_with_faults(
    blueprint: Blueprint,
    injections: Sequence[_FaultInjection],
    pools: Sequence[Pool],
    settings: Settings,
    *,
    has_real_pace: bool,
) -> Upgrade:
    upgrade = start_upgrade(
        _adapt_to_faults(blueprint, injections),
        pools,
        settings.parameter_overrides,
        seed=settings.seed,
        api=settings.capi_api_version,
        has_real_pace=has_real_pace,
    )
    stuck_seconds = upgrade.parameters.stuck_after.total_seconds()
    for fault, pool in injections:
        fault.inject(FaultContext(upgrade.world, upgrade.world.pool(pool.name), stuck_seconds))
    return upgrade


def _adapt_to_faults(blueprint: Blueprint, injections: Sequence[_FaultInjection]) -> Blueprint:
    """Return the cluster with the run parameters that the faults need."""
    values = dict(blueprint.parameters)
    can_remediate = blueprint.can_remediate
    for fault, pool in injections:
        is_remediation_off = not can_remediate or values.get("maxRemediations", "0") == "0"
        if fault.allows_remediation and is_remediation_off:
            can_remediate = True
            values["maxRemediations"] = DEFAULT_REMEDIATIONS
        successor = first_successor_name(pool.name, pool.replicas)
        for name, template in fault.parameters.items():
            values[name] = template.format(newcomer=successor)
    return replace(blueprint, parameters=values, can_remediate=can_remediate)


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
    if fault.needs_talos and blueprint.provider == KUBEADM:
        raise ValueError(f"--fault {text}: needs a Talos cluster, and {blueprint.cluster} uses kubeadm")
    if target_name and target_name not in targets:
        hint = _suggest_pool(target_name, list(targets))
        raise ValueError(f"--fault {text}: {blueprint.cluster} has no pool {target_name!r}{hint}")

    # A fault without a scope fits every pool, and so does a flag without `@POOL`. Workers are tried first.
    pools = (*targets[Scope.WORKERS], blueprint.control_plane)
    pools_in_scope = targets.get(fault.scope, pools)
    requested_pools = targets.get(target_name, pools)
    if not (pools_in_scope and requested_pools):
        raise ValueError(f"--fault {text}: {blueprint.cluster} has no workers")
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
    scopes = {str(scope): blueprint.pools_in(scope) for scope in (Scope.WORKERS, Scope.CONTROL_PLANE)}
    return scopes | {pool.name: (pool,) for pool in blueprint.pools}


def _select_changed_pools(blueprint: Blueprint, scope: str, only: str | None) -> tuple[Pool, ...]:
    """Return the pools that the commit changes: the one named by `only`, or else all in `scope`. Raises ValueError."""
    if only is None:
        return blueprint.pools_in(scope)

    pools_by_name = {pool.name: pool for pool in blueprint.pools}
    if only not in pools_by_name:
        hint = _suggest_pool(only, list(pools_by_name))
        raise ValueError(f"--only {only}: {blueprint.cluster} has no such pool{hint}")
    return (pools_by_name[only],)


def _suggest_pool(name: str, known_names: list[str]) -> str:
    """Return the end of an error message: a similar name, or else all the known ones."""
    return did_you_mean(name, known_names) or f", known: {', '.join(known_names)}"


# The title


def _describe_commit(blueprint: Blueprint, pools: Sequence[Pool], injections: Sequence[_FaultInjection]) -> str:
    """Name the changed pools and the faults: "a commit replaces homelab-cp (3), gpu (2, exempt)"."""
    sizes = [f"{pool.name} ({pool.replicas}{', exempt' if blueprint.is_exempt(pool) else ''})" for pool in pools]
    faults = "".join(f"; {fault.description} ({pool.name})" for fault, pool in injections)
    return f"a commit replaces {', '.join(sizes) or 'no machine'}{faults}"


def _describe_assumptions(upgrade: Upgrade) -> str:
    """Return the clauses that name what the rehearsal takes for granted."""
    parameters = upgrade.parameters
    text = ""
    if hooks := parameters.hooks:
        names = dict.fromkeys(name for phase in Phase for name in select_hook_names(hooks, phase, hooks.keys()))
        text += f"; assuming that the hooks succeed, without executing them ({', '.join(names)})"
    if checks := parameters.checks:
        text += f"; assuming that the health checks pass at once ({', '.join(check.key for check in checks)})"
    if parameters.windows and parameters.enforce:
        start = f"{upgrade.world.now():%A at %H:%M} UTC"
        text += f"; starting on a {start}, with the maintenance windows ({upgrade.values['windows']})"
    return text


def _parameter_note(blueprint: Blueprint, injections: Sequence[_FaultInjection], overrides: Mapping[str, str]) -> str:
    """Return a note on the run parameters that the faults change, or "" if they change none."""
    adapted = _adapt_to_faults(blueprint, injections)
    changed_values = {
        name: value
        for name, value in adapted.parameters.items()
        if blueprint.parameters.get(name) != value and name not in (*overrides, "controlPlaneProvider")
    }
    changes = format_flags(changed_values)
    if adapted.provider != blueprint.provider:  # `rehearse` has no flag for it
        changes.append(f"controlPlaneProvider {adapted.provider}")
    return f"; simulated with {' '.join(changes)}" if changes else ""
