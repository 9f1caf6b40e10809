"""Build the description of a cluster to simulate, a `Blueprint`, from the config file alone.

The config file need not list a cluster's pools or their sizes. What it leaves out is assumed: a cluster that has only
a name gets three control-plane machines and one pool of three workers.
"""

from guards.parameters import DEFAULT_REMEDIATIONS, Scope
from guards.simulator.world import INITIAL_TEMPLATE
from workflows.rehearse.blueprint import (
    DEFAULT_POOL_SIZE,
    Blueprint,
    Pool,
    pool_name_from_key,
    unique_pool_name,
    version_or_default,
)
from workflows.site import Cluster, Site


def blueprint_from_site(site: Site, cluster: Cluster) -> tuple[Blueprint, tuple[str, ...]]:
    """Return the blueprint of a cluster in the config file, and the pool sizes that had to be assumed."""
    configured = cluster.control_plane
    if configured:
        control_plane = Pool(name=configured.name, replicas=configured.replicas or DEFAULT_POOL_SIZE)
        version = version_or_default(configured.version or "")
    else:
        control_plane = Pool(name=f"{cluster.name}-cp")
        version = INITIAL_TEMPLATE.version

    workers = []
    for name, size in worker_sizes(cluster).items():
        workers.append(Pool(name=unique_pool_name(name, control_plane), replicas=size or DEFAULT_POOL_SIZE))

    blueprint = Blueprint(
        cluster=cluster.name,
        namespace=cluster.namespace,
        version=version,
        control_plane=control_plane,
        workers=tuple(workers),
    )
    values = default_run_parameters(site, cluster.namespace, cluster.name)
    return blueprint.with_run_parameters(values), _assumed_sizes(cluster)


def _assumed_sizes(cluster: Cluster) -> tuple[str, ...]:
    """Return a phrase, such as "3 workers", for each pool whose size the config file does not give."""
    assumed = []
    if not (cluster.control_plane and cluster.control_plane.replicas):
        assumed.append(f"{DEFAULT_POOL_SIZE} control-plane machines")
    sizes = worker_sizes(cluster)
    if cluster.workers or len(sizes) > 1:
        assumed += [f"{DEFAULT_POOL_SIZE} machines in {name}" for name, size in sizes.items() if not size]
    else:
        assumed.append(f"{DEFAULT_POOL_SIZE} workers")
    return tuple(assumed)


def worker_sizes(cluster: Cluster) -> dict[str, int | None]:
    """Return the size, if known, of each worker pool that the config file names. If it names none, one is assumed."""
    sizes: dict[str, int | None] = dict.fromkeys(cluster.worker_order or ())
    sizes |= {pool.name: pool.replicas for pool in cluster.workers}
    if not sizes:
        sizes[f"{cluster.name}-workers"] = None
    for key in cluster.exempt.keys:
        if key != Scope.CONTROL_PLANE:
            sizes.setdefault(pool_name_from_key(key), None)
    return sizes


def default_run_parameters(site: Site, namespace: str, cluster: str) -> dict[str, str]:
    """Return this cluster's default run parameters from the config file."""
    defaults = {"maxRemediations": DEFAULT_REMEDIATIONS} if site.remediation.enabled else {}
    return defaults | site.parameters_of(namespace, cluster)
