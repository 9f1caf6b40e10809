"""The notes of `export` about settings that are valid, but change nothing or may be misspelt."""

from collections.abc import Iterator

from guards.core.wording import few
from guards.shared.text import did_you_mean
from workflows.site import Site

_NAMED_AFTER_A_POOL = ("minor-skip", "downgrade", "kubelet-skew", "version-skew")
"""The rules whose waiver, written as RULE/NAME, has the name of a pool as its NAME."""


def settings_without_effect(site: Site) -> Iterator[str]:
    for cluster in site.clusters:
        if cluster.worker_order and not site.enforces(cluster):
            yield f"workerOrder of {cluster.namespace}/{cluster.name} has no effect in watch mode"
    if site.preconditions.probes and not site.enforced:
        yield "preconditions: a run in watch mode verifies only the versions"
    yield from _unmatched_waivers(site)


def _unmatched_waivers(site: Site) -> Iterator[str]:
    """Yield notes about the waivers that name something other than a configured pool.

    Only a cluster knows its hosts, images and claims, and it can have pools that the config file does not list.
    """
    waivers = list(site.preconditions.waive)
    pools = []
    for cluster in site.clusters:
        waivers += cluster.preconditions.waive
        pools += [pool.name for pool in (cluster.control_plane, *cluster.workers) if pool and pool.name]

    unchecked = []
    for waiver in dict.fromkeys(waivers):
        rule, _, name = waiver.partition("/")
        if not name or name.partition("/")[0] in pools:
            continue
        should_name_a_pool = rule in _NAMED_AFTER_A_POOL and "*" not in name
        hint = did_you_mean(name, pools) if should_name_a_pool else ""
        if hint:
            yield f"the waiver {waiver} names no pool of the config file{hint}"
        else:
            unchecked.append(waiver)
    if unchecked:
        yield f"not checked: whether these waivers match anything, which a run logs [{few(unchecked)}]"
