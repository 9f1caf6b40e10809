"""A minimal model of the MachineSet controller of Cluster API v1.14, which keeps a set's Machines at its replicas.

A set must pass the preflight checks of machineset_preflight.go before it creates a Machine. So must a remediation.
"""

from collections.abc import Mapping
from enum import IntEnum, auto
from typing import NamedTuple

from guards.shared.naming import DELETE_MACHINE, SKIP_CHECKS, STABLE_CONTROL_PLANE
from guards.simulator.admission import is_remediation_due
from guards.simulator.conditions import ConditionValue
from guards.simulator.controllers.health_checks import recheck_after, set_condition
from guards.simulator.controllers.lifecycle import create_machine, delete_machine, provision
from guards.simulator.records import MachineRecord, MachineSetRecord, PoolRecord
from guards.simulator.state import ClusterState

PREFLIGHT_RETRY_SECONDS = 15.0
_REJECTED_RETRY_SECONDS = 30.0


def reconcile_machine_set(world: ClusterState, machine_set: MachineSetRecord) -> None:
    """Delete the MachineSet's surplus Machines, or create the missing ones if its preflight checks pass."""
    machines = machines_of(world, machine_set)
    _remediate(world, machine_set, machines)
    surplus = max(len(machines) - machine_set.replicas, 0)
    if surplus:
        for machine in deletion_order(machines)[:surplus]:
            _delete(world, machine)

    missing = machine_set.replicas - len(machines)
    failure = ""
    if missing > 0:
        failure = _find_preflight_failure(world, machine_set)
    if failure:
        world.engine.after(PREFLIGHT_RETRY_SECONDS, lambda: world.schedule_reconcile(machine_set.deployment))
    else:
        for _ in range(missing):
            machine = create_machine(world, machine_set.deployment, machine_set.template, owner=machine_set)
            provision(world, machine)
    _update_status(world, machine_set, {"blocked": failure})
    _update_status(world, machine_set, counters_of(world, machine_set))


def _remediate(world: ClusterState, machine_set: MachineSetRecord, machines: list[MachineRecord]) -> None:
    """Delete the Machines that a MachineHealthCheck has marked, as `reconcileUnhealthyMachines` does."""
    for machine in machines:
        if machine.deleted is not None or not machine.has_condition("OwnerRemediated", "False"):
            continue
        if machine_set.template != machine_set.deployment.template:
            set_condition(world, machine, "OwnerRemediated", ConditionValue("False", "CannotBeRemediated"))
        elif _find_preflight_failure(world, machine_set):
            set_condition(world, machine, "OwnerRemediated", ConditionValue("False", "RemediationDeferred"))
            world.engine.after(PREFLIGHT_RETRY_SECONDS, lambda: world.schedule_reconcile(machine_set.deployment))
        else:
            set_condition(world, machine, "OwnerRemediated", ConditionValue("False", "MachineDeleting"))
            _delete(world, machine)


def _delete(world: ClusterState, machine: MachineRecord) -> None:
    """Delete the Machine. Only the DELETE of one that is being remediated can be rejected, and is then repeated."""
    if not is_remediation_due(machine) or world.admission.admits_worker_delete(machine):
        delete_machine(world, machine)
    else:
        recheck_after(world, machine, _REJECTED_RETRY_SECONDS)


def machines_of(world: ClusterState, machine_set: MachineSetRecord) -> list[MachineRecord]:
    """Return the MachineSet's Machines, oldest first, including deleting ones."""
    return [machine for machine in world.machines() if machine.owner is machine_set]


class ReplicaCounts(NamedTuple):
    """A MachineSet's spec.replicas, status.replicas and status.availableReplicas."""

    desired: int
    existing: int
    available: int

    def surplus_over(self, replicas: int) -> int:
        """Return how many machines the MachineSet must delete to get down to `replicas`."""
        return max(self.existing - replicas, 0)


def replica_counts_of(world: ClusterState, machine_set: MachineSetRecord) -> ReplicaCounts:
    counters = counters_of(world, machine_set)
    return ReplicaCounts(machine_set.replicas, counters["replicas"], counters["available"])


def counters_of(world: ClusterState, machine_set: MachineSetRecord) -> Mapping[str, int]:
    return replica_counters(machines_of(world, machine_set))


