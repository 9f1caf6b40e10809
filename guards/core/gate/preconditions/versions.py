"""The preconditions on Kubernetes versions: the changes that a control plane and its kubelets support.

They need only the snapshot. `guards.judge.versions` applies the same rules to the files of a commit.
"""

from collections.abc import Collection, Iterator
from typing import NamedTuple

from guards.core.gate.machines.versions import (
    MAX_KUBELET_SKEW,
    awaits_topology_version,
    find_blocking_skew,
    is_late_revert,
    is_older,
    minor_of,
    versions_in_service,
    workers_in_service,
)
from guards.core.model import Machine, Pool, Snapshot
from guards.core.outcomes import PreconditionOutcome, Status
from guards.core.wording.phrases import join_machine_names
from guards.parameters import Scope
from guards.shared.messages.remedies import safe_remedy
from guards.shared.messages.rules import RuleId
from guards.shared.versions import scan_version


class VersionViolation(NamedTuple):
    """A version change that Kubernetes does not support."""

    rule: RuleId
    cause: str
    fix_message: str


def version_outcomes(snapshot: Snapshot, pool: Pool) -> Iterator[PreconditionOutcome]:
    """Yield a failed precondition for each version rule that forbids rolling the pool out to its target version."""
    find_violations = _control_plane_violations if pool.scope is Scope.CONTROL_PLANE else _worker_violations
    for rule, cause, fix in find_violations(snapshot, pool):
        remedy = safe_remedy(fix)
        yield PreconditionOutcome(
            rule, Status.FAILED, pool_reference=pool.reference, object_name=pool.name, message=cause, remedies=(remedy,)
        )


def check_version_change(running: Collection[str], target_version: str) -> VersionViolation | None:
    """Return the rule, the cause and the fix if the control plane cannot change to `target_version`.

    `running` holds the versions that its machines run now. Going back to the oldest minor version among them is always
    allowed.
    """
    valid = [version for version in running if minor_of(version) is not None]
    oldest = min(valid, key=scan_version, default="")
    oldest_minor = minor_of(oldest)
    target_minor = minor_of(target_version)
    if oldest_minor is None or target_minor is None:
        return None
    change = f"{oldest} → {target_version}"
    if target_minor > oldest_minor.add_minors(1):
        cause = f"{change} skips a Kubernetes minor version, and API servers may differ by one at most"
        fix = f"set the version to {oldest_minor.add_minors(1).tag} in git, and complete that rollout first"
        return VersionViolation("minor-skip", cause, fix)
    if target_minor < oldest_minor:
        cause = f"{change} is a downgrade across a Kubernetes minor version"
        cause += ", which etcd and the API server do not support"
        return VersionViolation("downgrade", cause, f"set the version back to {oldest_minor.tag} in git")
    return None


def _control_plane_violations(snapshot: Snapshot, pool: Pool) -> Iterator[VersionViolation]:
    """Yield a violation for an unsupported version step, and for workers that would fall too far behind."""
    target_minor = minor_of(pool.version)
    if target_minor is None:
        return
    running_versions = versions_in_service(snapshot, pool)
    workers = workers_in_service(snapshot)

    violation = check_version_change(running_versions, pool.version)
    if violation and not is_late_revert(pool, target_minor, running_versions, workers):
        yield violation

    is_upgrade = any(is_older(version, target_minor) for version in running_versions)
    oldest_kubelet = target_minor.add_minors(-MAX_KUBELET_SKEW)
    too_old = [worker for worker in workers if is_older(worker.version, oldest_kubelet)]
    if is_upgrade and too_old:
        yield _kubelet_skew_violation(too_old, pool.version)


def _kubelet_skew_violation(workers: list[Machine], target_version: str) -> VersionViolation:
    example = workers[0]
    owner = f"MachineDeployment {example.pool}" if example.pool else "without a pool"
    cause = (
        f"the kubelet of {join_machine_names(workers)} ({example.version}, {owner}) "
        f"would be more than {MAX_KUBELET_SKEW} minor versions behind {target_version}"
    )
    fix = "revert the control plane's version in git, and upgrade the workers first"
    return VersionViolation("kubelet-skew", cause, fix)


def _worker_violations(snapshot: Snapshot, pool: Pool) -> Iterator[VersionViolation]:
    """Yield a violation if the workers' version differs too much from the control plane's."""
    if awaits_topology_version(snapshot, pool):
        return
    for control_plane in snapshot.pools_in_scope(Scope.CONTROL_PLANE):
        if skew := find_blocking_skew(pool, control_plane):
            cause = f"{skew}, or Cluster API creates no replacement"
            yield VersionViolation("version-skew", cause, f"correct the version of {pool} in git")
