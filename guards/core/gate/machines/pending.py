"""The test for a pending rollout, for whatever could let one start: `init`, `install`, and the end of a stop.

A pool passes only if it is known to have no machine to replace. It need not be healthy.
"""

from typing import NamedTuple

from guards.core.gate.machines.outdated import outdated_machines_in, pending_topology_change
from guards.core.model import Pool, Snapshot
from guards.core.wording.phrases import join_truncated


class PendingRollout(NamedTuple):
    """Why a pool has, or may have, machines to replace."""

    cause: str  # begins with the object that it concerns
    is_certain: bool


def find_pending_rollout(snapshot: Snapshot, pool: Pool) -> PendingRollout | None:
    """Return None only if the pool is known to have no machine to replace."""
    if outdated := outdated_machines_in(snapshot, pool):
        return PendingRollout(f"{pool}: {len(outdated)} outdated", is_certain=True)
    if change := pending_topology_change(snapshot, pool):
        return PendingRollout(f"{pool}: {change}", is_certain=True)

    # A paused controller does not report that its machines are outdated.
    if paused := ("the Cluster",) if snapshot.cluster.paused else pool.paused_object_names:
        return PendingRollout(f"{join_truncated(paused)}: paused, which can hide a change", is_certain=False)
    if doubts := [*pool.unknown_state_reasons, *pool.unfinished_reasons]:
        return PendingRollout(f"{pool}: {join_truncated(doubts)}", is_certain=False)
    return None
