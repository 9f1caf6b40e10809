"""Judge the removals and upgrades of a git range, and name the errors that a gate makes harmless for its rollouts."""

from collections.abc import Iterable, Iterator
from dataclasses import replace

from guards.core.gate.machines.versions import needs_stable_control_plane
from guards.core.model import Pool
from guards.core.rollout.rules.strategy import check_pool_strategy
from guards.kube.access import MACHINE_DEPLOYMENT
from guards.parameters import Scope
from guards.shared.canary import pool_key
from guards.shared.located import SourceLocation
from workflows.gitops.changes.enforced import locate_pool
from workflows.gitops.changes.model import ChangesByCluster, PoolChange, PoolReduction
from workflows.gitops.changes.standalone_machines import MACHINE_KIND, MIN_ETCD_MEMBERS, lost_etcd_member_notices
from workflows.gitops.clusters.pairs import ClusterKey, cluster_key_of
from workflows.gitops.findings import NO_PLACE, Severity, VerifyFinding, make_notice
from workflows.gitops.notices import protection
from workflows.gitops.notices.deleted_pools import deleted_pool_notices, emptied_pool_notices
from workflows.gitops.notices.rolling import STRATEGY_RULE_IDS, CandidateFinding
from workflows.gitops.rules.pruned import has_machines
from workflows.gitops.tree import Tree
from workflows.holding.evidence import GateGap

PoolNamesByCluster = dict[ClusterKey, tuple[str, ...]]


def with_tolerated_errors(
    candidates: Iterable[CandidateFinding],
    rollouts: ChangesByCluster,
    gated: PoolNamesByCluster,
    exempt: PoolNamesByCluster,
) -> Iterator[CandidateFinding]:
    """Mark the errors that do not prevent the range's rollouts, because a gate holds the machines.

    The keys of `gated` are the gated clusters. `exempt` has the exempt pools of each cluster.
    """
    postponed_pools: set[str] = set()
    for cluster_key in gated:
        postponed_pools.update(_postponed_pools(rollouts.get(cluster_key, []), exempt[cluster_key]))
    all_gated = all(cluster_key in gated for cluster_key in rollouts)

    for candidate in candidates:
        finding = candidate.finding
        is_strategy_error = finding.severity is Severity.ERROR and finding.rule in STRATEGY_RULE_IDS
        is_deployment = finding.object_kind == MACHINE_DEPLOYMENT.name
        if is_strategy_error and is_deployment and finding.object_name in postponed_pools:
            text = f"{finding.description}; a run rolls out the other pools, then fails"
            yield candidate._replace(finding=replace(finding, description=text), is_tolerated=True)
        elif all_gated and finding.rule == "waves":  # at worst, a run must be submitted
            yield candidate._replace(is_tolerated=True)
        else:
            yield candidate


def _postponed_pools(changes: list[PoolChange], exempt: tuple[str, ...]) -> list[str]:
    """Return the changed MachineDeployments with an unsupported strategy, if another changed pool can roll out.

    With the gate, a run rolls out the other pools first, and only then rejects these.
    """
    unsupported = []
    can_other_pool_go_first = False
    for change in changes:
        pool = change.pool
        if pool_key(pool.scope, pool.name) in exempt:
            continue
        if pool.scope is Scope.WORKERS and any(check_pool_strategy(pool)):
            unsupported.append(pool.name)
        else:
            can_other_pool_go_first = True
    if not can_other_pool_go_first:
        return []
    return unsupported


def removal_notices(
    after: Tree,
    before: Tree,
    removals: dict[ClusterKey, list[PoolReduction]],
    gaps: dict[ClusterKey, list[GateGap]],
    exempt: PoolNamesByCluster,
) -> Iterator[VerifyFinding]:
    """Yield what is wrong with deleting these machines, and what `protect` would reject or hold.

    `gaps` has the pools that the gate's admission policy misses, and `exempt` those that are left out on purpose.
    """
    yield from lost_etcd_member_notices(after, removals)

    yield from _protection_and_deletion_notices(after, before, removals, gaps)

    gated_reductions = {}
    for cluster_key, cluster_reductions in removals.items():
        if Scope.CONTROL_PLANE not in exempt[cluster_key]:
            gated_reductions[cluster_key] = cluster_reductions
    yield from _control_plane_size_errors(after, gated_reductions)


