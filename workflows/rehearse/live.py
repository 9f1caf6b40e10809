"""Reading a live cluster's pools and timings, with the user's kubeconfig, so that `rehearse` can simulate it.

It changes nothing and reads no Secret.
"""

from datetime import timedelta

from guards.core.model import Pool as LivePool
from guards.core.model import Snapshot
from guards.core.rollout.tracking.replacements import measure_pace
from guards.kube.access import MACHINE_DEPLOYMENT, WORKFLOW_TEMPLATE_KIND
from guards.kube.argo.applied import config_map_reader, read_installed_parameters
from guards.kube.capi.drains import read_drain_timeout
from guards.kube.capi.listings import read_api_version
from guards.kube.capi.observe import Observer
from guards.kube.errors import Forbidden, NotFound, NotServed
from guards.kube.fields import get_str
from guards.kube.ports import Clock, ManagementCluster, Object
from guards.parameters import Parameters, Scope
from guards.shared.naming import CLUSTER_LABEL, WORKFLOW_TEMPLATE
from workflows.live.progress import PoolTimings, Source
from workflows.rehearse.blueprint import Blueprint, Pool, unique_pool_name, version_or_default

# Cluster API's defaults for a rolling update
_DEFAULT_MAX_SURGE = 1
_DEFAULT_MAX_UNAVAILABLE = 0

MIN_PLAUSIBLE_DELETION = timedelta(minutes=3)
"""The shortest measured deletion of a control-plane machine that is plausible."""


class NothingToRehearseError(Exception):
    """The cluster has no supported control plane. The message gives the reason."""


def read_blueprint(
    cluster: ManagementCluster, clock: Clock, target: Parameters, run_parameters: dict[str, str]
) -> Blueprint:
    """Read the live cluster's pools and their measured timings, and return them as input for the simulator.

    `target` selects the Cluster, and `run_parameters` holds the parameters for the simulated run, as text by name.
    Raises NothingToRehearseError or an error from guards.kube.errors.
    """
    whole_cluster = target.model_copy(update={"scope": Scope.ALL, "enforce": False})
    snapshot = Observer(cluster, clock, whole_cluster).poll()
    selector = f"{CLUSTER_LABEL}={target.cluster_name}"
    drain_timeouts = dict(cluster.list(MACHINE_DEPLOYMENT, target.cluster_namespace, selector, _name_and_drain_timeout))

    control_planes = [_convert_pool(snapshot, pool) for pool in snapshot.pools_in_scope(Scope.CONTROL_PLANE)]
    if not control_planes:
        reason = snapshot.control_plane_kind_error or "no control plane"
        raise NothingToRehearseError(f"Cluster {target.cluster_name}: {reason}")
    (control_plane,) = control_planes

    workers = []
    for live_pool in snapshot.pools_in_scope(Scope.WORKERS):
        if live_pool.replicas:
            pool = _convert_pool(snapshot, live_pool, drain_timeouts.get(live_pool.name))
            unique_name = unique_pool_name(pool.name, control_plane)
            workers.append(pool.model_copy(update={"name": unique_name}))

    (live_control_plane,) = snapshot.pools_in_scope(Scope.CONTROL_PLANE)
    blueprint = Blueprint(
        cluster=target.cluster_name,
        namespace=target.cluster_namespace,
        version=version_or_default(live_control_plane.version),
        control_plane=control_plane,
        workers=tuple(workers),
    )
    provider_parameter = {"controlPlaneProvider": live_control_plane.provider}
    return blueprint.with_run_parameters(run_parameters | provider_parameter)


def _name_and_drain_timeout(deployment: Object) -> tuple[str, timedelta | None]:
    name = get_str(deployment, "metadata", "name")
    api_version = read_api_version(deployment, MACHINE_DEPLOYMENT)
    return name, read_drain_timeout(deployment, api_version)


def _convert_pool(snapshot: Snapshot, live_pool: LivePool, drain_timeout: timedelta | None = None) -> Pool:
    """Return a live pool's size and strategy, with the timings measured during its last rollout."""
    timings = PoolTimings(measure_pace(snapshot.machines_in_pool(live_pool)), Source.LAST_ROLL)
    surge = live_pool.strategy.max_surge
    unavailable = live_pool.strategy.max_unavailable
    return Pool(
        name=live_pool.name,
        replicas=live_pool.replicas,
        max_surge=_DEFAULT_MAX_SURGE if surge is None else surge,
        max_unavailable=_DEFAULT_MAX_UNAVAILABLE if unavailable is None else unavailable,
        strategy=live_pool.strategy.type,
        starting=timings.typical_durations.startup_duration,
        deleting=_deletion_time(live_pool, timings.deletion_duration),
        drain_timeout=drain_timeout,
    )


def _deletion_time(live_pool: LivePool, measured: timedelta | None) -> timedelta | None:
    """Return the estimated time to delete one of the pool's machines, or None if it is unknown or implausibly short.

    The measured time can be too short for a control plane, because its provider starts deleting the next machine before
    the new one is Ready. A simulation with that time would wrongly show two machines down at once.
    """
    if measured is None:
        return None
    if live_pool.scope is Scope.CONTROL_PLANE and measured < MIN_PLAUSIBLE_DELETION:
        return None
    return measured


def read_applied_parameters(cluster: ManagementCluster, namespace: str, target: Parameters) -> dict[str, str] | None:
    """Return the run parameters that the applied WorkflowTemplate gives this cluster, or None if it cannot be read."""
    try:
        template = cluster.get(WORKFLOW_TEMPLATE_KIND, namespace, WORKFLOW_TEMPLATE)
        read_config_map = config_map_reader(cluster, namespace)
        return dict(read_installed_parameters(template, target.cluster_namespace, target.cluster_name, read_config_map))
    except (Forbidden, NotFound, NotServed):
        return None
