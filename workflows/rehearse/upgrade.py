"""From a blueprint to a simulated cluster in which an upgrade has just been committed, and the parameters of its run.

`rehearse` and `simulate` both start here, so the same config file gives the same permits at the same times.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta

from guards.core.rollout.rules.strategy import resolve_machine_count
from guards.exits import Exit
from guards.parameters import Parameters, Scope
from guards.shared.preconditions import WORKLOADS_ENTRY
from guards.shared.versions import Version, scan_version
from guards.simulator.simulation import Simulation
from guards.simulator.state import SIMULATED_PROVIDERS
from guards.simulator.timing import METAL
from guards.simulator.world import START_TIME
from workflows.rehearse.blueprint import Blueprint, Pool
from workflows.rehearse.play import apply_sync_period, build_run_parameters, may_remediate
from workflows.rehearse.surroundings import simulated_preconditions
from workflows.terminal.problem import CommandError
from workflows.terminal.target import rename_control_plane

_UNSIMULATED_PARAMETERS = ("requiredConditions", "rebootFreed")
"""The run parameters that need objects or controllers which the simulator lacks."""

# Polls take most of a simulation's time, so a simulated run polls less often than a real one, and sees a burst of
# changes in one poll. Each change and each timer still causes a poll.
_POLL_INTERVAL = "2m"
_POLL_LAG_SECONDS = 5.0


@dataclass(frozen=True, slots=True)
class Upgrade:
    world: Simulation
    parameters: Parameters
    values: Mapping[str, str]
    """The text from which `parameters` was parsed."""


def start_upgrade(  # noqa: PLR0913 - the simulator's options
    blueprint: Blueprint,
    changed: Collection[Pool],
    arguments: Mapping[str, str],
    *,
    seed: int = 0,
    api: str = "v1beta2",
    start: datetime = START_TIME,
    has_real_pace: bool = False,
) -> Upgrade:
    """Simulate a commit that takes each changed pool to its next Kubernetes patch release.

    `arguments` are the run parameters of a person who submits the run. With `has_real_pace`, it polls as often as a
    real run. Raises CommandError if the provider cannot be simulated.
    """
    require_simulated_provider(blueprint)
    values = _run_values(blueprint, arguments)
    if not has_real_pace:
        values.setdefault("pollInterval", _POLL_INTERVAL)
    parameters = build_run_parameters(values)

    world = Simulation(
        seed=seed,
        api=api,
        start=start,
        cluster=blueprint.cluster,
        namespace=blueprint.namespace,
        provider=blueprint.provider,
        control_plane=blueprint.control_plane.name,
        control_planes=blueprint.control_plane.replicas,
        workers={pool.name: pool.replicas for pool in blueprint.pools_in(Scope.WORKERS)},
        paces={pool.name: METAL.scaled(_seconds(pool.starting), _seconds(pool.deleting)) for pool in blueprint.pools},
        version=blueprint.version,
        worker_versions=blueprint.worker_versions,
        enforce=parameters.enforce,
        remediator=may_remediate(parameters),
    )
    apply_sync_period(world, parameters)
    if parameters.enforce and not has_real_pace:  # in watch mode, a late poll could miss a brief breach of the budget
        world.wait_lag_seconds = _POLL_LAG_SECONDS

    for pool in blueprint.pools:
        _configure_pool(world, pool, is_exempt=blueprint.is_exempt(pool))
    for pool in blueprint.pools:
        if pool in changed:
            world.change_pool_spec(pool.name, version=_next_patch(blueprint.version_of(pool)))
    return Upgrade(world, parameters, values)


def require_simulated_provider(blueprint: Blueprint) -> None:
    if blueprint.provider not in SIMULATED_PROVIDERS:
        raise CommandError(
            Exit.REFUSED,
            f"{blueprint.cluster} has controlPlaneProvider {blueprint.provider}; only {', '.join(SIMULATED_PROVIDERS)} "
            f"can be simulated. Next: capi-rollout plan --cluster {blueprint.namespace}/{blueprint.cluster}",
        )


def _run_values(blueprint: Blueprint, arguments: Mapping[str, str]) -> dict[str, str]:
    """Return the parameters that a real run with these arguments has, as far as the simulator can honor them."""
    values = {**blueprint.parameters, **rename_control_plane(dict(arguments), blueprint.control_plane.name)}
    values |= {"clusterName": blueprint.cluster, "clusterNamespace": blueprint.namespace}
    if values.get("enforce") == "true" and not blueprint.enforce:  # what `export` would add with the gate
        values["preconditions"] = values.get("preconditions") or WORKLOADS_ENTRY
        values["workerOrder"] = values.get("workerOrder") or ",".join(pool.name for pool in blueprint.workers)
    if not blueprint.can_remediate:
        values["maxRemediations"] = "0"
    values["preconditions"] = simulated_preconditions(values)
    return {name: value for name, value in values.items() if name not in _UNSIMULATED_PARAMETERS}


def _configure_pool(world: Simulation, pool: Pool, *, is_exempt: bool) -> None:
    """Copy the pool's rollout strategy and exemption into the world."""
    simulated_pool = world.pool(pool.name)
    simulated_pool.max_surge = pool.max_surge
    simulated_pool.max_unavailable = pool.max_unavailable
    simulated_pool.strategy = pool.strategy
    if pool.drain_timeout:
        simulated_pool.drain_timeout = pool.drain_timeout.total_seconds()

    if is_exempt:
        world.admission.exempt_pool_names.add(pool.name)
        # An exempt pool may surge, and is assumed to have the spare hosts for that.
        spare_hosts = resolve_machine_count(pool.max_surge, pool.replicas, default=1, up=True) or 0
        for _ in range(spare_hosts):
            world.servers.add(pool.name)


def _seconds(duration: timedelta | None) -> float | None:
    return duration.total_seconds() if duration else None


def _next_patch(version: str) -> str:
    """Return the next patch release. A version without a patch counts as the first release of its minor version."""
    major, minor, patch, *_ = (*scan_version(version), 0)
    return Version(major, minor, patch + 1).tag
