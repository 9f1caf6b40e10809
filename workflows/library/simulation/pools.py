"""Decide which pools `simulate` creates, and their sizes.

The config file need not name every pool or give its size. The `pools` argument of `simulate` can override sizes and add
pools. A size that neither of them gives is assumed.
"""

from collections.abc import Collection, Mapping
from difflib import get_close_matches

from pydantic import ValidationError

from guards.parameters import Scope
from guards.shared.messages.text import short_repr
from workflows.library.errors import RunError
from workflows.library.simulation.arguments import require_known
from workflows.rehearse.blueprint import (
    DEFAULT_POOL_SIZE,
    Blueprint,
    Pool,
    blueprint_from_site,
    simulated_run_parameters,
    worker_sizes,
)
from workflows.site import Cluster, Site

CONTROL_PLANE = Scope.CONTROL_PLANE.value
_TYPO_SIMILARITY = 0.85
"""How similar to `control-plane`, from 0 to 1, a name such as `controlplane` must be to count as a typo."""


def build_blueprint(site: Site, cluster: Cluster, requested: Mapping[str, int]) -> tuple[Blueprint, list[str]]:
    """Return the cluster to simulate, and the pools whose size had to be assumed. Raises RunError."""
    if not isinstance(requested, Mapping):
        advice = 'to roll out only some pools, pass parameters={"pools": "NAME,NAME"}'
        raise RunError(f"pools is {short_repr(requested)}, expected sizes by pool name. Next: {advice}")
    blueprint, _ = blueprint_from_site(site, cluster)
    control_plane_name = blueprint.control_plane.name
    sizes = _merge_sizes(cluster, control_plane_name, requested)
    pools_of_assumed_size = [name for name, size in sizes.items() if size is None]

    # The simulator identifies pools by name alone. If a worker pool has the control plane's name, rename the control
    # plane, because hooks and checks refer to a worker pool by its name.
    if control_plane_name in sizes:
        control_plane_name += "-cp"

    control_plane = _build_pool(control_plane_name, sizes.pop(CONTROL_PLANE))
    pools = tuple(_build_pool(name, size) for name, size in sizes.items() if size != 0)
    blueprint = blueprint.model_copy(update={"control_plane": control_plane, "workers": pools})
    parameters = simulated_run_parameters(site, cluster.namespace, cluster.name)
    return blueprint.with_run_parameters(parameters), pools_of_assumed_size


def build_full_size_blueprint(site: Site, cluster: Cluster, requested: Mapping[str, int]) -> Blueprint:
    """Return the cluster of `build_blueprint`, but with no pool smaller than the config file says."""
    configured_sizes: dict[str, int | None] = {}
    if cluster.control_plane:
        configured_sizes = dict.fromkeys((CONTROL_PLANE, cluster.control_plane.name), cluster.control_plane.replicas)
    configured_sizes |= worker_sizes(cluster)

    full_sizes = dict(requested)
    for name, size in requested.items():
        if configured_size := configured_sizes.get(name):
            full_sizes[name] = max(size or 0, configured_size)
    blueprint, _ = build_blueprint(site, cluster, full_sizes)
    return blueprint


def _merge_sizes(cluster: Cluster, control_plane_name: str, requested: Mapping[str, int]) -> dict[str, int | None]:
    """Return the size of each pool: the one in `requested`, else the one in the config file, else None.

    A name in `requested` that the config lacks adds a worker pool. Raise RunError if that name may be a typo.
    """
    workers = worker_sizes(cluster)
    control_plane_size = cluster.control_plane.replicas if cluster.control_plane else None
    sizes = {CONTROL_PLANE: control_plane_size, **workers}
    config_names_workers = bool(cluster.workers or cluster.worker_order)
    default_pool = f"{cluster.name}-workers"

    for name, size in requested.items():
        # A test may refer to the control plane by its object's name, unless a worker pool has that name too.
        means_control_plane = name == control_plane_name and name not in workers
        key = CONTROL_PLANE if means_control_plane else name
        if key not in sizes:
            _reject_misspelled_control_plane(key, workers)
            if config_names_workers:
                _require_all_pools_listed(key, requested, workers)
            elif default_pool not in requested:
                sizes.pop(default_pool, None)  # the test's worker pools replace the default one
        sizes[key] = size
    return sizes


def _reject_misspelled_control_plane(name: str, workers: Collection[str]) -> None:
    if get_close_matches(str(name).lower(), [CONTROL_PLANE], cutoff=_TYPO_SIMILARITY):
        require_known("pool", name, [CONTROL_PLANE, *workers])


def _require_all_pools_listed(added: str, requested: Collection[str], configured: Collection[str]) -> None:
    """Raise RunError if the test adds a pool without also listing all the worker pools of the config.

    A config need not name every pool, so a new name can be valid. But if a configured pool is omitted, the new name may
    be a misspelling of it.
    """
    omitted = [name for name in configured if name not in requested]
    if not omitted:
        return
    try:
        require_known("pool", added, [CONTROL_PLANE, *configured])
    except RunError as error:
        raise RunError(f"{error}. Next: to add it, also list {', '.join(omitted)} in pools") from error


def _build_pool(name: str, size: int | None) -> Pool:
    try:
        return Pool(name=name, replicas=DEFAULT_POOL_SIZE if size is None else size)
    except ValidationError as error:
        raise RunError(f"pools has {name!r}: {size!r}, expected a Kubernetes name and 1 to 1000 machines") from error


def select_changed_pools(blueprint: Blueprint, scope: Scope, names: list[str] | None) -> list[Pool]:
    """Return the pools that the commit changes: the named ones, or else those in the run's scope."""
    if names is None:
        if scope is Scope.CONTROL_PLANE:
            return [blueprint.control_plane]
        if scope is Scope.WORKERS:
            return list(blueprint.workers)
        return [blueprint.control_plane, *blueprint.workers]

    pools = {CONTROL_PLANE: blueprint.control_plane} | {pool.name: pool for pool in blueprint.pools}
    for name in names:
        require_known("pool", name, pools)
    return [pools[name] for name in names]
