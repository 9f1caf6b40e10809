"""Find the pools in which an `afterMachine` hook would not receive the result of a `beforeMachine` hook."""

from collections.abc import Iterator

from guards.shared.hooks import Phase
from workflows.site.clusters import Cluster, iter_pool_entries
from workflows.site.hook_levels import ordered_hook_names
from workflows.site.hooks import Hooks
from workflows.site.keys import SiteKeys


def pools_lacking_prepared_input(site: SiteKeys, name: str) -> Iterator[tuple[str, list[str]]]:
    """Yield each pool in which no `beforeMachine` hook supplies the `prepared` input of the `afterMachine` hook `name`.

    The input comes from the `beforeMachine` hook with the same name. If there is none, the pool must have exactly one
    `beforeMachine` hook, which is used instead.

    Each item is a description of the pool and the names of its `beforeMachine` hooks.
    """
    for cluster in site.enforced:
        for pool_description, pool_hooks in _gated_pools(site, cluster).items():
            levels = site.hooks, cluster.hooks, pool_hooks
            before_hooks = ordered_hook_names(Phase.BEFORE_MACHINE, *levels)
            has_supplier = name in before_hooks or len(before_hooks) == 1
            if name in ordered_hook_names(Phase.AFTER_MACHINE, *levels) and not has_supplier:
                yield f"{pool_description} of cluster {cluster.name}", before_hooks


def _gated_pools(site: SiteKeys, cluster: Cluster) -> dict[str, Hooks]:
    """Return the pool-level hooks of each pool that needs permits, by the pool's description for a message."""
    pools = {}
    for entry in iter_pool_entries(cluster):
        if entry.key not in cluster.exempt.keys:
            pools[f"pool {entry.pool.name}"] = entry.pool.hooks

    # A pool that the config file does not list still runs the hooks of the upper levels.
    is_control_plane_gated = not cluster.exempt.control_plane and site.adapter_of(cluster) is not None
    if is_control_plane_gated and cluster.control_plane is None:
        pools["the control plane"] = Hooks()
    if not cluster.overlay:  # with an overlay, the pools are generated from the config file, so all are listed
        pools["any unlisted pool"] = Hooks()
    return pools
