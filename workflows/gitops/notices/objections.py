"""Turn the findings, removals and upgrades of a git range into the errors and warnings of its plan.

A plan says whether this particular rollout can go ahead, so a finding of `verify` may get a lower level here. For
example, sync waves in the wrong order are only a warning if a gate holds the machines anyway.
"""

from collections.abc import Iterable, Iterator
from dataclasses import replace

from guards.core.gate.machines.versions import needs_stable_control_plane
from guards.core.model import Pool
from guards.core.rollout.rules.strategy import check_pool_strategy
from guards.kube.access import MACHINE_DEPLOYMENT
from guards.parameters import Scope
from guards.shared.canary import pool_key
from workflows.gitops.changes.model import ClusterKey, PoolChange, PoolReduction
from workflows.gitops.changes.replacements import cluster_key_of
from workflows.gitops.changes.standalone_machines import MACHINE_KIND, MIN_ETCD_MEMBERS, lost_etcd_member_notices
from workflows.gitops.findings import Severity, VerifyFinding
from workflows.gitops.notices import protection
from workflows.gitops.notices.deleted_pools import deleted_pool_notices, emptied_pool_notices
from workflows.gitops.notices.rolling import STRATEGY_RULE_IDS
from workflows.gitops.rules.pruned import has_machines
from workflows.gitops.tree import Tree
from workflows.holding.evidence import GateGap
from workflows.live.insight import Insight, Level
from workflows.terminal import shell

ChangesByCluster = dict[ClusterKey, list[PoolChange]]
PoolNamesByCluster = dict[ClusterKey, tuple[str, ...]]


def distinct_findings(
    findings: list[VerifyFinding], rollouts: ChangesByCluster, gated: PoolNamesByCluster, exempt: PoolNamesByCluster
) -> list[VerifyFinding]:
    """Return each finding once, and lower to warnings the errors that a gate makes harmless.

    The keys of `gated` are the gated clusters. `exempt` has the exempt pools of each cluster.
    """
    postponed_pools: set[str] = set()
    for cluster_key in gated:
        postponed_pools.update(_postponed_pools(rollouts.get(cluster_key, []), exempt[cluster_key]))
    all_gated = all(cluster_key in gated for cluster_key in rollouts)

    distinct: dict[tuple[str, str | None, str], VerifyFinding] = {}
    for finding in findings:
        # This rule reports the same text for each pool, and the text names them all, so one finding is enough.
        subject = None if finding.rule == "parallel-deployments" else finding.subject
        key = (finding.rule, subject, finding.description)
        distinct.setdefault(key, _adjust_severity(finding, postponed_pools, all_gated=all_gated))
    return list(distinct.values())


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


def _adjust_severity(finding: VerifyFinding, postponed_pools: set[str], *, all_gated: bool) -> VerifyFinding:
    """Lower the finding to a warning if, thanks to the gate, it does not prevent the rollout."""
    # If the sync waves are in the wrong order, the gate still holds the machines. At worst, a run must be submitted.
    if all_gated and finding.rule == "waves":
        return replace(finding, severity=Severity.WARNING)

    is_strategy_error = finding.severity is Severity.ERROR and finding.rule in STRATEGY_RULE_IDS
    is_deployment = finding.object_kind == MACHINE_DEPLOYMENT.name
    if is_strategy_error and is_deployment and finding.object_name in postponed_pools:
        text = f"{finding.description}; a run rolls out the other pools, then fails"
        return replace(finding, severity=Severity.WARNING, description=text)
    return finding


def notice_from_verify_finding(finding: VerifyFinding) -> Insight:
    """Convert a finding of `verify` to a notice that begins with its file and line."""
    place = f"{finding.place.path}:{finding.place.line}"
    is_about_file = finding.subject == finding.place.path  # the full sentence would repeat the path
    text = finding.description if is_about_file else finding.message
    message = shell.escape_non_utf8(f"{place}  {text}")
    return Insight(
        level=Level(finding.severity),
        rule=finding.rule,
        what=message,
        commands=(finding.next_command,),
        runs=(finding.run,) if finding.run else (),
        unchecked_object=shell.escape_non_utf8(finding.unchecked_object),
    )


def removal_notices(
    after: Tree,
    before: Tree,
    removals: dict[ClusterKey, list[PoolReduction]],
    gaps: dict[ClusterKey, list[GateGap]],
    exempt: PoolNamesByCluster,
) -> Iterator[Insight]:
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
) -> Iterator[Insight]:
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


def _control_plane_size_errors(after: Tree, reductions: dict[ClusterKey, list[PoolReduction]]) -> Iterator[Insight]:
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
                yield Insight(
                    level=Level.ERROR,
                    rule="control-plane-size",
                    what=f"{pool}: {reduction.remaining_count} of its machines would remain, must be 3 or more",
                    impact="With fewer, etcd tolerates no failure and no rollout is possible without a spare machine.",
                )


def version_upgrade_notices(changes: list[PoolChange], *, gated: bool) -> Iterator[Insight]:
    """Warn about the workers that the range changes together with the version of their control plane."""
    upgraded_scopes = {change.pool.scope for change in changes if change.old_version != change.pool.version}
    if Scope.CONTROL_PLANE not in upgraded_scopes:
        return
    # The topology controller upgrades its pools only after the control plane.
    pools = [change.pool for change in changes if not change.pool.is_topology_managed]
    yield from delayed_worker_notices(filter(needs_stable_control_plane, pools), gated=gated)


def delayed_worker_notices(waiting_pools: Iterable[Pool], *, gated: bool) -> Iterator[Insight]:
    """Warn about the workers that a control-plane upgrade delays.

    Cluster API creates no worker while the control plane is being upgraded, but it still deletes the old one. Without
    the gate, a commit that changes both therefore leaves each worker pool one machine short for the whole upgrade.
    """
    if gated:
        return  # the gate holds the workers until the control plane is done
    for pool in waiting_pools:
        yield Insight(
            level=Level.WARNING,
            what=f"{pool}: a deleted worker is not replaced until the whole control plane has the new version",
            impact="One replica is missing until then. To avoid that, change the workers in a later commit.",
        )
