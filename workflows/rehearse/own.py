"""A commit on a cluster of one's own, or on the example, and the faults that were asked for."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from guards.parameters import DEFAULT_REMEDIATIONS, Parameters, Scope
from guards.simulator.catalogue import FAULTS
from guards.simulator.fault import Fault, Stage, newcomer
from guards.simulator.scenarios import SCENARIOS
from guards.simulator.simulation import Simulation
from guards.simulator.state import COMMUNITY, SIDEROLABS
from workflows.rehearse.blueprint import EXAMPLE_SIZE, Blueprint, Pool
from workflows.rehearse.play import Play, acts, flags, perform, run_parameters, scenario_play
from workflows.rehearse.rehearsal import Rehearsal
from workflows.yamls.hints import did_you_mean

EXAMPLE = Blueprint(
    cluster="homelab", control_plane=Pool(name="homelab-cp"), workers=(Pool(name="homelab-workers"),)
)  # fmt: skip
BY_RULE = {fault.rule: fault for fault in reversed(FAULTS.values()) if fault.rule}
"""Rule of a log's line -> the first fault that shows it."""


@dataclass(frozen=True, slots=True)
class Struck:
    """A fault, and the pool that it strikes."""

    fault: Fault
    pool: Pool


@dataclass(frozen=True, slots=True)
class Settings:
    """Parameters of the run that were given, and how the management cluster is simulated."""

    given: Mapping[str, str]
    seed: int
    api: str


def _fault_of(name: str, what: str = "fault", others: Iterable[str] = ()) -> Fault:
    """By its name, or by the rule that answers it. ValueError, which also knows `others`."""
    fault = FAULTS.get(name) or BY_RULE.get(name)
    if fault is None:
        near = did_you_mean(name, (*others, *FAULTS, *BY_RULE))
        raise ValueError(f"unknown {what} {name!r}{near}")
    return fault


def example(name: str, seed: int = 0, api: str = "v1beta2", given: Mapping[str, str] | None = None) -> Rehearsal:
    """A scenario; or a fault, by its name or its rule, where only the pool rolls that it strikes. ValueError."""
    return perform(example_play(name, Settings(given or {}, seed, api)))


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
    return Play(fault.name, fault.story, typed, settings.seed, *staged)


def commit_play(
    blueprint: Blueprint, faults: Sequence[str], only: str | None, settings: Settings, source: Sequence[str]
) -> Play:
    """A commit for all pools in scope, or for one, and these faults. ValueError. `source`: the blueprint's flags."""
    given = settings.given
    pools = _rolling(blueprint, given.get("scope", ""), only)
    struck = [_struck(fault, blueprint, pools) for fault in faults]
    sizes = ", ".join(f"{pool.name} ({pool.replicas}{', exempt' if pool.exempt else ''})" for pool in reversed(pools))
    wrong = "".join(f"; {each.fault.story} ({each.pool.name})" for each in struck)
    summary = f"a commit replaces {sizes}{wrong}{_other_parameters(blueprint, struck, given)}"
    if blueprint.checks and given.get("enforce") != "false":
        summary += f"; assuming that the health checks pass at once, without stableFor ({', '.join(blueprint.checks)})"
    if blueprint.windows and given.get("enforce") != "false":
        summary += f"; ignoring the maintenance windows ({blueprint.windows}), which `plan` checks"
    chosen = [f"--only {only}"] if only else []
    typed = " ".join((*source, *chosen, *(f"--fault {fault}" for fault in faults), *flags(given)))
    return Play(blueprint.cluster, summary, typed, settings.seed, *_staged(blueprint, struck, pools, settings))


def _struck(text: str, blueprint: Blueprint, rolling: Sequence[Pool]) -> Struck:
    name, _, where = text.partition("@")
    fault, places = _fault_of(name), _places(blueprint)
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
    """What may stand behind the @, and the pools that it means."""
    scopes = {str(Scope.WORKERS): blueprint.workers, str(Scope.CONTROL_PLANE): (blueprint.control_plane,)}
    return scopes | {pool.name: (pool,) for pool in blueprint.pools}


def _rolling(blueprint: Blueprint, scope: str, only: str | None) -> tuple[Pool, ...]:
    """The pools that the commit changes: one, or those of the scope. ValueError."""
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
    """A commit gives these pools the next patch of Kubernetes, and the faults strike."""
    parameters = run_parameters(_parameters(blueprint, struck, settings.given))
    world = blueprint.simulation(
        settings.seed,
        settings.api,
        remediator=acts(parameters),
        enforce=parameters.enforce,
        provider=parameters.control_plane_provider,
    )
    for pool in pools:
        world.change(pool.name, version=_next_patch(blueprint.version))
    for each in struck:
        each.fault.strike(Stage(world, world.pool(each.pool.name), parameters.stuck_after.total_seconds()))
    return world, parameters


def _parameters(blueprint: Blueprint, struck: Sequence[Struck], given: Mapping[str, str]) -> dict[str, str]:
    """The cluster's own, then what a fault takes to happen, then what was asked for."""
    found = {"clusterName": blueprint.cluster, "clusterNamespace": blueprint.namespace, **blueprint.parameters}
    found |= {
        "enforce": str(bool(blueprint.enforce)).lower(),
        "workerOrder": ",".join(p.name for p in blueprint.workers),
    }
    if blueprint.control_plane_provider == COMMUNITY:
        found["controlPlaneProvider"] = COMMUNITY
    if blueprint.canary:
        found["canary"] = blueprint.canary
    if blueprint.exempt:
        found["exempt"] = blueprint.exempt
    found.pop("requiredConditions", None)  # whoever sets them is not simulated
    for fault, pool in ((each.fault, each.pool) for each in struck):
        if fault.remediates and found.get("maxRemediations", "0") == "0":
            found["maxRemediations"] = DEFAULT_REMEDIATIONS
        found |= {
            key: value.format(newcomer=newcomer(pool.name, pool.replicas)) for key, value in fault.parameters.items()
        }
    return found | dict(given)


def _other_parameters(blueprint: Blueprint, struck: Sequence[Struck], given: Mapping[str, str]) -> str:
    """What the faults take that the cluster's own runs are not told."""
    own, played = _parameters(blueprint, (), given), _parameters(blueprint, struck, given)
    other = {name: value for name, value in played.items() if own.get(name) != value}
    instead = flags({name: value for name, value in other.items() if name != "controlPlaneProvider"})
    if (provider := played.get("controlPlaneProvider")) != blueprint.control_plane_provider:
        instead.append(f"controlPlaneProvider {provider or SIDEROLABS}")
    return f"; simulated with {' '.join(instead)}" if instead else ""


def _next_patch(version: str) -> str:
    minor, _, patch = version.rpartition(".")
    return f"{minor}.{int(patch) + 1}"
