"""The notes of `export` about settings that are valid, but change nothing or may be misspelt."""

from collections.abc import Iterator

from guards.core.wording import join_truncated
from guards.shared.text import did_you_mean
from workflows.site import Site

_POOL_RULES = ("minor-skip", "downgrade", "kubelet-skew", "version-skew")
"""The rules whose waiver, written as RULE/NAME, has the name of a pool as its NAME."""


def ineffective_setting_notes(site: Site) -> Iterator[str]:
    """Yield a note for each setting that watch mode ignores, and for waivers that may match nothing."""
    for cluster in site.clusters:
        if cluster.worker_order and not site.enforces(cluster):
            yield f"workerOrder of {cluster.namespace}/{cluster.name} has no effect in watch mode"
    if site.preconditions.probes and not site.enforced:
        yield "preconditions: a run in watch mode verifies only the versions"
    yield from _unmatched_waiver_notes(site)


def _unmatched_waiver_notes(site: Site) -> Iterator[str]:
    """Yield notes about the waivers that name something other than a configured pool.

    A waiver such as `host-power/server-3` turns off one precondition for one object. The config file lists no
    hosts, images or claims, and may omit pools. Unless the name looks like a misspelt pool, it is only reported as
    unchecked.
    """
    waivers = list(site.preconditions.waive)
    pool_names = []
    for cluster in site.clusters:
        waivers += cluster.preconditions.waive
        pool_names += [pool.name for pool in (cluster.control_plane, *cluster.workers) if pool and pool.name]

    unchecked_waivers = []
    for waiver in dict.fromkeys(waivers):
        rule, _, name = waiver.partition("/")
        if not name or name.partition("/")[0] in pool_names:
            continue
        should_name_a_pool = rule in _POOL_RULES and "*" not in name
        hint = did_you_mean(name, pool_names) if should_name_a_pool else ""
        if hint:
            yield f"the waiver {waiver} names no pool of the config file{hint}"
        else:
            unchecked_waivers.append(waiver)
    if unchecked_waivers:
        names = join_truncated(unchecked_waivers)
        yield f"not checked: whether these waivers match anything, which a run logs [{names}]"
