"""Setup of a rehearsal: a simulated commit on the user's cluster or the example, with the requested faults."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta

from guards.parameters import DEFAULT_REMEDIATIONS, Parameters, Scope
from guards.shared.check_specs import encode
from guards.shared.hooks import Phase, hooks_of, parse_hooks
from guards.shared.text import did_you_mean
from guards.simulator.catalogue import FAULTS
from guards.simulator.fault import Fault, Stage, newcomer
from guards.simulator.scenarios import SCENARIOS
from guards.simulator.simulation import Simulation
from guards.simulator.state import KUBEADM, SIDEROLABS
from guards.simulator.world import START
from workflows.rehearse.blueprint import EXAMPLE_SIZE, Blueprint, Pool
from workflows.rehearse.play import Play, acts, flags, run_parameters, scenario_play
from workflows.rehearse.surroundings import simulated_check

EXAMPLE = Blueprint(
    cluster="homelab", control_plane=Pool(name="homelab-cp"), workers=(Pool(name="homelab-workers"),)
)  # fmt: skip
BY_RULE = {fault.rule: fault for fault in reversed(FAULTS.values()) if fault.rule}
"""For each rule ID, a simulated fault that triggers the rule. If several do, the first in FAULTS is used."""


@dataclass(frozen=True, slots=True)
class Struck:
    """A fault and the pool into which it is injected."""

    fault: Fault
    pool: Pool


@dataclass(frozen=True, slots=True)
class Settings:
    """The user's options for a rehearsal: run parameters, random seed and simulated Cluster API version."""

    given: Mapping[str, str]
    seed: int
    api: str


def _fault_of(name: str, what: str = "fault", others: Iterable[str] = ()) -> Fault:
    """Return the simulated fault with this name or rule ID.

    If there is none, raise ValueError with a "did you mean" hint drawn from the fault names, rule IDs and `others`.
    """
    fault = FAULTS.get(name) or BY_RULE.get(name)
    if fault is None:
        near = did_you_mean(name, (*others, *FAULTS, *BY_RULE))
        raise ValueError(f"unknown {what} {name!r}{near}")
    return fault


def example_play(name: str, settings: Settings) -> Play:
    """Set up a scenario or a fault on the example cluster. Raises ValueError."""
    if name in SCENARIOS:
        return scenario_play(name, settings.seed, settings.api, settings.given)
    fault = _fault_of(name, "scenario", SCENARIOS)
    control_plane = EXAMPLE.control_plane.model_copy(update={"replicas": fault.replicas or EXAMPLE_SIZE})
    cluster = EXAMPLE.model_copy(update={"control_plane": control_plane})
    pool = control_plane if fault.scope == Scope.CONTROL_PLANE else EXAMPLE.workers[0]
    typed = " ".join((name, *flags(settings.given)))
    staged = _staged(cluster, [Struck(fault, pool)], [pool], settings)
    return Play(fault.name, fault.description, typed, settings.seed, *staged)


def commit_play(
    blueprint: Blueprint, faults: Sequence[str], only: str | None, settings: Settings, source: Sequence[str]
) -> Play:
    """Set up a simulated upgrade of the cluster, with the given faults injected. Raises ValueError.

    All pools that the run covers are upgraded, or just the pool named by `only`. `source` holds the command-line flags
    with which the user selected the cluster.
    """
    given = settings.given
    pools = _rolling(blueprint, given.get("scope", ""), only)
    struck = [_struck(fault, blueprint, pools) for fault in faults]
    in_order = sorted(pools, key=lambda pool: pool is not blueprint.control_plane)
    sizes = ", ".join(f"{pool.name} ({pool.replicas}{', exempt' if pool.exempt else ''})" for pool in in_order)
    wrong = "".join(f"; {each.fault.description} ({each.pool.name})" for each in struck)
    summary = f"a commit replaces {sizes}{wrong}{_other_parameters(blueprint, struck, given)}"
    if given.get("enforce") != "false":
        summary += _assumptions(blueprint)
    chosen = [f"--only {only}"] if only else []
    typed = " ".join((*source, *chosen, *(f"--fault {fault}" for fault in faults), *flags(given)))
    return Play(blueprint.cluster, summary, typed, settings.seed, *_staged(blueprint, struck, pools, settings))


def _assumptions(blueprint: Blueprint) -> str:
    """Return the clauses that name what a rehearsal in enforce mode leaves out."""
    text = ""
    if blueprint.hooks:
        names: list[str] = []
        for phase in Phase:
            names += hooks_of(blueprint.hooks, phase, parse_hooks(blueprint.hooks))
        text += f"; assuming that the hooks succeed, without executing them ({', '.join(dict.fromkeys(names))})"
    if blueprint.checks:
        text += f"; assuming that the health checks pass at once ({', '.join(blueprint.checks)})"
    if blueprint.windows:
        text += f"; ignoring the maintenance windows ({blueprint.windows}), which `plan` checks"
    return text


