"""The blueprint of a cluster in the config file, for `rehearse --site` and `simulate`.

The config file need not list a cluster's pools or their sizes. What it leaves out is assumed: a cluster that has only
a name gets three control-plane machines and one pool of three workers. `workers: []` says that it has no workers.
"""

from collections.abc import Mapping

from guards.parameters import Scope
from guards.shared.versions import scan_version
from guards.simulator.world import INITIAL_TEMPLATE
from workflows.exporter.patch_checks import BadPatches, check_patches
from workflows.rehearse.blueprint import DEFAULT_POOL_SIZE, Blueprint, Pool, with_unique_name
from workflows.site import Cluster, Site, SiteError

CONTROL_PLANE = Scope.CONTROL_PLANE.value

type PoolSizes = Mapping[str, int | None]
"""The size of `control-plane`, and of each worker pool by its name. None if it is unknown."""


def require_exportable_pools(site: Site, cluster: Cluster) -> None:
    """Raise SiteError if `export` refuses the versions or the Talos patches of the cluster's pools."""
    try:
        check_patches(site.model_copy(update={"clusters": (cluster,)}), read_exported=lambda _cluster, _pool: None)
    except BadPatches as error:
        heading = f"{cluster.name} cannot be upgraded, because `export` refuses its pools."
        raise SiteError("\n  ".join([heading, *error.problems]) + "\nNext: correct them in the config file") from error


def configured_sizes(cluster: Cluster) -> dict[str, int | None]:
    """Return the pools that the config file names. If it says nothing about workers, one pool is assumed."""
    workers: dict[str, int | None] = dict.fromkeys(cluster.worker_order)
    workers |= {pool.name: pool.replicas for pool in cluster.workers}
    if not workers and not cluster.lists_workers:
        workers[assumed_pool_name(cluster)] = None
    for name in cluster.exempt.machine_deployments:
        workers.setdefault(name, None)
    return {CONTROL_PLANE: cluster.control_plane.replicas if cluster.control_plane else None, **workers}


def assumed_pool_name(cluster: Cluster) -> str:
    return f"{cluster.name}-workers"


def control_plane_name(cluster: Cluster) -> str:
    return cluster.control_plane.name if cluster.control_plane else f"{cluster.name}-cp"


def blueprint_from_site(site: Site, cluster: Cluster, sizes: PoolSizes) -> Blueprint:
    """Return the cluster with pools of these sizes. A worker pool of size 0 is left out."""
    control_plane = Pool(name=control_plane_name(cluster), replicas=sizes[CONTROL_PLANE] or DEFAULT_POOL_SIZE)
    workers = tuple(
        Pool(name=name, replicas=size or DEFAULT_POOL_SIZE)
        for name, size in sizes.items()
        if name != CONTROL_PLANE and size != 0
    )

    worker_versions = {pool.name: pool.version for pool in cluster.workers if pool.version}
    version = cluster.control_plane.version if cluster.control_plane else None
    # No worker may be newer than its control plane, so the newest stands in for an unknown version.
    version = version or max(worker_versions.values(), key=scan_version, default="")
    return Blueprint(
        cluster=cluster.name,
        namespace=cluster.namespace,
        control_plane=with_unique_name(control_plane, workers),
        workers=workers,
        version=version or INITIAL_TEMPLATE.version,
        worker_versions=worker_versions,
        parameters=configured_parameters(site, cluster.namespace, cluster.name),
        can_remediate=site.remediation.enabled,
    )


def configured_parameters(site: Site, namespace: str, cluster: str) -> dict[str, str]:
    """Return the cluster's run parameters. The simulated steps apply a deadline that the export leaves to Argo."""
    return site.parameters_of(namespace, cluster) | {"deadline": site.argo.deadline}
