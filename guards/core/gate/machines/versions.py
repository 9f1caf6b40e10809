"""The version checks that Cluster API runs before it creates a worker, but not before it deletes one.

Without a spare machine, a worker is deleted first, and its pool then stays one machine short until these checks pass.
Source: internal/controllers/machineset/machineset_preflight.go, enabled since Cluster API 1.9.
"""

import re

from guards.core.model import Pool, Snapshot
from guards.parameters import Scope
from guards.shared.naming import STABLE_CONTROL_PLANE

MAX_KUBELET_SKEW = 3
"""The maximum number of minor versions that a kubelet may be behind the control plane."""


def parse_version_numbers(version: str) -> list[int]:
    """Return a version's numeric components, so that v1.9.0 sorts before v1.10.0."""
    return [int(number) for number in re.findall(r"\d+", version)]


def waits_for_control_plane(snapshot: Snapshot, workers: Pool) -> bool:
    """Return whether Cluster API creates no machine for this MachineDeployment until the control plane is upgraded."""
    if not needs_stable_control_plane(workers):
        return False
    for control_plane in snapshot.pools_in_scope(Scope.CONTROL_PLANE):
        target_version = parse_version_numbers(control_plane.version)
        for machine in snapshot.machines_in_pool(control_plane):
            if machine.version and parse_version_numbers(machine.version) < target_version:
                return True
    return False


def needs_stable_control_plane(workers: Pool) -> bool:
    """Return whether Cluster API delays creating this pool's machines during a control-plane version change."""
    return workers.scope is Scope.WORKERS and not _skips_check(workers, STABLE_CONTROL_PLANE)


def could_join_now(snapshot: Snapshot, workers: Pool) -> bool:
    """Return whether this pool's version suits every API server of a control plane that is being upgraded."""
    worker_minor = parse_version_numbers(workers.version)[:2]
    for control_plane in snapshot.pools_in_scope(Scope.CONTROL_PLANE):
        if find_blocking_skew(workers, control_plane):
            return False
        # A kubelet must not have a newer minor version than any API server. Cluster API compares only the specs.
        for machine in snapshot.machines_in_pool(control_plane):
            if parse_version_numbers(machine.version)[:2] < worker_minor:
                return False
    return bool(worker_minor)  # False if the workers' version is unknown


def awaits_topology_version(snapshot: Snapshot, workers: Pool) -> bool:
    """Return whether the topology controller has yet to give this MachineDeployment the control plane's version."""
    versions = {pool.version for pool in snapshot.pools_in_scope(Scope.CONTROL_PLANE)}
    return workers.scope is Scope.WORKERS and bool(workers.pending_upgrade_message) and workers.version not in versions


def find_blocking_skew(workers: Pool, control_plane: Pool) -> str | None:
    """Return the version skew that stops Cluster API from ever creating these workers, or None."""
    return describe_version_skew(workers, control_plane.version, str(control_plane))


def describe_version_skew(workers: Pool, version: str, control_plane: str) -> str | None:
    """Return why the workers' version violates the version skew policy if the control plane runs `version`, or None."""
    worker_minor = parse_version_numbers(workers.version)[:2]
    server_minor = parse_version_numbers(version)[:2]
    if not worker_minor or not server_minor:
        return None

    breaks_kubeadm_rule = workers.joins_with_kubeadm and worker_minor != server_minor
    if breaks_kubeadm_rule and not _skips_check(workers, "KubeadmVersionSkew"):
        return f"version is {workers.version}, kubeadm needs the minor version of {control_plane} ({version})"

    breaks_topology_rule = workers.is_topology_managed and workers.version != version
    if breaks_topology_rule and not _skips_check(workers, "ControlPlaneVersionSkew"):
        return f"version is {workers.version}, must be {version} like {control_plane} under a ClusterClass"
    if _skips_check(workers, "KubernetesVersionSkew"):
        return None
    if worker_minor > server_minor:
        return f"version is {workers.version}, must not be newer than {version} of {control_plane}"

    is_same_major = worker_minor[0] == server_minor[0]
    if is_same_major and server_minor[1] - worker_minor[1] > MAX_KUBELET_SKEW:
        limit = f"must be at most {MAX_KUBELET_SKEW} minor versions behind"
        return f"version is {workers.version}, {limit} {version} of {control_plane}"
    return None


def _skips_check(workers: Pool, check: str) -> bool:
    """Return whether the MachineDeployment tells Cluster API to skip this preflight check."""
    return check in workers.skipped_preflight_checks or "All" in workers.skipped_preflight_checks