def _struck(text: str, blueprint: Blueprint, rolling: Sequence[Pool]) -> Struck:
    name, _, where = text.partition("@")
    fault, places = _fault_of(name), _places(blueprint)
    if fault.needs_talos and blueprint.control_plane_provider == KUBEADM:
        raise ValueError(f"--fault {text}: needs a Talos cluster, and {blueprint.cluster} uses kubeadm")
    if where and where not in places:
        near = did_you_mean(where, places) or f", known: {', '.join(places)}"
        raise ValueError(f"--fault {text}: {blueprint.cluster} has no pool {where!r}{near}")
    possible = [pool for pool in places.get(fault.scope, blueprint.pools) if pool in places.get(where, blueprint.pools)]
    if not possible:
        raise ValueError(f"--fault {text}: applies to {fault.scope} only; use {name}@{fault.scope}")
    found = next((pool for pool in possible if pool in rolling), None)
    if found is None:
        raise ValueError(f"--fault {text}: no machine of {possible[0].name} is replaced in this rehearsal")
    if fault.replicas not in (0, found.replicas):
        raise ValueError(
            f"--fault {text}: needs a pool of {fault.replicas} machines, {found.name} has {found.replicas}"
        )
    return Struck(fault, found)


def _places(blueprint: Blueprint) -> dict[str, tuple[Pool, ...]]:
    """Return each valid target of `--fault NAME@TARGET`, with the pools that it selects."""
    scopes = {str(Scope.WORKERS): blueprint.workers, str(Scope.CONTROL_PLANE): (blueprint.control_plane,)}
    return scopes | {pool.name: (pool,) for pool in blueprint.pools}


def _rolling(blueprint: Blueprint, scope: str, only: str | None) -> tuple[Pool, ...]:
    """Return the pools that the simulated commit changes: the one named by `only`, or else all pools in `scope`.

    Raises ValueError if no pool has that name.
    """
    known = {pool.name: pool for pool in blueprint.pools}
    if only is not None:
        if only not in known:
            near = did_you_mean(only, known) or f", known: {', '.join(known)}"
            raise ValueError(f"--only {only}: {blueprint.cluster} has no such pool{near}")
        return (known[only],)
    return _places(blueprint).get(scope, blueprint.pools)


def _staged(
    blueprint: Blueprint, struck: Sequence[Struck], pools: Sequence[Pool], settings: Settings
) -> tuple[Simulation, Parameters]:
    """Build the simulation and run parameters, upgrade `pools` to the next Kubernetes patch release, and inject the
    faults.
    """
    parameters = run_parameters(_parameters(blueprint, struck, settings.given))
    world = committed(blueprint, pools, parameters, seed=settings.seed, api=settings.api)
    for each in struck:
        each.fault.inject(Stage(world, world.pool(each.pool.name), parameters.stuck_after.total_seconds()))
    return world, parameters


def committed(  # noqa: PLR0913 - the simulator's options
    blueprint: Blueprint,
    pools: Sequence[Pool],
    parameters: Parameters,
    *,
    seed: int = 0,
    api: str = "v1beta2",
    start: datetime = START,
) -> Simulation:
    """Return a simulation in which a commit has just upgraded `pools` to the next Kubernetes patch release."""
    world = blueprint.simulation(
        seed,
        api,
        remediator=acts(parameters),
        enforce=parameters.enforce,
        provider=parameters.control_plane_provider,
        start=start,
    )
    for pool in pools:
        world.change(pool.name, version=_next_patch(blueprint.version))
    return world


def _parameters(blueprint: Blueprint, struck: Sequence[Struck], given: Mapping[str, str]) -> dict[str, str]:
    """Return the parameters of the simulated run.

    They start as the cluster's own parameters. Parameters that the injected faults need override those, and the user's
    parameters (`given`) override both.
    """
    found = {"clusterName": blueprint.cluster, "clusterNamespace": blueprint.namespace, **blueprint.parameters}
    found |= {
        "enforce": str(bool(blueprint.enforce)).lower(),
        "workerOrder": ",".join(p.name for p in blueprint.workers),
    }
    if blueprint.control_plane_provider:
        found["controlPlaneProvider"] = blueprint.control_plane_provider
    if blueprint.canary:
        found["canary"] = blueprint.canary
    if blueprint.exempt:
        found["exempt"] = blueprint.exempt
    stable_for = blueprint.stable_for or {}
    found["checks"] = encode(simulated_check(key, stable_for.get(key, timedelta(0))) for key in blueprint.checks or ())
    found["hooks"] = blueprint.hooks or ""
    found.pop("requiredConditions", None)  # the controllers that set them are not simulated
    for fault, pool in ((each.fault, each.pool) for each in struck):
        if fault.remediates and found.get("maxRemediations", "0") == "0":
            found["maxRemediations"] = DEFAULT_REMEDIATIONS
        found |= {
            key: value.format(newcomer=newcomer(pool.name, pool.replicas)) for key, value in fault.parameters.items()
        }
    return found | dict(given)


def _other_parameters(blueprint: Blueprint, struck: Sequence[Struck], given: Mapping[str, str]) -> str:
    """Return a note listing the run parameters that the injected faults override for the simulation, or "" if they
    override none.
    """
    own, played = _parameters(blueprint, (), given), _parameters(blueprint, struck, given)
    other = {name: value for name, value in played.items() if own.get(name) != value}
    instead = flags({name: value for name, value in other.items() if name != "controlPlaneProvider"})
    if (provider := played.get("controlPlaneProvider")) != blueprint.control_plane_provider:
        instead.append(f"controlPlaneProvider {provider or SIDEROLABS}")
    return f"; simulated with {' '.join(instead)}" if instead else ""


def _next_patch(version: str) -> str:
    minor, _, patch = version.rpartition(".")
    return f"{minor}.{int(patch) + 1}"
