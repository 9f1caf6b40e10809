"""The counters and the progress conditions in a KubeadmControlPlane's status.

Source: cluster-api v1.14.2, controlplane/kubeadm/reconcilers/kubeadmcontrolplane/status.go, updateStatus.
"""

from guards.simulator.conditions import ConditionValue
from guards.simulator.control_plane_status import copy_counters_to_cluster, lowest_version
from guards.simulator.kubeadm_conditions import set_conditions
from guards.simulator.machine_sets import replica_counters
from guards.simulator.records import MachineRecord, PoolRecord
from guards.simulator.state import ClusterState


def write_status(
    world: ClusterState, pool: PoolRecord, machines: list[MachineRecord], waits_for: tuple[str, ...], *, failed: bool
) -> None:
    """Write the status at the end of a reconcile. `waits_for` is what its preflight checks have found unhealthy.

    If the reconcile has `failed`, `observedGeneration` is not updated. A DELETE that the gate rejects fails the
    reconcile, so the field lags for as long as the gate holds a rollout.
    """
    progress = {
        "RollingOut": _rolling_out_condition(machines),
        "ScalingUp": _scaling_up_condition(pool, machines, waits_for),
    }
    set_conditions(world, pool, progress)

    status = replica_counters(machines) | {"version": lowest_version(pool, machines)}
    observed_generation = pool.observed_generation if failed else pool.generation
    if (status, observed_generation) != (pool.status, pool.observed_generation):
        pool.status = status
        pool.observed_generation = observed_generation
        world.touch(pool)
    copy_counters_to_cluster(world, pool, machines)


def _rolling_out_condition(machines: list[MachineRecord]) -> ConditionValue:
    """Return the RollingOut condition, which lists why machines are outdated, with version changes first."""
    outdated = [machine for machine in machines if machine.has_condition("UpToDate", "False")]
    if not outdated:
        return ConditionValue("False", "NotRollingOut")

    reasons = set()
    for machine in outdated:
        reasons.update(machine.conditions["UpToDate"].message.splitlines())
    ordered = sorted(reasons, key=lambda line: (not line.startswith("* Version"), line))
    heading = f"Rolling out {len(outdated)} not up-to-date replicas"
    return ConditionValue("True", "RollingOut", "\n".join((heading, *ordered)))


def _scaling_up_condition(
    pool: PoolRecord, machines: list[MachineRecord], waits_for: tuple[str, ...]
) -> ConditionValue:
    """Return the ScalingUp condition, which names the unhealthy components that block a new Machine."""
    if len(machines) >= pool.replicas:
        return ConditionValue("False", "NotScalingUp")

    message = f"Scaling up from {len(machines)} to {pool.replicas} replicas"
    if waits_for:
        message += " is blocked because:"
        for component in waits_for:
            message += f"\n* waiting for {component} to become healthy"
    return ConditionValue("True", "ScalingUp", message)
