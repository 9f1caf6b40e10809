"""Where `Site.with_hooks` adds its hooks: at the top level, to a cluster or to a pool."""

from typing import Any

from guards.parameters import Scope
from guards.shared.messages.text import short_repr
from workflows.site.keys import SiteKeys
from workflows.site.sections.clusters import Cluster, iter_pool_entries
from workflows.site.sections.hooks import Hook, Hooks
from workflows.site.sections.pools import ControlPlane, Pool


def as_hook(code: object) -> Hook:
    """Wrap a function or a Hera template in a Hook that takes its name. A Hook is returned unchanged."""
    if isinstance(code, Hook):
        return code
    name = getattr(code, "__name__", None) or getattr(code, "name", None)
    if not isinstance(name, str):
        raise ValueError(f"{short_repr(code)} has no name; pass Hook(name=..., python=...)")
    return Hook(name=name.replace("_", "-").strip("-").lower(), python=code)


def fields_with_added_hooks(site: SiteKeys, hooks: Hooks, cluster: str | None, pool: str | None) -> dict[str, Any]:
    """Return the new values of the config (`Site`) fields that change when `hooks` are added.

    The hooks are appended to the given pool or cluster, or to the top level if neither is given. Raises ValueError.
    """
    if cluster is None and pool is None:
        return {"hooks": site.hooks + hooks}

    target = _find_cluster(site, cluster)
    has_control_plane = target.control_plane or site.adapter_of(target)
    if pool == Scope.CONTROL_PLANE and not has_control_plane:
        raise ValueError(f"cluster {target.name} has controlPlaneProvider: other, so only its workers have hooks")

    fields = dict(target) | _updated_cluster_fields(target, hooks, pool)
    updated_cluster = Cluster.model_validate(fields)
    clusters = [updated_cluster if entry is target else entry for entry in site.clusters]
    return {"clusters": tuple(clusters)}


def _find_cluster(site: SiteKeys, name: str | None) -> Cluster:
    """Return the cluster with this NAME or NAMESPACE/NAME, or without a name the only one."""
    clusters = {f"{cluster.namespace}/{cluster.name}": cluster for cluster in site.clusters}
    matches = []
    for full_name, cluster in clusters.items():
        if name is None or name in (cluster.name, full_name):
            matches.append(cluster)
    if len(matches) != 1:
        raise ValueError(f"cluster is {short_repr(name)}, expected one of {', '.join(clusters)}")
    return matches[0]


def _updated_cluster_fields(cluster: Cluster, hooks: Hooks, pool_name: str | None) -> dict[str, Any]:
    """Return the cluster's fields that change when the hooks are added to a pool, or to the cluster itself."""

    def with_hooks(pool: Pool) -> Pool:
        return pool.model_copy(update={"hooks": pool.hooks + hooks})

    if pool_name is None:
        return {"hooks": cluster.hooks + hooks}
    if any(pool.name == pool_name for pool in cluster.workers):
        workers = [with_hooks(pool) if pool.name == pool_name else pool for pool in cluster.workers]
        return {"workers": tuple(workers)}

    # If the config file does not list the control plane, an entry with only a name is enough to carry the hooks.
    control_plane = cluster.control_plane or ControlPlane(name=str(Scope.CONTROL_PLANE))
    if pool_name in (Scope.CONTROL_PLANE, control_plane.name):
        return {"control_plane": with_hooks(control_plane)}

    pool_names = ", ".join(entry.pool.name for entry in iter_pool_entries(cluster)) or "none"
    raise ValueError(
        f"cluster {cluster.name} lists no pool {short_repr(pool_name)}; its pools: {pool_names}. "
        f"Add a MachineDeployment to its `workers` as {{name: {pool_name}}}; the control plane is {Scope.CONTROL_PLANE}"
    )
