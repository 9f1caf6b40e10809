"""Enforce mode for a commit that is not applied yet: which clusters are gated, and what starts their rollout."""

from collections.abc import Iterable

from guards.flags import BadInput
from guards.kube.access import CLUSTER, WORKFLOW_TEMPLATE_KIND
from guards.kube.capi.control_planes.registry import POOL_KINDS
from guards.kube.errors import Malformed
from guards.kube.ports import Object
from guards.naming import WORKFLOW_TEMPLATE
from guards.parameters import Scope
from workflows.manifests.applied import CONFIG_MAP, applied_values
from workflows.plan.changes import Place, place_of
from workflows.status.insight import Insight, Level
from workflows.terminal.program import MODULE
from workflows.verify.rules.parallel import gated
from workflows.verify.tree import Tree


def enforced(after: Tree, before: Tree, places: Iterable[Place]) -> dict[Place, tuple[str, ...]]:
    """Return the worker order of each gated cluster. A gate added by the same commit may be applied too late."""
    both = _gated_places(after) & _gated_places(before)
    return {place: _worker_order(after, place) for place in places if place in both}


def _gated_places(tree: Tree) -> set[Place]:
    return {
        place_of(tree, (applier, item))
        for applier, item in tree.judged
        if (item.is_a(CLUSTER) or item.kind in POOL_KINDS) and gated(tree, applier, item)
    }


def _worker_order(tree: Tree, place: Place) -> tuple[str, ...]:
    found = [item for applier, item in tree.judged if applier.realm == place.realm]

    def config_map(name: str) -> Object | None:
        return next((item.plain for item in found if item.is_a(CONFIG_MAP) and item.name == name), None)

    for item in found:
        if item.is_a(WORKFLOW_TEMPLATE_KIND) and item.name == WORKFLOW_TEMPLATE:
            try:
                values = applied_values(item.plain, place.namespace or "default", place.cluster, config_map)
            except (BadInput, Malformed):
                continue
            if order := values.get("workerOrder"):
                return tuple(order.split(","))
    return ()


def how_it_starts(namespace: str, cluster: str, scopes: Iterable[Scope]) -> Insight:
    """`scopes`: of the pools that the commit changes."""
    submit = f"{MODULE} submit --cluster {cluster}" + (f" --cluster-namespace {namespace}" if namespace else "")
    impact = "The control plane goes first. Its change triggers a run; if events are disabled, submit one."
    held = "machine"
    if Scope.CONTROL_PLANE not in scopes:
        held = "worker"  # the commit may also change an unsupported control plane, which is not gated
        impact, submit = "A change of workers alone triggers no run: submit one.", f"{submit} --scope workers"
    what = f"{cluster} is in enforce mode: after the sync, each {held} is held until a run permits its removal"
    return Insight(level=Level.INFO, what=what, impact=impact, commands=(f"{submit} --watch",))
