"""Apply the rules of `verify` to the clusters that a range rolls out, and keep what those rollouts need.

Suppose that a commit upgrades the control plane, and an untouched worker pool has an unsupported strategy. `verify`
reports that pool, but it is no obstacle to this rollout, so the finding is marked as not relevant.
"""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import NamedTuple

from guards.core.gate.machines.versions import numbers
from guards.kube.access import CLUSTER
from workflows.plan.changes import Place
from workflows.plan.commit import Change
from workflows.plan.enforced import values_at
from workflows.plan.focus import focused
from workflows.verify.findings import Finding
from workflows.verify.judge import Rule
from workflows.verify.rules import appliers, health, health_checks, hosts, pools, references, successors, waves
from workflows.verify.rules.gate import gated
from workflows.verify.tree import Tree

RULES: tuple[Rule, ...] = (
    appliers.unread,
    pools.pools,
    waves.waves,
    health_checks.health_checks,
    references.references,
    hosts.server_reference,
    successors.rules,
)
OF_A_STRATEGY = ("strategy", "max-surge", "max-unavailable", "control-plane-size")
"""IDs of the rollout strategy rules, which are ignored for a pool that replaces no machines."""


class Candidate(NamedTuple):
    """A finding of `verify`. A plan shows it if it is relevant to the range, and otherwise only counts it."""

    finding: Finding
    is_relevant: bool


def of_rollouts(after: Tree, rollouts: Mapping[Place, Sequence[Change]]) -> Iterator[Candidate]:
    """Yield each finding about a cluster that rolls out, with whether the rollout needs it fixed."""
    for cluster_key, cluster_tree in focused(after, rollouts):
        rolling_pools = {change.pool.name for change in rollouts[cluster_key]}
        idle = _idle_objects(cluster_tree, rolling_pools)
        has_runs = _has_runs(after, cluster_key, cluster_tree)

        rules = list(RULES)
        if any(_changes_minor_version(change) for change in rollouts[cluster_key]):
            rules.append(health.health)

        for rule in rules:
            for finding in rule(cluster_tree):
                is_unused_strategy = finding.rule in OF_A_STRATEGY and name_in(finding) not in rolling_pools
                is_idle = finding.object in idle and rule is not health.health
                is_unused_wave = rule is waves.waves and not has_runs  # sync waves matter only to a run
                is_irrelevant = is_unused_strategy or is_idle or is_unused_wave
                yield Candidate(finding, is_relevant=not is_irrelevant)


def _has_runs(tree: Tree, cluster_key: Place, cluster_tree: Tree) -> bool:
    """Return whether the tree applies the WorkflowTemplate or the gate for the cluster that `cluster_tree` selects."""
    if values_at(tree, cluster_key):
        return True
    return any(gated(tree, applier, item) for applier, item in cluster_tree.judged if item.is_pool)


def _idle_objects(cluster_tree: Tree, rolling_pools: Collection[str]) -> set[str]:
    """Return the pools that keep their machines, and the templates that only those use."""
    needed: set[str] = set()
    idle: set[str] = set()
    for applier, item in cluster_tree.judged:
        if not item.is_pool:
            continue
        names = {str(item)}
        for _, target in references.referred(cluster_tree, applier, item):
            if not target.is_a(CLUSTER):
                names.add(str(target))
        if item.name in rolling_pools:
            needed |= names
        else:
            idle |= names
    return idle - needed


def name_in(finding: Finding) -> str:
    """Return the name of the finding's object, without its kind and namespace."""
    return re.split("[ /]", finding.object)[-1]


def _changes_minor_version(change: Change) -> bool:
    """Return whether the change moves to another Kubernetes minor version."""
    return numbers(change.before)[:2] != numbers(change.pool.version)[:2]
