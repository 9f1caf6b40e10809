"""The notes of `export` about worker pools: likely typos in their names, and an unexpected rollout order."""

from collections.abc import Iterator

from guards.shared.text import did_you_mean
from workflows.site import Site


def unknown_worker_notes(site: Site) -> Iterator[str]:
    """Yield a note for each name in `workerOrder` that is not a worker pool in the config file.

    This is not an error, because the user may define more MachineDeployments in their own manifests.
    """
    for cluster in site.enforced:
        pool_names = [pool.name for pool in cluster.workers]
        # Without `replicas`, the entries only add settings to some pools, so the list is likely to be incomplete.
        is_list_complete = any(pool.replicas for pool in cluster.workers)
        for name in cluster.worker_order:
            if name in pool_names:
                continue
            typo_hint = did_you_mean(name, pool_names)
            if is_list_complete or typo_hint:
                key = f"workerOrder of {cluster.namespace}/{cluster.name}"
                yield f"{key}: {name} is not listed in its workers{typo_hint}"


def worker_order_notes(site: Site) -> Iterator[str]:
    """Yield a note if pools do not roll out as `workers` lists them. Only entries with `replicas` set the order."""
    for cluster in site.enforced:
        if cluster.worker_order:
            continue

        pools = [pool for pool in cluster.workers if pool.name not in cluster.exempt.machine_deployments]
        listed_order = [pool.name for pool in pools]
        rollout_order = [pool.name for pool in pools if pool.replicas]
        rollout_order += sorted(pool.name for pool in pools if not pool.replicas)
        if rollout_order != listed_order:
            yield (
                f"the workers of {cluster.namespace}/{cluster.name} roll out in the order {', '.join(rollout_order)}; "
                f"for the listed order, set workerOrder: [{', '.join(listed_order)}]"
            )


def exemption_typo_notes(site: Site) -> Iterator[str]:
    """Yield a "did you mean" note for each name under `exempt` that looks like a typo of a configured worker pool.

    This is only a note, because the name may belong to a real pool that the user defines outside the config file.
    """
    for cluster in site.clusters:
        pool_names = [pool.name for pool in cluster.workers]
        exempt = cluster.exempt.machine_deployments
        candidates = [name for name in pool_names if name not in exempt]
        for name in exempt:
            if name in pool_names:
                continue
            typo_hint = did_you_mean(name, candidates)
            if typo_hint:
                key = f"exempt.machineDeployments of {cluster.namespace}/{cluster.name}"
                yield f"{key}: {name} is not listed in its workers{typo_hint}"
