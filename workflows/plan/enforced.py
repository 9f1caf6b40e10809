"""Predict from git which clusters will be in enforce mode when a commit is applied, and what will
start their rollout.
"""

from collections.abc import Iterable, Mapping

from guards.kube.access import CLUSTER
from guards.kube.capi.control_planes.registry import POOL_KINDS
from guards.parameters import Scope
from guards.shared.cli_hints import cli_hint
from workflows.live.insight import Insight, Level
from workflows.plan.changes import Place, place_of
from workflows.verify.rules.exempt import run_values
from workflows.verify.rules.parallel import gated
from workflows.verify.tree import Tree


def enforced(after: Tree, before: Tree, places: Iterable[Place]) -> dict[Place, tuple[str, ...]]:
    """Return the `workerOrder` setting of each cluster that is in enforce mode both before and after the commits.

    If the commits themselves turn on enforce mode for a cluster, it is left out: its rollout could start before its
    gate is installed.
    """
    both = _gated_places(after) & _gated_places(before)
    return {place: names_in(after, place, "workerOrder") for place in places if place in both}


def _gated_places(tree: Tree) -> set[Place]:
    return {
        place_of(tree, (applier, item))
        for applier, item in tree.judged
        if (item.is_a(CLUSTER) or item.kind in POOL_KINDS) and gated(tree, applier, item)
    }


def values_at(tree: Tree, place: Place) -> Mapping[str, str]:
    """Return a cluster's run parameters from the WorkflowTemplate in the git tree.

    Empty if the tree does not apply that template.
    """
    applier = next((each for each in tree.subjects if each.realm == place.realm), None)
    return run_values(tree, applier, place.namespace, place.cluster) if applier else {}


def names_in(tree: Tree, place: Place, parameter: str) -> tuple[str, ...]:
    """Return the items of one comma-separated run parameter of a cluster, read from the WorkflowTemplate in the git
    tree.
    """
    return tuple(filter(None, values_at(tree, place).get(parameter, "").split(",")))


def how_it_starts(namespace: str, cluster: str, scopes: Iterable[Scope]) -> Insight:
    """Return a note for `plan` that explains whether a run starts automatically in enforce mode or must be submitted.

    `scopes` says whether the commit changes the control plane, the workers or both.
    """
    submit = cli_hint("submit", cluster, namespace or "")
    impact = "The control plane goes first. Its change triggers a run; if the trigger is off, submit one."
    held = "machine"
    if Scope.CONTROL_PLANE not in scopes:
        held = "worker"  # the commit may also change an unsupported control plane, which is not gated
        impact, submit = "A change of workers alone triggers no run: submit one.", f"{submit} --scope workers"
    what = f"{cluster} is in enforce mode: after the sync, each {held} is held until a run permits its removal"
    return Insight(level=Level.INFO, what=what, impact=impact, commands=(f"{submit} --watch",))
