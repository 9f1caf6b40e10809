"""The part of a Memory that outlives the pod: taken out to be stored, and taken up by the next one."""

from collections.abc import Mapping
from dataclasses import fields, is_dataclass, replace
from datetime import datetime, timedelta
from typing import Any

from guards.core.memory import Memory, Rank
from guards.core.verdict import Wait

LONGEST_GAP = timedelta(minutes=5)
"""From the last renewal of the Lease to the next pod's first look no more than this counts as time that has passed."""
SHARPEST = timedelta(seconds=30)
"""A next pod that begins so long before the last renewal has another clock than the one before it."""
UNANSWERED = timedelta(days=14)
"""After so long, a run that waits for a person counts as inactive for the CapiRolloutHeld alert."""


def suspended(memory: Memory, wait: Wait, now: datetime) -> Memory:
    """Keep what identifies the run and its counters. The pod after a suspension judges the machines afresh."""
    kept = (
        "started_at", "cluster_uid", "restored", "forgetful", "pinned", "waits", "waiting_since", "waited", "told",
        "held_since", "replaced", "updated_machines", "update_seen_at", "sizes", "arriving", "most_down",
        "replacement_times", "passed", "control_plane_size", "rounds", "rounds_ended",
    )  # fmt: skip
    carried = {name: getattr(memory, name) for name in kept}
    return Memory(**carried, suspensions=memory.suspensions + 1, suspended_until=wait.until or now + UNANSWERED)


def handed_back(memory: Memory, now: datetime) -> Memory:
    """Return what the `wait` step leaves to the next pod, which may be its own retry."""
    kept = suspended(memory, Wait("next", "", until=now), now)
    return replace(kept, suspensions=memory.suspensions, suspended_approval=memory.suspended_approval)


def lasting_part(memory: Memory) -> Memory:
    """All that a restarted pod could not learn again: of milestones only those of machines on their way, or down."""
    kept: dict[str, Any] = {one.name: getattr(memory, one.name) for one in fields(Memory) if one.metadata["lasting"]}
    on_the_way = {
        uid: one for uid, one in memory.milestones.items() if one.rank != Rank.READY or uid in memory.down_since
    }
    return Memory(**{**kept, "milestones": on_the_way})


def same(one: Memory, other: Memory) -> bool:
    """Whether two lasting parts differ in nothing but what every look moves."""
    return all(
        getattr(one, each.name) == getattr(other, each.name)
        for each in fields(Memory)
        if each.metadata["lasting"] and not each.metadata["moves"]
    )


def resumed(memory: Memory, renewed_at: datetime, now: datetime) -> Memory:
    """What the next pod goes on with. All instants move by what does not count of the gap since the last renewal.

    Nobody saw what happened in the gap, and the API server's clock may have been set meanwhile: so a long gap counts as
    LONGEST_GAP, and one that ends before it began as none; ages of objects and silences start anew then.
    """
    if memory.suspended_until is not None:
        return replace(memory, suspended_until=None)
    gap = now - renewed_at
    counted = min(max(gap, timedelta(0)), LONGEST_GAP)
    if gap == counted:
        return memory
    moved = _moved(memory, gap - counted)
    odd = gap > LONGEST_GAP or gap < -SHARPEST
    return replace(moved, ages_since=now, silent_since={}) if odd else moved


def _moved(memory: Memory, by: timedelta) -> Memory:
    ours = [one.name for one in fields(Memory) if one.metadata["lasting"] and not one.metadata["server_time"]]
    return replace(memory, **{name: _shifted(getattr(memory, name), by) for name in ours})


def _shifted(value: Any, by: timedelta) -> Any:
    if isinstance(value, datetime):
        return value + by
    if isinstance(value, Mapping):
        return {key: _shifted(each, by) for key, each in value.items()}
    if is_dataclass(value) and not isinstance(value, type):
        return replace(value, **{one.name: _shifted(getattr(value, one.name), by) for one in fields(value)})
    return value
