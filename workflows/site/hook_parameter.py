"""Build the run parameter `hooks`, which tells a run which hooks apply to each pool of its cluster.

All clusters share one WorkflowTemplate that contains every hook, so the parameter lists only names. It includes the
storage steps, which are built-in hooks that the key `storage` adds.
"""

import json

from guards.shared.hooks import Phase
from workflows.site.clusters import Cluster, iter_pool_entries
from workflows.site.hook_levels import (
    ordered_hook_names,
    split_at_storage,
)
from workflows.site.keys import SiteKeys
from workflows.site.pools import Pool
from workflows.site.storage_expansion import storage_step_names

_EVERY_POOL = ""
"""The key in the run parameter `hooks` for the hooks that apply to every pool of the cluster."""


def hooks_parameter(site: SiteKeys, cluster: Cluster) -> str:
    """Return a cluster's hook names by pool and phase, as JSON for the run parameter `hooks`. Empty if it has none.

    In this example, every pool runs `backup`, and the pool `gpu` then runs `evict`:

        {"":{"beforeMachine":["backup"]},"workers/gpu":{"beforeMachine":["evict"]}}
    """
    by_pool = {_EVERY_POOL: _cluster_hooks(site, cluster)}
    for pool_entry in iter_pool_entries(cluster):
        by_pool[pool_entry.key] = _pool_hooks(site, cluster, pool_entry.pool)
    pools_with_hooks = {key: phases for key, phases in by_pool.items() if phases}
    return json.dumps(pools_with_hooks, separators=(",", ":")) if pools_with_hooks else ""


def _cluster_hooks(site: SiteKeys, cluster: Cluster) -> dict[Phase, list[str]]:
    """Return the names of the hooks and storage steps that every pool of the cluster runs, by phase."""
    by_phase = {}
    for phase in Phase:
        before_storage, after_storage = split_at_storage(phase, site.hooks, cluster.hooks)
        if names := before_storage + storage_step_names(site, cluster, phase) + after_storage:
            by_phase[phase] = names
    return by_phase


def _pool_hooks(site: SiteKeys, cluster: Cluster, pool: Pool) -> dict[Phase, list[str]]:
    """Return the names of a pool's own hooks, by phase.

    Each list repeats the cluster's storage steps and `afterStorage` hooks. A run merges it into the cluster's list
    (`guards.shared.hooks.select_hook_names`), and the repeated names show where the pool's hooks belong.
    """
    by_phase = {}
    for phase in Phase:
        if own_names := ordered_hook_names(phase, pool.hooks):
            before_storage, after_storage = split_at_storage(phase, site.hooks, cluster.hooks, pool.hooks)
            own_before_storage = [name for name in before_storage if name in own_names]
            by_phase[phase] = own_before_storage + storage_step_names(site, cluster, phase) + after_storage
    return by_phase