def replica_counters(machines: list[MachineRecord]) -> dict[str, int]:
    return {
        "replicas": len(machines),
        "ready": sum(machine.is_reported_ready() for machine in machines),
        "available": sum(machine.is_reported_available() for machine in machines),
        "upToDate": sum(machine.has_condition("UpToDate") for machine in machines),
    }


def _update_status(world: ClusterState, machine_set: MachineSetRecord, fields: Mapping[str, object]) -> None:
    """Merge `fields` into the status, and publish a new resourceVersion if that changes it."""
    status = {**machine_set.status, **fields}
    if status != machine_set.status:
        machine_set.status = status
        world.touch(machine_set)


def may_join_during_upgrade(pool: PoolRecord) -> bool:
    """Return whether the MachineDeployment's annotation, which its MachineSets inherit, skips ControlPlaneIsStable."""
    return STABLE_CONTROL_PLANE in pool.annotations.get(SKIP_CHECKS, "").split(",")


def _find_preflight_failure(world: ClusterState, machine_set: MachineSetRecord) -> str:
    """Return the message of the failing MachineSet preflight check, or "" if Machines may be created.

    The checks fail while the control plane is upgrading or is on a lower minor version. kubeadm needs the same one.
    """
    control_plane = world.control_plane
    control_plane_version = control_plane.template.version
    running_version = control_plane.status.get("version", control_plane_version)
    upgrading = running_version != control_plane_version
    if upgrading and not may_join_during_upgrade(machine_set.deployment):
        return (
            f"{control_plane.kind} {world.namespace}/{control_plane.name} is upgrading "
            '("ControlPlaneIsStable" preflight check failed)'
        )

    set_version = machine_set.template.version
    # Cluster API prints the versions without their leading "v".
    versions = f"MachineSet version ({set_version[1:]}) and ControlPlane version ({control_plane_version[1:]})"
    if _minor(set_version) > _minor(control_plane_version):
        return (
            f"{versions} do not conform to the "
            "kubernetes version skew policy as MachineSet version is higher than ControlPlane version "
            '("KubernetesVersionSkew" preflight check failed)'
        )
    uses_kubeadm = machine_set.deployment.bootstrap_kind == "KubeadmConfig"
    if uses_kubeadm and _minor(set_version) != _minor(control_plane_version):
        return (
            f"{versions} do not conform to kubeadm "
            "version skew policy as kubeadm only supports joining with the same major+minor version as the control "
            'plane ("KubeadmVersionSkew" preflight check failed)'
        )
    return ""


def _minor(version: str) -> int:
    return int(version.split(".")[1])


class _DeletionPriority(IntEnum):
    """The groups of a MachineSet's machines, in the order in which they are deleted."""

    DELETING = auto()
    ANNOTATED = auto()
    UNHEALTHY = auto()
    HEALTHY = auto()


def deletion_order(machines: list[MachineRecord]) -> list[MachineRecord]:
    """Return the machines in the deletion order of Cluster API's machineset_deletion_order.go.

    Deleting machines come first, then those annotated for deletion, then unhealthy ones, and then the rest by the
    pool's policy. A Node that is Unknown, as after a power loss, counts as healthy.
    """
    return sorted(machines, key=_deletion_sort_key)


def _deletion_sort_key(machine: MachineRecord) -> tuple[_DeletionPriority, int, str]:
    priority = _deletion_priority(machine)
    age_rank = 0  # unless the pool's policy applies, the name decides
    if priority is _DeletionPriority.HEALTHY:
        created_at = int(machine.created_at.timestamp())
        if machine.pool.deletion_order == "Oldest":
            age_rank = created_at
        elif machine.pool.deletion_order == "Newest":
            age_rank = -created_at
    return priority, age_rank, machine.name


def _deletion_priority(machine: MachineRecord) -> _DeletionPriority:
    if machine.deleted is not None:
        return _DeletionPriority.DELETING
    if DELETE_MACHINE in machine.annotations:
        return _DeletionPriority.ANNOTATED
    if not machine.has_node_ref or machine.conditions["NodeHealthy"].status == "False":
        return _DeletionPriority.UNHEALTHY
    if machine.has_condition("HealthCheckSucceeded", "False"):
        return _DeletionPriority.UNHEALTHY
    return _DeletionPriority.HEALTHY
