"""Decide whether the gate of a cluster may be removed. Without it, whatever it holds starts at once."""

from guards.core.model import Snapshot
from guards.core.rollout.tracking.completion import unfinished


def held_changes(snapshot: Snapshot) -> list[str]:
    """Return why machines might be removed once the gate is gone. Empty only if the cluster is known to be at rest."""
    reasons = unfinished(snapshot, sorted({pool.scope for pool in snapshot.pools}))
    if not snapshot.pools:
        reasons.append("no pool was found")
    paused = ["the Cluster"] if snapshot.cluster.paused else []
    for pool in snapshot.pools:
        paused += pool.paused
        if pool.deleting:
            reasons.append(f"{pool} is being deleted")
    # A paused controller does not report that its machines are outdated.
    reasons += [f"{name} is paused, which can hide a change" for name in paused]
    return reasons
