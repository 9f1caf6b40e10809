"""The version checks that Cluster API runs before it creates a worker, but not before it deletes one.

Without a spare machine, a worker is deleted first, and its pool then stays one machine short until these checks pass.
Source: internal/controllers/machineset/machineset_preflight.go, enabled since Cluster API 1.9.
"""

import re

from guards.core.model import Pool, Snapshot
from guards.parameters import Scope
from guards.shared.naming import STABLE_CONTROL_PLANE

OLDEST = 3
"""The maximum number of minor versions that a kubelet may be behind the control plane."""


def numbers(version: str) -> list[int]:
    """Return a version's numeric components, so that v1.9.0 sorts before v1.10.0."""
    return [int(number) for number in re.findall(r"\d+", version)]


def waits_for_control_plane(snapshot: Snapshot, workers: Pool) -> bool:
    """Return whether Cluster API creates no machine for this MachineDeployment until the control plane is upgraded."""
    if not heeds_control_plane(workers):
        return False
    for control_plane in snapshot.pools_of(Scope.CONTROL_PLANE):
        for machine in snapshot.machines_in(control_plane):
            if machine.version and numbers(machine.version) < numbers(control_plane.version):
                return True
    return False


def heeds_control_plane(workers: Pool) -> bool:
    """Return whether Cluster API delays creating this pool's machines during a control-plane version change."""
    return workers.scope is Scope.WORKERS and not _skips(workers, STABLE_CONTROL_PLANE)


def could_join_now(snapshot: Snapshot, workers: Pool) -> bool:
    """Return whether this pool's version suits every API server of a control plane that is being upgraded."""
    wanted = numbers(workers.version)[:2]
    for control_plane in snapshot.pools_of(Scope.CONTROL_PLANE):
        if never_created(workers, control_plane):
            return False
        # A kubelet must not have a newer minor version than any API server. Cluster API compares only the specs.
        if any(numbers(machine.version)[:2] < wanted for machine in snapshot.machines_in(control_plane)):
            return False
    return bool(wanted)


def awaits_version(snapshot: Snapshot, workers: Pool) -> bool:
    """Return whether the topology controller has yet to give this MachineDeployment the control plane's version."""
    versions = {pool.version for pool in snapshot.pools_of(Scope.CONTROL_PLANE)}
    return workers.scope is Scope.WORKERS and bool(workers.pending) and workers.version not in versions


def never_created(workers: Pool, control_plane: Pool) -> str | None:
    """Return the version skew that stops Cluster API from ever creating these workers, or None."""
    return skew(workers, control_plane.version, str(control_plane))


def skew(workers: Pool, version: str, control_plane: str) -> str | None:
    """Return why the workers' version violates the version skew policy if the control plane runs `version`, or None."""
    wanted = numbers(workers.version)[:2]
    served = numbers(version)[:2]
    if not wanted or not served:
        return None
    if workers.joins_with_kubeadm and wanted != served and not _skips(workers, "KubeadmVersionSkew"):
        return f"version is {workers.version}, kubeadm needs the minor version of {control_plane} ({version})"
    if workers.from_topology and workers.version != version and not _skips(workers, "ControlPlaneVersionSkew"):
        return f"version is {workers.version}, must be {version} like {control_plane} under a ClusterClass"
    if _skips(workers, "KubernetesVersionSkew"):
        return None
    if wanted > served:
        return f"version is {workers.version}, must not be newer than {version} of {control_plane}"
    if wanted[0] == served[0] and served[1] - wanted[1] > OLDEST:
        limit = f"must be at most {OLDEST} minor versions behind"
        return f"version is {workers.version}, {limit} {version} of {control_plane}"
    return None


def _skips(workers: Pool, check: str) -> bool:
    return bool({check, "All"} & set(workers.skipped_checks))
