"""Apply the rules of `verify` to the clusters that a range rolls out, and keep what those rollouts need.

Suppose that a commit upgrades the control plane, and an untouched worker pool has an unsupported strategy. `verify`
reports that pool, but it is no obstacle to this rollout, so the finding is marked as not relevant.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from guards.kube.access import CLUSTER
from guards.shared.versions import scan_version
from workflows.gitops.changes.enforced import read_run_parameters
from workflows.gitops.changes.focus import split_by_cluster
from workflows.gitops.changes.model import PoolChange
from workflows.gitops.clusters import references
from workflows.gitops.clusters.pairs import ClusterKey
from workflows.gitops.findings import Severity, VerifyFinding
from workflows.gitops.rules import (
    appliers,
    dangling_references,
    health_checks,
    host_templates,
    pools,
    run_settings,
    spelling,
    successors,
    sync_order,
)
from workflows.gitops.rules.gate import is_gated
from workflows.gitops.rules.rule_sets import Rule
from workflows.gitops.tree import Tree

ROLLOUT_RULES: tuple[Rule, ...] = (
    appliers.check_cluster_classes,
    spelling.check_api_versions,
    pools.check_pools,
    sync_order.check_apply_order,
    health_checks.check_startup_timeouts,
    dangling_references.check_references,
    host_templates.check_server_refs,
    successors.check_successors,
    run_settings.check_kept_disks,
    run_settings.check_windows,
)
STRATEGY_RULE_IDS = ("strategy", "max-surge", "max-unavailable", "control-plane-size")
"""IDs of the rollout strategy rules, which are ignored for a pool that replaces no machines."""


class CandidateFinding(NamedTuple):
    """A finding about the repository after a range, and what it means for that range.

    `verify` prints the finding as it is. `plan` prints `for_range`, so it can show less, but never more.
    """

    finding: VerifyFinding
    is_relevant: bool  # whether the range causes it, or a rollout that the range starts needs it fixed
    is_tolerated: bool = False  # whether the range is feasible even if it is an error

    @property
    def for_range(self) -> VerifyFinding | None:
        if not self.is_relevant:
            return None
        if self.is_tolerated and self.finding.severity is Severity.ERROR:
            return replace(self.finding, severity=Severity.WARNING)
        return self.finding


def verify_rollouts(after: Tree, rollouts: Mapping[ClusterKey, Sequence[PoolChange]]) -> Iterator[CandidateFinding]:
    """Yield each finding about a cluster that rolls out, with whether the rollout needs it fixed."""
    for cluster_key, cluster_tree in split_by_cluster(after, rollouts):
        rolling_pools = {change.pool.name for change in rollouts[cluster_key]}
        idle_objects = _idle_objects(cluster_tree, rolling_pools)
        has_runs = _has_runs(after, cluster_key, cluster_tree)

        rules = list(ROLLOUT_RULES)
        if any(_changes_minor_version(change) for change in rollouts[cluster_key]):
            rules.append(sync_order.check_sync_deadlock)

        for rule in rules:
            for finding in rule(cluster_tree):
                is_rolling_pool = finding.object_name in rolling_pools
                is_unused_strategy = finding.rule in STRATEGY_RULE_IDS and not is_rolling_pool
                is_idle = finding.subject in idle_objects and rule is not sync_order.check_sync_deadlock
                # Sync waves matter only to a run.
                is_unused_wave = rule is sync_order.check_apply_order and not has_runs
                is_irrelevant = is_unused_strategy or is_idle or is_unused_wave
                yield CandidateFinding(finding, is_relevant=not is_irrelevant)


def _has_runs(tree: Tree, cluster_key: ClusterKey, cluster_tree: Tree) -> bool:
    """Return whether the tree applies the WorkflowTemplate or the gate for the cluster that `cluster_tree` selects."""
    if read_run_parameters(tree, cluster_key):
        return True
    for applier, manifest in cluster_tree.checked_objects:
        if manifest.is_pool and is_gated(tree, applier, manifest):
            return True
    return False


def _idle_objects(cluster_tree: Tree, rolling_pools: Collection[str]) -> set[str]:
    """Return the pools that keep their machines, and the templates that only those use."""
    needed_objects: set[str] = set()
    idle_objects: set[str] = set()
    for applier, manifest in cluster_tree.checked_objects:
        if not manifest.is_pool:
            continue
        names = {str(manifest)}
        for _, target in references.resolve_references(cluster_tree, applier, manifest):
            if not target.is_kind(CLUSTER):
                names.add(str(target))
        if manifest.name in rolling_pools:
            needed_objects |= names
        else:
            idle_objects |= names
    return idle_objects - needed_objects


def _changes_minor_version(change: PoolChange) -> bool:
    return scan_version(change.old_version).minor != scan_version(change.pool.version).minor
