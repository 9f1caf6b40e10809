"""The simulated checks that a MachineSet must pass before it creates a Machine. Deletions are not checked.

Source: machineset_preflight.go of Cluster API v1.14.
"""

from guards.shared.naming import SKIP_CHECKS, STABLE_CONTROL_PLANE
from guards.simulator.records import MachineSetRecord, PoolRecord
from guards.simulator.state import ClusterState


def may_join_during_upgrade(pool: PoolRecord) -> bool:
    """Return whether the MachineDeployment's annotation, which its MachineSets inherit, skips ControlPlaneIsStable."""
    return STABLE_CONTROL_PLANE in pool.annotations.get(SKIP_CHECKS, "").split(",")


def find_preflight_failure(world: ClusterState, machine_set: MachineSetRecord) -> str | None:
    """Return the message of the failing MachineSet preflight check, or None if Machines may be created.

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
    if machine_set.deployment.bootstrap_kind == "KubeadmConfig" and _minor(set_version) != _minor(
        control_plane_version
    ):
        return (
            f"{versions} do not conform to kubeadm "
            "version skew policy as kubeadm only supports joining with the same major+minor version as the control "
            'plane ("KubeadmVersionSkew" preflight check failed)'
        )
    return None


def _minor(version: str) -> int:
    return int(version.split(".")[1])
