"""Build the kubectl commands that pause a rollout in Cluster API.

A budget violation cannot stop the controllers, so the run prints these commands for an operator. It never runs them.
"""

from collections.abc import Iterator

from guards.core.gate.machines.accounting import is_pool_held
from guards.core.gate.machines.order import exclude_deleting
from guards.core.gate.machines.pauses import has_unpaused_object, has_unpaused_update, pools_not_fully_paused
from guards.core.model import Pool, Snapshot
from guards.core.wording.commands import FLUX_MANAGER_FLAG
from guards.parameters import Scope
from guards.shared.messages.cli_hints import CLUSTERS, MACHINE_SETS
from guards.shared.naming import PAUSE_CLUSTER_PATCH, PAUSED_ANNOTATION

_DEPLOYMENT_LABEL = "cluster.x-k8s.io/deployment-name"


def pause_commands(snapshot: Snapshot) -> tuple[str, ...]:
    """Return the kubectl commands that pause the rolling pools, except those already stopped by the gate or a pause."""
    annotate = f"kubectl -n {snapshot.cluster.namespace} annotate"
    commands = list(_pause_update_commands(snapshot))
    for pool in pools_not_fully_paused(snapshot):
        if not has_unpaused_object(pool):
            continue  # only its in-place updates go on, and pausing the pool does not stop those
        if is_pool_held(snapshot, pool) or _is_paused_at_full_size(snapshot, pool):
            continue
        for target in _kubectl_targets(pool):
            commands.append(f"{annotate} {target} {PAUSED_ANNOTATION}=true {FLUX_MANAGER_FLAG}")
    return tuple(commands)


def _pause_update_commands(snapshot: Snapshot) -> tuple[str, ...]:
    """Return the command that pauses the whole Cluster, if a pool that the gate does not hold updates in place.

    The Machine controller performs such updates. It keeps going if you only pause the pool or annotate the Cluster.
    """
    cluster = snapshot.cluster
    if not any(has_unpaused_update(snapshot, pool) and not is_pool_held(snapshot, pool) for pool in snapshot.pools):
        return ()

    patch = f"patch {CLUSTERS} {cluster.name} --type merge -p '{PAUSE_CLUSTER_PATCH}'"
    return (f"kubectl -n {cluster.namespace} {patch} {FLUX_MANAGER_FLAG}",)


def _is_paused_at_full_size(snapshot: Snapshot, pool: Pool) -> bool:
    """Return whether the pool itself is paused with exactly its desired number of machines, so that it creates none."""
    return pool.is_paused and len(exclude_deleting(snapshot.machines_in_pool(pool))) == pool.replicas


def _kubectl_targets(pool: Pool) -> Iterator[str]:
    """Yield the kubectl arguments that select the objects to pause: first the pool, then its MachineSets.

    The pool comes first so that it creates no further MachineSet. The MachineSets are selected by label, which also
    matches any that are created after this poll.
    """
    if not pool.is_paused:
        yield f"{pool.kubectl_resource} {pool.name}"
    if pool.scope is Scope.WORKERS:
        yield f"{MACHINE_SETS} -l {_DEPLOYMENT_LABEL}={pool.name}"
