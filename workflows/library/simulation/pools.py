"""The pools of a simulation: those of the config, completed by the test."""

from collections.abc import Collection, Mapping
from difflib import get_close_matches

from pydantic import ValidationError

from guards.parameters import Scope
from workflows.library.runs import RunError
from workflows.library.simulation.arguments import require_known
from workflows.rehearse.blueprint import EXAMPLE_SIZE, Blueprint, Pool, defaults_of, of_site, worker_sizes
from workflows.site import Cluster, Site

CONTROL_PLANE = Scope.CONTROL_PLANE.value


def sized(site: Site, cluster: Cluster, wanted: Mapping[str, int]) -> tuple[Blueprint, list[str]]:
    """Return the cluster to simulate, and the pools whose size had to be assumed. Raises RunError."""
    blueprint, _ = of_site(site, cluster)
    own_name, workers = blueprint.control_plane.name, worker_sizes(cluster)
    sizes = {CONTROL_PLANE: cluster.control_plane.replicas if cluster.control_plane else None, **workers}
    names_workers = bool(cluster.workers or cluster.worker_order)
    for name, size in wanted.items():
        key = CONTROL_PLANE if name == own_name and name not in workers else name
        if key not in sizes and _is_misspelled_control_plane(key):
            require_known("pool", key, [CONTROL_PLANE, *workers])
        if key not in sizes and names_workers:
            _require_complete(key, wanted, workers)
        elif key not in sizes and f"{cluster.name}-workers" not in wanted:
            sizes.pop(f"{cluster.name}-workers", None)  # the test's pools take the place of the assumed one
        sizes[key] = size
    assumed = [name for name, size in sizes.items() if size is None]
    # The simulator identifies pools by name alone, and hooks and checks refer to that of the workers.
    control_plane = _pool(f"{own_name}-cp" if own_name in sizes else own_name, sizes.pop(CONTROL_PLANE))
    pools = tuple(_pool(name, size) for name, size in sizes.items() if size != 0)
    blueprint = blueprint.model_copy(update={"control_plane": control_plane, "workers": pools})
    return blueprint.with_values(defaults_of(site, cluster.namespace, cluster.name)), assumed


def _is_misspelled_control_plane(name: str) -> bool:
    return bool(get_close_matches(str(name).lower(), [CONTROL_PLANE], cutoff=0.85))


def _require_complete(added: str, wanted: Collection[str], configured: Collection[str]) -> None:
    """A config need not name every pool. But while the test omits one that it does name, a new name may be a typo."""
    omitted = [name for name in configured if name not in wanted]
    if not omitted:
        return
    try:
        require_known("pool", added, [CONTROL_PLANE, *configured])
    except RunError as error:
        raise RunError(f"{error}. Next: to add it, also list {', '.join(omitted)} in pools") from error


def _pool(name: str, size: int | None) -> Pool:
    try:
        return Pool(name=name, replicas=EXAMPLE_SIZE if size is None else size)
    except ValidationError as error:
        raise RunError(f"pools has {name!r}: {size!r}, expected a Kubernetes name and 1 to 1000 machines") from error


def changed_pools(blueprint: Blueprint, scope: Scope, names: list[str] | None) -> list[Pool]:
    """Return the pools that the commit changes: the named ones, or else those in the run's scope."""
    if names is None:
        workers = [] if scope is Scope.CONTROL_PLANE else list(blueprint.workers)
        return workers if scope is Scope.WORKERS else [blueprint.control_plane, *workers]
    pools = {CONTROL_PLANE: blueprint.control_plane} | {pool.name: pool for pool in blueprint.pools}
    for name in names:
        require_known("pool", name, pools)
    return [pools[name] for name in names]
