"""The status of a simulated TalosControlPlane, and the parts of it that a KubeadmControlPlane has too."""

from guards.simulator.control_plane import is_etcd_healthy
from guards.simulator.records import MachineRecord, PoolRecord
from guards.simulator.state import ClusterState


def write_status(world: ClusterState, pool: PoolRecord, machines: list[MachineRecord], **extra_fields: object) -> None:
    """Write the provider's status, with its quirks: `ready` counts Nodes, and `version` is the lowest Machine's."""
    ready_nodes = sum(machine.node is not None and machine.node.is_serving for machine in machines)
    ready = min(ready_nodes, pool.replicas) if world.workload_reachable else 0
    has_outdated = any(machine.deleted is None and not machine.up_to_date for machine in machines)
    status: dict[str, object] = {
        "replicas": len(machines),
        "ready": ready,
        "unavailable": max(pool.replicas - ready, 0),
        "version": lowest_version(pool, machines),
        "etcd": is_etcd_healthy(world, machines) and world.workload_reachable,
        **extra_fields,
    }
    if has_outdated or "rolling" in pool.status:  # the condition is absent until the first rollout
        status["rolling"] = has_outdated

    if status != pool.status or pool.observed_generation != pool.generation:
        pool.status = status
        pool.observed_generation = pool.generation
        world.touch(pool)
    copy_counters_to_cluster(world, pool, machines)


def lowest_version(pool: PoolRecord, machines: list[MachineRecord]) -> str:
    """Return a control plane's `status.version`."""
    versions = [machine.template.version for machine in machines]
    return min(versions, default=pool.template.version, key=_version_numbers)


def copy_counters_to_cluster(world: ClusterState, pool: PoolRecord, machines: list[MachineRecord]) -> None:
    """Update the counters that the Cluster copies from its control plane."""
    up_to_date = sum(machine.up_to_date for machine in machines)
    counters = {"desiredReplicas": pool.replicas, "upToDateReplicas": up_to_date}
    if counters != world.cluster.control_plane_status:
        world.cluster.control_plane_status = counters
        world.touch(world.cluster)


def _version_numbers(version: str) -> list[int]:
    return [int(part) for part in version.removeprefix("v").split(".")]
