"""Derive from the config file which scale-downs `protect: true` holds, and how large one may be.

A scale-down normally removes workers without a permit, and so bypasses their checks and hooks. With `protect: true`,
the gate also holds the scale-down of each pool that has such a safeguard. `export` stores the results of this module in
the RolloutPermit's metadata, where the admission policies read them.
"""

from guards.flags import read_parameters
from guards.parameters import Scope
from guards.shared.admission import ScaleDownGatedPools
from guards.shared.argo.hooks import HooksByPool, Phase, parse_hooks, select_hook_names
from guards.shared.canary import parse_canary, pool_key
from workflows.site.check_levels import collect_cluster_checks
from workflows.site.model import Site
from workflows.site.sections.clusters import Cluster

_EVERY_POOL = ""  # the pool key of a soak time, a check or a hook that applies to the whole cluster


def held_pools(site: Site, cluster: Cluster) -> ScaleDownGatedPools:
    """Return a protected cluster's worker pools with a soak time, a check, a hook per machine or `localVolumes`."""
    if not site.protects(cluster):
        return ScaleDownGatedPools()

    safeguards = _Safeguards(site, cluster)
    exempt = cluster.exempt.machine_deployments
    listed = [pool.name for pool in cluster.workers]
    held = []
    for name in listed:
        if name not in exempt and safeguards.cover(pool_key(Scope.WORKERS, name)):
            held.append(name)
    if not safeguards.cover(_EVERY_POOL):
        return ScaleDownGatedPools(tuple(held))

    # The cluster's safeguards also cover pools that the config file does not list. `("*", "!cloud")` holds every pool
    # except `cloud`.
    known = dict.fromkeys([*listed, *exempt])
    exceptions = [f"!{name}" for name in known if name not in held]
    return ScaleDownGatedPools(("*", *exceptions))


class _Safeguards:
    """The settings of a cluster that a scale-down without a permit would bypass."""

    def __init__(self, site: Site, cluster: Cluster) -> None:
        parameters = site.own_parameters(cluster)
        self._hooks = parse_hooks(parameters.get("hooks", ""))
        self._pools_with_checks = {check.pool for check in collect_cluster_checks(site, cluster)}
        self._soak_settings = parse_canary(parameters.get("canary", ""))
        self._protects_local_volumes = site.preconditions.local_volumes

    def cover(self, key: str) -> bool:
        """Return whether any safeguard applies to the pool with this key, such as `workers/gpu`."""
        settings = self._soak_settings.get(key) or self._soak_settings.get(_EVERY_POOL)
        has_soak = bool(settings and settings.soak)
        has_check = _EVERY_POOL in self._pools_with_checks or key in self._pools_with_checks
        return has_soak or has_check or _has_machine_hooks(self._hooks, key) or self._protects_local_volumes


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
    if any(_has_machine_hooks(hooks_by_pool, key) for key in hooks_by_pool):
        return 1
    return unavailability_budget(site, cluster)


def _has_machine_hooks(hooks: HooksByPool, key: str) -> bool:
    """Return whether the pool with this key has a `beforeMachine` or an `afterMachine` hook."""
    return any(select_hook_names(hooks, phase, [key]) for phase in (Phase.BEFORE_MACHINE, Phase.AFTER_MACHINE))
