"""Derive from the config file which scale-downs `protect: strict` holds, and how large one may be."""

from guards.flags import read_parameters
from guards.parameters import Scope
from guards.shared.canary import parse_canary, pool_key
from guards.shared.hooks import Phase, hooks_of, parse_hooks
from guards.shared.strict import HeldPools
from workflows.site.check_levels import checks_of
from workflows.site.clusters import Cluster
from workflows.site.model import Site


def held_pools(site: Site, cluster: Cluster) -> HeldPools:
    """Return the worker pools of a strict cluster that have a soak time, a check, a hook per machine or
    `localVolumes`.
    """
    if not site.is_strict(cluster):
        return HeldPools()
    values, checked = site.own_parameters(cluster), {check.pool for check in checks_of(site, cluster)}
    canary = parse_canary(values.get("canary", ""))

    def is_guarded(key: str) -> bool:
        settings = canary.get(key) or canary.get("")
        waits = bool((settings and settings.soak) or checked & {"", key}) or _has_machine_hooks(values, key)
        return waits or site.preconditions.local_volumes

    held = {pool.name: is_guarded(pool_key(Scope.WORKERS, pool.name)) for pool in cluster.workers}
    held |= dict.fromkeys(cluster.exempt.machine_deployments, False)
    if is_guarded(""):
        return HeldPools(("*", *(f"!{name}" for name in held if not held[name])))
    return HeldPools(tuple(name for name in held if held[name]))


def budget(site: Site, cluster: Cluster) -> int:
    """Return the cluster's `maxConcurrentUnavailable`."""
    given = site.parameters | cluster.parameters
    own = {key: value for key, value in given.items() if key == "maxConcurrentUnavailable"}
    return read_parameters({"clusterName": cluster.name} | own).max_concurrent_unavailable


def step(site: Site, cluster: Cluster) -> int:
    """Return how many machines a run lets one write remove: the budget, or one if any machine has hooks."""
    values = site.own_parameters(cluster)
    serial = any(_has_machine_hooks(values, key) for key in parse_hooks(values.get("hooks", "")))
    return 1 if serial else budget(site, cluster)


def _has_machine_hooks(values: dict[str, str], key: str) -> bool:
    return any(hooks_of(values.get("hooks", ""), phase, [key]) for phase in (Phase.BEFORE_MACHINE, Phase.AFTER_MACHINE))
