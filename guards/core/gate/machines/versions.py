"""Predict from the versions whether Cluster API creates a new machine, and whether that can join.

Cluster API checks versions before it creates a worker, but not before it deletes one. Without a spare machine, a worker
is deleted first, and its pool then stays one machine short until these checks pass. Source:
internal/controllers/machineset/machineset_preflight.go, enabled since Cluster API 1.9.

`revert_limit` says how far the control plane can go back. `preconditions.versions` refuses a version on these facts.
"""

from guards.core.gate.machines.order import exclude_deleting, sort_by_deletion_order
from guards.core.model import Machine, Pool, Snapshot
from guards.parameters import Scope
from guards.shared.naming import STABLE_CONTROL_PLANE
from guards.shared.releases import TALOS, TALOS_RELEASES
from guards.shared.versions import Version, scan_version

MAX_KUBELET_SKEW = 3
"""The maximum number of minor versions that a kubelet may be behind the control plane."""


def waits_for_control_plane(snapshot: Snapshot, workers: Pool) -> bool:
    """Return whether Cluster API creates no machine for this MachineDeployment until the control plane is upgraded."""
    if not needs_stable_control_plane(workers):
        return False
    for control_plane in snapshot.pools_in_scope(Scope.CONTROL_PLANE):
        target_version = scan_version(control_plane.version)
        for machine in snapshot.machines_in_pool(control_plane):
            if machine.version and scan_version(machine.version) < target_version:
                return True
    return False


def needs_stable_control_plane(workers: Pool) -> bool:
    """Return whether Cluster API delays creating this pool's machines during a control-plane version change."""
    return workers.scope is Scope.WORKERS and not _skips_check(workers, STABLE_CONTROL_PLANE)


def could_join_now(snapshot: Snapshot, workers: Pool) -> bool:
    """Return whether this pool's version suits every API server of a control plane that is being upgraded."""
    worker_minor = scan_version(workers.version).minor
    for control_plane in snapshot.pools_in_scope(Scope.CONTROL_PLANE):
        if find_blocking_skew(workers, control_plane):
            return False
        # A kubelet must not have a newer minor version than any API server. Cluster API compares only the specs.
        for machine in snapshot.machines_in_pool(control_plane):
            if scan_version(machine.version).minor < worker_minor:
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
    worker_minor = scan_version(workers.version).minor
    server_minor = scan_version(version).minor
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


def minor_of(version: str) -> Version | None:
    """Return the minor version; None if the text has fewer than two numbers."""
    numbers = scan_version(version)
    return numbers.minor if len(numbers) > 1 else None


def _released_minor_of(version: str) -> Version | None:
    """Return the minor version; None also for the v0.0 of a development build, whose age is unknown."""
    minor = minor_of(version)
    return None if minor == Version(0, 0) else minor


def versions_in_service(snapshot: Snapshot, pool: Pool) -> list[str]:
    return [machine.version for machine in snapshot.machines_in_pool(pool) if machine.node_name]


def workers_in_service(snapshot: Snapshot) -> list[Machine]:
    return [worker for worker in exclude_deleting(snapshot.machines_in_scope(Scope.WORKERS)) if worker.node_name]


def is_late_revert(pool: Pool, target_minor: Version, running: list[str], workers: list[Machine]) -> bool:
    """Return whether an upgrade is reverted while the last old machine is gone and its successor has not joined.

    All running machines then have the newer version, so only the workers show that this is no downgrade.
    """
    lacks_a_member = len(running) < pool.replicas
    came_from_target = not workers or any(minor_of(worker.version) == target_minor for worker in workers)
    all_run_next_minor = {minor_of(version) for version in running} == {target_minor.add_minors(1)}
    return lacks_a_member and came_from_target and all_run_next_minor


def is_older(version: str, than_minor: Version) -> bool:
    """Return whether the version precedes that minor version. False if it is invalid."""
    minor = _released_minor_of(version)
    return minor is not None and minor < than_minor


def default_etcd_version(talos: Version) -> Version | None:
    """Return the etcd of a minor version of Talos, or None if that is too old. For a newer one, it is a lower bound."""
    release = TALOS_RELEASES.get(min(talos, TALOS.newest))
    return release.etcd if release else None


def members_at_next_join(snapshot: Snapshot, pool: Pool) -> list[Machine]:
    """Return the control-plane machines that are still etcd members when the next new machine joins them."""
    members = sort_by_deletion_order(snapshot, pool, _etcd_members(snapshot, pool))
    leaving_count = max(0, len(members) - pool.replicas + 1)  # none, while a successor has yet to join
    return list(members[leaving_count:] or members)


def _etcd_members(snapshot: Snapshot, pool: Pool) -> list[Machine]:
    machines = exclude_deleting(snapshot.machines_in_pool(pool))
    return [machine for machine in machines if machine.node_name and not machine.is_leaving_etcd]


def revert_limit(snapshot: Snapshot) -> str:
    """Return what to append to the advice to revert, if that could downgrade Kubernetes or etcd on the control plane.

    A snapshot does not show the earlier commit, so the text names what must stay. Any other change, such as a bad
    patch, can be reverted.
    """
    for pool in snapshot.pools_in_scope(Scope.CONTROL_PLANE):
        kubernetes = _oldest_allowed_kubernetes(snapshot, pool)
        talos = _oldest_talos_that_joins(snapshot, pool)
        limits = []
        if kubernetes and (talos or any(is_older(machine.version, kubernetes) for machine in snapshot.machines)):
            limits.append(f"on Kubernetes {kubernetes.tag} or newer")
        if talos:
            limits.append(f"on Talos {talos} or newer with its current etcd, because an older etcd cannot join it")
        if limits:
            return f" (keep the control plane {', and '.join(limits)})"
    return ""


def _oldest_allowed_kubernetes(snapshot: Snapshot, pool: Pool) -> Version | None:
    """Return the minor version below which the rule `downgrade` refuses the control plane. None if it is unknown."""
    running_versions = versions_in_service(snapshot, pool)
    oldest = min(filter(None, map(_released_minor_of, running_versions)), default=None)
    if oldest and is_late_revert(pool, oldest.add_minors(-1), running_versions, workers_in_service(snapshot)):
        return oldest.add_minors(-1)
    return oldest


def _oldest_talos_that_joins(snapshot: Snapshot, pool: Pool) -> str:
    """Return the first Talos with the members' etcd, or "" if nothing suggests that a revert could lead below it.

    The earlier commit may have had an older etcd if a machine still runs such a Talos, or if the members' Talos is the
    first with their etcd.
    """

    def talos_of(machine: Machine) -> Version:
        return scan_version(machine.talos_version).minor

    oldest = min(map(talos_of, _etcd_members(snapshot, pool)), default=Version())
    etcd = default_etcd_version(oldest)
    if etcd is None or etcd == min(release.etcd for release in TALOS_RELEASES.values()):
        return ""
    first = min(talos for talos, release in TALOS_RELEASES.items() if release.etcd == etcd)
    if oldest == first or any(machine.talos_version and talos_of(machine) < first for machine in snapshot.machines):
        return first.tag
    return ""
