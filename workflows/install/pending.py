"""Decide whether the gate of a cluster may be removed.

While the gate holds a change, such as a new Kubernetes version, Cluster API keeps retrying it. If `uninstall`
removed the gate then, the control plane and every worker pool could each lose a machine at the same time.
"""

from guards.core.model import Snapshot
from guards.core.rollout.tracking.completion import describe_unfinished


def describe_pending_changes(snapshot: Snapshot) -> list[str]:
    """Return why machines might be removed once the gate is gone. Empty only if the cluster is known to be at rest."""
    scopes = sorted({pool.scope for pool in snapshot.pools})
    reasons = describe_unfinished(snapshot, scopes)
    if not snapshot.pools:
        reasons.append("no pool was found")

    paused_objects = ["the Cluster"] if snapshot.cluster.paused else []
    for pool in snapshot.pools:
        paused_objects += pool.paused_object_names
        if pool.deleting:
            reasons.append(f"{pool} is being deleted")

    # A paused controller does not report that its machines are outdated.
    reasons += [f"{name} is paused, which can hide a change" for name in paused_objects]
    return reasons