def _protection_and_deletion_notices(
    after: Tree, before: Tree, reductions: dict[ClusterKey, list[PoolReduction]], gaps: dict[ClusterKey, list[GateGap]]
) -> Iterator[VerifyFinding]:
    """Yield what `protect` would reject or hold, and then the deleted pools of the clusters without a rejection."""
    admitted_reductions = dict(reductions)
    for cluster_key, notices in protection.protection_notices_from_git(after, before, reductions).items():
        rejections = protection.keep_rejections(notices)
        is_gate_broken = any(gap.contradicts_config for gap in gaps[cluster_key])
        # A broken gate holds nothing, but the rejections come from separate policies and still apply.
        if is_gate_broken:
            yield from rejections
        else:
            yield from notices
        if rejections:  # the machines stay, so a notice that they are deleted would be wrong
            del admitted_reductions[cluster_key]
    yield from deleted_pool_notices(admitted_reductions)
    for cluster_key in sorted(admitted_reductions):
        yield from emptied_pool_notices(admitted_reductions[cluster_key])


def _control_plane_size_errors(
    after: Tree, reductions: dict[ClusterKey, list[PoolReduction]]
) -> Iterator[VerifyFinding]:
    """Yield an error for each control plane that shrinks below three machines, unless its Cluster is deleted too."""
    remaining_clusters = set()
    for applier, manifest in after.checked_objects:
        if has_machines(manifest):
            remaining_clusters.add(cluster_key_of(after, (applier, manifest)))

    for cluster_key in sorted(reductions.keys() & remaining_clusters):
        for reduction in reductions[cluster_key]:
            if reduction.scope is not Scope.CONTROL_PLANE:
                continue
            if reduction.kind == MACHINE_KIND or reduction.deletes_pool:
                continue  # `lost_etcd_member_notices` and `deleted_pool_notices` report these
            if reduction.remaining_count is not None and reduction.remaining_count < MIN_ETCD_MEMBERS:
                pool = f"{reduction.kind} {reduction.name}"
                yield make_notice(
                    Severity.ERROR,
                    "control-plane-size",
                    reduction.place,
                    f"{pool}: {reduction.remaining_count} of its machines would remain, must be 3 or more",
                    impact="With fewer, etcd tolerates no failure and no rollout is possible without a spare machine.",
                )


def version_upgrade_notices(tree: Tree, changes: list[PoolChange], *, gated: bool) -> Iterator[VerifyFinding]:
    """Warn about the workers that the range changes together with the version of their control plane."""
    upgraded_scopes = {change.pool.scope for change in changes if change.old_version != change.pool.version}
    if Scope.CONTROL_PLANE not in upgraded_scopes:
        return
    # The topology controller upgrades its pools only after the control plane.
    pools = [change.pool for change in changes if not change.pool.is_topology_managed]
    if not gated:  # the gate holds the workers until the control plane is done
        for pool in filter(needs_stable_control_plane, pools):
            yield delayed_worker_notice(pool, locate_pool(tree, pool.name))


def delayed_worker_notice(pool: Pool, place: SourceLocation = NO_PLACE) -> VerifyFinding:
    """Warn about an ungated pool whose workers a control-plane upgrade delays.

    Cluster API creates no worker while the control plane is being upgraded, but it still deletes the old one. Without
    the gate, a commit that changes both therefore leaves each worker pool one machine short for the whole upgrade.
    """
    text = f"{pool}: a deleted worker is not replaced until the whole control plane has the new version"
    impact = "One replica is missing until then. To avoid that, change the workers in a later commit."
    return make_notice(Severity.WARNING, "parallel-deployments", place, text, impact=impact)
