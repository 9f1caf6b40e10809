"""Detection of the machines that a commit deletes without replacing them, by scaling a pool down, dropping it from
the applied manifests, or tearing its cluster down.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace

from guards.core.wording import few
from guards.kube.access import CLUSTER, CONTROL_PLANE, MACHINE_DEPLOYMENT
from guards.parameters import Scope
from workflows.live.insight import Insight, Level
from workflows.plan.changes import Place, place_of
from workflows.plan.commit import Removal
from workflows.plan.machines import MACHINE, is_control_plane_machine
from workflows.verify.appliers.pruning import Fate, fate
from workflows.verify.objects import AUTOSCALER, Object, grouped
from workflows.verify.rules import pruned, teardown, topology
from workflows.verify.rules.changes import both
from workflows.verify.rules.losses import teardowns
from workflows.verify.tree import Tree
from workflows.yamls.located import Node

Pools = dict[tuple[str, str], tuple[Scope, int | None]]
"""A mapping from each pool's (kind, name) to its role (control plane or workers) and its replica count.

The count is None if the manifest does not determine it.
"""


def removed(after: Tree, before: Tree) -> dict[Place, list[Removal]]:
    """Return the pools that are scaled down or dropped between two git trees, by cluster, with the
    control plane first.
    """
    found: dict[Place, dict[tuple[str, str], Removal]] = {}
    clusters = _pools_by_cluster(before)
    deleted = *_dropped(after, before, clusters), *_torn_down(after, before, clusters)
    for place, removal in (*_scaled_down(after, before), *deleted):
        found.setdefault(place, {})[removal.kind, removal.name] = removal  # a later entry removes more machines
    return {place: sorted(each.values(), key=lambda one: (one.scope, one.name)) for place, each in found.items()}


def lost_pools(removals: Mapping[Place, list[Removal]]) -> Iterator[Insight]:
    """Yield an error for the pools that are deleted as a whole. The rule `teardown` has one for those it finds."""
    for place in sorted(removals):
        lost = (each for each in removals[place] if each.whole and each.machines != 0 and each.kind != MACHINE)
        for several in grouped((each.why, each) for each in lost if not each.torn_down).values():
            pools = few(f"{each.kind} {each.name}" for each in several)
            yield Insight(
                level=Level.ERROR,
                rule=teardown.RULE,
                what=f"{pools}: the whole pool is deleted at once, and nothing holds that",
                impact=f"{how_to_keep(several[0])}.",
            )


def how_to_keep(removal: Removal) -> str:
    if removal.with_cluster:
        return "Restore the Cluster under its old name, or delete it yourself in order to tear it down"
    if removal.scope is Scope.CONTROL_PLANE:
        return "Restore the control plane under its old name, because it cannot be renamed"
    return "Keep the pool, or scale it to 0 in steps first"


def _scaled_down(after: Tree, before: Tree) -> Iterator[tuple[Place, Removal]]:
    for (applier, item), (_, old) in both(after, before):
        if not pruned.has_machines(item):
            continue
        pools = _pools(item)
        for key, (scope, had) in _pools(old).items():
            if key not in pools:
                removal = Removal(*key, scope, had, 0, f"removed from the topology of Cluster {item.name}", whole=True)
            elif had is not None and (left := _at_most(item, pools[key][1])) is not None and left < had:
                removal = Removal(*key, scope, had, left, f"replicas {had} → {left}")
            else:
                continue
            yield place_of(after, (applier, item)), replace(removal, topology=item.is_a(CLUSTER))


def _dropped(after: Tree, before: Tree, clusters: dict[Place, Pools]) -> Iterator[tuple[Place, Removal]]:
    """Yield each pool whose manifest the commits stop deploying, which may delete its machines.

    The pools of a Cluster that is no longer deployed come last. Deleting a Cluster deletes all its pools, even those
    that are exempt from pruning.
    """
    for applier, item, by in sorted(pruned.dropped(after, before), key=lambda each: each[1].is_a(CLUSTER)):
        place, kept = place_of(before, (applier, item)), not pruned.deletes(applier, item, by)
        if kept:
            why = f"{item} is no longer applied, and {by or 'its applier'} does not prune it"
            if (
                fate(item, applier.by, by) is not Fate.KEPT
                and by
                and by.kind == "Application"
                and not item.is_a(CLUSTER)
            ):
                why += ", because Argo CD prunes nothing that has an owner, and its Cluster owns it"
            why += ": its machines stay until it is deleted"
        elif by is None:
            why = pruned.without_applier(applier, item)
        else:
            why = f"{item} is no longer applied, and {by} prunes it: all its machines are deleted at once"
        pools = clusters[place] if item.is_a(CLUSTER) and not kept else _pools(item)
        for key, (scope, had) in pools.items():
            yield place, Removal(*key, scope, had, None if kept else 0, why, not kept, with_cluster=item.is_a(CLUSTER))


def _torn_down(after: Tree, before: Tree, clusters: dict[Place, Pools]) -> Iterator[tuple[Place, Removal]]:
    """Yield each pool that goes with its Namespace or one of its CRDs, or together with its protection."""
    for each in (one for one in teardowns(after, before) if one.fate is Fate.DELETED):
        why = f"{each.item} is no longer applied: all its machines are deleted at once if it is pruned"
        for applier, item in (one for one in each.losses if pruned.has_machines(one[1])):
            place = place_of(before, (applier, item))
            for key, (scope, had) in (clusters[place] if item.is_a(CLUSTER) else _pools(item)).items():
                yield place, Removal(*key, scope, had, 0, why, whole=True, torn_down=True)


def _pools_by_cluster(tree: Tree) -> dict[Place, Pools]:
    found: dict[Place, Pools] = {}
    for each in (one for one in tree.judged if pruned.has_machines(one[1])):
        found.setdefault(place_of(tree, each), {}).update(_pools(each[1]))
    return found


def _pools(item: Object) -> Pools:
    """Return the pools that an object defines: itself, or those in a Cluster's topology."""
    if not item.is_a(CLUSTER):
        scope = Scope.CONTROL_PLANE if item.group == CONTROL_PLANE or is_control_plane_machine(item) else Scope.WORKERS
        absent = None if _autoscaler(item, "max") else 1
        return {(item.kind, item.name): (scope, _number(item.root.at("spec", "replicas"), absent))}
    found: Pools = {}
    if spec := item.root.at(*topology.TOPOLOGY):
        size = _number(spec.at("controlPlane", "replicas"))
        found["ControlPlane", f"{item.name}-control-plane"] = Scope.CONTROL_PLANE, size
        for kind, field in ((MACHINE_DEPLOYMENT.name, "machineDeployments"), ("MachinePool", "machinePools")):
            for pool in spec.items("workers", field):
                found[kind, f"{item.name}-{pool.text('name')}"] = Scope.WORKERS, _number(pool.at("replicas"))
    return found


def _at_most(item: Object, replicas: int | None) -> int | None:
    """Return the most machines that a pool keeps: `replicas`, or the autoscaler's max-size annotation if `replicas` is
    unset.

    With `replicas` unset, Cluster API keeps the current number up to that maximum.
    """
    return _number(_autoscaler(item, "max")) if replicas is None else replicas


def _autoscaler(item: Object, limit: str) -> Node | None:
    return item.annotation(f"{AUTOSCALER}-{limit}-size")


def _number(node: Node | None, absent: int | None = None) -> int | None:
    if node is None:
        return absent
    return int(node.text()) if node.text().isdecimal() and len(node.text()) < 10 else None
