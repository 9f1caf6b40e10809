"""Predict from git which clusters are in enforce mode when a commit is applied, and what starts their rollout.

A gap is a pool that its cluster's gate does not hold. A `Place` identifies a Cluster in the repository.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from guards.core.wording import few
from guards.kube.access import CLUSTER
from guards.kube.capi.control_planes.registry import POOL_KINDS
from guards.parameters import Scope
from guards.shared.cli_hints import cli_hint
from workflows.holding.gaps import Gap
from workflows.live.insight import Insight, Level
from workflows.plan.changes import Place, place_of
from workflows.plan.commit import Change
from workflows.plan.focus import focused
from workflows.verify.rules.exempt import run_values
from workflows.verify.rules.gate import gaps_in, gated
from workflows.verify.tree import Tree


def enforced(after: Tree, before: Tree, gaps: Mapping[Place, list[Gap]]) -> dict[Place, tuple[str, ...]]:
    """Return the `workerOrder` setting of each cluster that is in enforce mode both before and after the commits.

    If the commits themselves turn on enforce mode for a cluster, it is left out: its rollout could start before its
    gate is installed. So is a cluster whose gate misses a pool. `gaps` has the clusters to consider.
    """
    gated_throughout = _clusters_with_gate(after) & _clusters_with_gate(before)
    worker_orders = {}
    for cluster_key in gaps:
        if cluster_key in gated_throughout and not any(gap.is_fault for gap in gaps[cluster_key]):
            worker_orders[cluster_key] = names_in(after, cluster_key, "workerOrder")
    return worker_orders


def gaps_at(tree: Tree, cluster_keys: Collection[Place]) -> dict[Place, list[Gap]]:
    """Return the pools of each of these clusters that its gate does not hold."""
    gaps: dict[Place, list[Gap]] = {cluster_key: [] for cluster_key in cluster_keys}
    for cluster_key, cluster_tree in focused(tree, cluster_keys):
        for applier, item in cluster_tree.judged:
            gaps[cluster_key] += gaps_in(tree, applier, item)
    return gaps


def closed_too_late(after: list[Gap], before: list[Gap], changes: Iterable[Change]) -> Iterator[Insight]:
    """Report a pool that the range both changes and brings under a gate that is installed already.

    GitOps may apply the pool's new spec before the gate's, and the pool then rolls out without permits. `after` and
    `before` are the cluster's gaps at the two ends of the range.
    """
    changed_and_gated = {(change.pool.kind, change.pool.name) for change in changes}
    changed_and_gated -= {(gap.pool.kind, gap.pool.name) for gap in after}
    for gap in before:
        if (gap.pool.kind, gap.pool.name) in changed_and_gated:
            impact = "Its change may be applied first. Sync the gate's change in an earlier commit."
            level = Level.ERROR if gap.is_fault else Level.WARNING
            yield Insight(level=level, rule="gate", what=f"Until this range is applied, {gap}", impact=impact)


def _clusters_with_gate(tree: Tree) -> set[Place]:
    return {
        place_of(tree, (applier, item))
        for applier, item in tree.judged
        if (item.is_a(CLUSTER) or item.kind in POOL_KINDS) and gated(tree, applier, item)
    }


def values_at(tree: Tree, cluster_key: Place) -> Mapping[str, str]:
    """Return a cluster's run parameters from the WorkflowTemplate in the git tree.

    Empty if the tree does not apply that template.
    """
    for applier in tree.subjects:
        if applier.realm == cluster_key.realm:
            return run_values(tree, applier, cluster_key.namespace, cluster_key.cluster)
    return {}


def names_in(tree: Tree, cluster_key: Place, parameter: str) -> tuple[str, ...]:
    """Return the items of one comma-separated run parameter of a cluster."""
    value = values_at(tree, cluster_key).get(parameter, "")
    return tuple(name for name in value.split(",") if name)


def how_it_starts(namespace: str, cluster: str, scopes: Iterable[Scope], gaps: Sequence[Gap]) -> Insight:
    """Return a note for `plan` that explains whether a run starts automatically in enforce mode or must be submitted.

    `scopes` says whether the commit changes the control plane, the workers or both.
    """
    submit = cli_hint("submit", cluster, namespace or "")
    if Scope.CONTROL_PLANE in scopes:
        machine_noun = "machine"
        impact = "The control plane goes first. Its change triggers a run; if the trigger is off, submit one."
    else:
        machine_noun = "worker"  # the commit may also change an unsupported control plane, which is not gated
        impact = "A change of workers alone triggers no run: submit one."
        submit += " --scope workers"

    text = f"{cluster} is in enforce mode: after the sync, each {machine_noun} is held until a run permits its removal"
    if gaps:
        text += f", except in {few(dict.fromkeys(str(gap.pool) for gap in gaps))}"
    return Insight(level=Level.INFO, what=text, impact=impact, commands=(f"{submit} --watch",))
