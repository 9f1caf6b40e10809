"""Checks for control planes made of standalone Machine objects.

With no control-plane controller, nothing protects their etcd quorum.
"""

from collections.abc import Iterator, Mapping, Sequence

from guards.core.wording.phrases import join_truncated
from guards.parameters import Scope
from guards.shared.naming import CONTROL_PLANE_LABEL
from workflows.gitops.changes.model import PoolReduction
from workflows.gitops.clusters.pairs import ClusterKey, cluster_key_of
from workflows.gitops.findings import Severity, VerifyFinding, make_notice
from workflows.gitops.objects import Object
from workflows.gitops.rules.pruned import has_machines
from workflows.gitops.tree import Tree

MACHINE_KIND = "Machine"
MIN_ETCD_MEMBERS = 3  # the smallest etcd cluster that survives the loss of a member


def is_control_plane_machine(item: Object) -> bool:
    if not item.is_machine_kind or item.kind != MACHINE_KIND:
        return False
    return CONTROL_PLANE_LABEL in item.root.entries("metadata", "labels")


def lost_etcd_member_notices(
    after: Tree, removals: Mapping[ClusterKey, Sequence[PoolReduction]]
) -> Iterator[VerifyFinding]:
    """Report each cluster in which the commits delete control-plane Machines that no controller manages.

    It is a warning if one Machine is deleted and at least three remain, and otherwise an error. Nothing is reported if
    the whole Cluster is deleted.
    """
    members = _count_members(after)
    for cluster_key in sorted(removals.keys() & members.keys()):
        deleted = [removal for removal in removals[cluster_key] if _deletes_a_member(removal)]
        if not deleted:
            continue

        names = join_truncated(removal.name for removal in deleted)
        remaining = members[cluster_key]
        risks_quorum = len(deleted) > 1 or remaining < MIN_ETCD_MEMBERS
        yield make_notice(
            Severity.ERROR if risks_quorum else Severity.WARNING,
            "control-plane-size",
            deleted[0].place,
            f"Control-plane Machine {names}: deleted without a permit, and {remaining} would remain",
            impact="Delete one per commit, keep 3 or more, and remove its etcd member yourself.",
        )


def _count_members(tree: Tree) -> dict[ClusterKey, int]:
    """Return the number of standalone control-plane Machines for every cluster of the tree, even if it is zero."""
    members: dict[ClusterKey, int] = {}
    for applier, item in tree.checked_objects:
        if not has_machines(item):
            continue
        cluster_key = cluster_key_of(tree, (applier, item))
        members.setdefault(cluster_key, 0)
        if is_control_plane_machine(item):
            members[cluster_key] += 1
    return members


def _deletes_a_member(removal: PoolReduction) -> bool:
    return removal.kind == MACHINE_KIND and removal.scope is Scope.CONTROL_PLANE and bool(removal.deleted_count)
