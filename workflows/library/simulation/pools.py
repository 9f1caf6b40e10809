"""The arguments `pools` and `changed` of `simulate`. The first overrides the config's pool sizes, and can add pools."""

from collections.abc import Collection, Mapping
from difflib import get_close_matches

from pydantic import ValidationError

from guards.parameters import Scope
from guards.shared.messages.text import short_repr
from workflows.library.errors import RunError
from workflows.library.simulation.arguments import require_known
from workflows.rehearse.blueprint import Blueprint, Pool
from workflows.rehearse.configured import (
    CONTROL_PLANE,
    PoolSizes,
    assumed_pool_name,
    configured_sizes,
    control_plane_name,
)
from workflows.site import Cluster

_TYPO_SIMILARITY = 0.85
"""How similar to `control-plane`, from 0 to 1, a name such as `controlplane` must be to count as a typo."""


def merge_sizes(cluster: Cluster, requested: Mapping[str, int]) -> PoolSizes:
    """Return the size of each pool: the one in `requested`, else the one in the config file. Raises RunError.

    A name in `requested` that the config lacks adds a worker pool, unless that name may be a typo.
    """
    if not isinstance(requested, Mapping):
        advice = 'to roll out only some pools, pass parameters={"pools": "NAME,NAME"}'
        raise RunError(f"pools is {short_repr(requested)}, expected sizes by pool name. Next: {advice}")
    sizes = configured_sizes(cluster)
    workers = [name for name in sizes if name != CONTROL_PLANE]
    for name, size in requested.items():
        # A test may refer to the control plane by its object's name, unless a worker pool has that name too.
        means_control_plane = name == control_plane_name(cluster) and name not in workers
        key = CONTROL_PLANE if means_control_plane else name
        if key not in sizes:
            _reject_misspelled_control_plane(key, workers)
            if cluster.workers or cluster.worker_order:
                _require_all_pools_listed(key, requested, workers)
            elif assumed_pool_name(cluster) not in requested:
                sizes.pop(assumed_pool_name(cluster), None)  # the test's worker pools replace it
        _require_valid_size(key, size)
        sizes[key] = size
    return sizes


def without_shrinking(cluster: Cluster, sizes: PoolSizes) -> PoolSizes:
    """Return the sizes, but with no pool smaller than the config file says."""
    return {**sizes} | {name: max(sizes[name] or 0, size) for name, size in configured_sizes(cluster).items() if size}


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


def _require_valid_size(name: str, size: int | None) -> None:
    if size is None or (size == 0 and name != CONTROL_PLANE):
        return
    try:
        Pool(name=name, replicas=size)
    except ValidationError as error:
        raise RunError(f"pools has {name!r}: {size!r}, expected a Kubernetes name and 1 to 1000 machines") from error


def select_changed_pools(blueprint: Blueprint, scope: Scope, names: list[str] | None) -> tuple[Pool, ...]:
    """Return the pools that the commit changes: the named ones, or else those in the run's scope."""
    if names is None:
        return blueprint.pools_in(scope)
    pools = {CONTROL_PLANE: blueprint.control_plane} | {pool.name: pool for pool in blueprint.pools}
    for name in names:
        require_known("pool", name, pools)
    return tuple(pools[name] for name in names)
