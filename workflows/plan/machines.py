"""Checks for control planes made of standalone Machine objects.

With no control-plane controller, nothing protects their etcd quorum.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence

from guards.core.wording import few
from guards.parameters import Scope
from workflows.live.insight import Insight, Level
from workflows.plan.changes import Place, place_of
from workflows.plan.commit import Removal
from workflows.verify.objects import Object
from workflows.verify.rules.pruned import has_machines
from workflows.verify.tree import Tree

MACHINE = "Machine"
CONTROL_PLANE_LABEL = "cluster.x-k8s.io/control-plane"


def is_control_plane_machine(item: Object) -> bool:
    return (
        item.is_machine_kind and item.kind == MACHINE and CONTROL_PLANE_LABEL in item.root.entries("metadata", "labels")
    )


def lost_members(after: Tree, removals: Mapping[Place, Sequence[Removal]]) -> Iterator[Insight]:
    """Yield a warning or an error for each cluster in which the commits delete control-plane Machines that no
    controller manages.

    It is a warning if one Machine is deleted and at least three remain. It is an error if several are deleted or fewer
    than three remain. Nothing is reported if the whole Cluster is deleted.
    """
    kept = [(place_of(after, each), each[1]) for each in after.judged if has_machines(each[1])]
    members = Counter(place for place, item in kept if is_control_plane_machine(item))
    for place in sorted(removals.keys() & {place for place, _ in kept}):
        machines = (each for each in removals[place] if each.kind == MACHINE and each.scope is Scope.CONTROL_PLANE)
        if gone := [each.name for each in machines if each.deleted]:
            yield Insight(
                level=Level.ERROR if len(gone) > 1 or members[place] < 3 else Level.WARNING,
                rule="control-plane-size",
                what=f"Control-plane Machine {few(gone)}: deleted without a permit, and {members[place]} would remain",
                impact="Delete one per commit, keep 3 or more, and remove its etcd member yourself.",
            )
