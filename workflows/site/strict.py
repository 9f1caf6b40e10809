"""Derive from the config file which scale-downs `protect: strict` holds, and how large one may be.

A scale-down normally removes workers without a permit, and so bypasses their checks and hooks. With `protect: strict`,
the gate also holds the scale-down of each pool that has such a safeguard. `export` stores the results of this module in
the RolloutPermit's metadata, where the admission policies read them.
"""

from guards.flags import read_parameters
from guards.parameters import Scope
from guards.shared.canary import parse_canary, pool_key
from guards.shared.hooks import Phase, parse_hooks, select_hook_names
from guards.shared.strict import ScaleDownGatedPools
from workflows.site.check_levels import collect_cluster_checks
from workflows.site.clusters import Cluster
from workflows.site.model import Site

_EVERY_POOL = ""
"""The pool key of a soak time, a check or a hook that applies to the whole cluster."""


def held_pools(site: Site, cluster: Cluster) -> ScaleDownGatedPools:
    """Return a strict cluster's worker pools with a soak time, a check, a hook per machine or `localVolumes`."""
    if not site.is_strict(cluster):
        return ScaleDownGatedPools()

    parameters = site.own_parameters(cluster)
    pools_with_checks = {check.pool for check in collect_cluster_checks(site, cluster)}
    soak_settings = parse_canary(parameters.get("canary", ""))

    def has_safeguard(key: str) -> bool:
        settings = soak_settings.get(key) or soak_settings.get(_EVERY_POOL)
        has_soak = bool(settings and settings.soak)
        has_check = _EVERY_POOL in pools_with_checks or key in pools_with_checks
        if has_soak or has_check:
            return True
        return _has_machine_hooks(parameters, key) or site.preconditions.local_volumes

    is_held = {pool.name: has_safeguard(pool_key(Scope.WORKERS, pool.name)) for pool in cluster.workers}
    for name in cluster.exempt.machine_deployments:
        is_held[name] = False

    # The cluster's settings also apply to pools that the config file does not list. `*` then holds every pool, and
    # `!NAME` makes an exception.
    if has_safeguard(_EVERY_POOL):
        exceptions = [f"!{name}" for name in is_held if not is_held[name]]
        return ScaleDownGatedPools(("*", *exceptions))
    return ScaleDownGatedPools(tuple(name for name in is_held if is_held[name]))


def unavailability_budget(site: Site, cluster: Cluster) -> int:
    """Return the cluster's `maxConcurrentUnavailable`."""
    configured = site.parameters | cluster.parameters
    # The run's own parser converts the value and supplies its default.
    arguments = {"clusterName": cluster.name}
    if "maxConcurrentUnavailable" in configured:
        arguments["maxConcurrentUnavailable"] = configured["maxConcurrentUnavailable"]
    return read_parameters(arguments).max_concurrent_unavailable


def max_scale_down_step(site: Site, cluster: Cluster) -> int:
    """Return how many machines one held scale-down may remove: the budget, or one if any pool has machine hooks."""
    parameters = site.own_parameters(cluster)
    hooks_by_pool = parse_hooks(parameters.get("hooks", ""))
    if any(_has_machine_hooks(parameters, key) for key in hooks_by_pool):
        return 1
    return unavailability_budget(site, cluster)


def _has_machine_hooks(parameters: dict[str, str], key: str) -> bool:
    """Return whether the pool with this key has a `beforeMachine` or an `afterMachine` hook."""
    hooks = parameters.get("hooks", "")
    return any(select_hook_names(hooks, phase, [key]) for phase in (Phase.BEFORE_MACHINE, Phase.AFTER_MACHINE))
