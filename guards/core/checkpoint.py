"""Extract the part of the RunState that is persisted in the Lease, and restore it in the next pod."""

from collections.abc import Mapping
from dataclasses import fields, is_dataclass, replace
from datetime import datetime, timedelta
from typing import Any

from guards.core.run_state import Rank, RunState
from guards.core.verdict import Wait

LONGEST_GAP = timedelta(minutes=5)
"""The most time that a pod restart can add to a run's timers.

The restart is measured from the old pod's last Lease renewal to the new pod's first poll.
"""
SHARPEST = timedelta(seconds=30)
"""The tolerated clock difference between a restarted pod and the previous pod of the run.

The new pod may find that the last Lease renewal has a timestamp in the future. If it is more than this far ahead, the
two clocks are assumed to disagree.
"""
UNANSWERED = timedelta(days=14)
"""The assumed length of a suspension that has no end time, because it waits for an operator.

For this long, the CapiRolloutHeld alert treats the suspended run as active.
"""


def suspended(memory: RunState, wait: Wait, now: datetime) -> RunState:
    """Return the part of the run state that is kept while the Workflow is suspended, such as the start time and
    counters.

    The pod that starts after the suspension evaluates the machines from scratch.
    """
    kept = (
        "started_at", "cluster_uid", "restored", "forgetful", "pinned", "waits", "waiting_since", "waited", "told",
        "held_since", "replaced", "updated_machines", "update_seen_at", "sizes", "arriving", "most_down",
        "replacement_times", "passed", "control_plane_size", "rounds", "rounds_ended",
    )  # fmt: skip
    carried = {name: getattr(memory, name) for name in kept}
    return RunState(**carried, suspensions=memory.suspensions + 1, suspended_until=wait.until or now + UNANSWERED)


def handed_back(memory: RunState, now: datetime) -> RunState:
    """Return the run state to save when the `wait` step, which monitors the cluster while the run waits, exits.

    The run's next pod restores this state, even if that pod is a retry of the `wait` step.
    """
    kept = suspended(memory, Wait("next", "", until=now), now)
    return replace(kept, suspensions=memory.suspensions, suspended_approval=memory.suspended_approval)


def lasting_part(memory: RunState) -> RunState:
    """Return the part of the run state that a restarted pod could not rebuild from the cluster.

    The record of each machine's lifecycle stage (`milestones`) is left out for healthy machines. It is kept for those
    that are starting, deleting or down.
    """
    kept: dict[str, Any] = {one.name: getattr(memory, one.name) for one in fields(RunState) if one.metadata["lasting"]}
    on_the_way = {
        uid: one for uid, one in memory.milestones.items() if one.rank != Rank.READY or uid in memory.down_since
    }
    return RunState(**{**kept, "milestones": on_the_way})


def same(one: RunState, other: RunState) -> bool:
    """Return whether two persisted run states are equal, ignoring the fields that change at every poll."""
    return all(
        getattr(one, each.name) == getattr(other, each.name)
        for each in fields(RunState)
        if each.metadata["lasting"] and not each.metadata["moves"]
    )


def resumed(memory: RunState, renewed_at: datetime, now: datetime) -> RunState:
    """Return the saved run state for a new pod, with its timers corrected for the time in which no pod was running.

    That gap is measured from the previous pod's last Lease renewal. It can be very long or negative if the API server's
    clock was changed. The saved timestamps are therefore shifted, so that the gap counts as at least zero and at most
    LONGEST_GAP.

    After such an implausible gap, the run also starts again to measure the age of objects and how long machines have
    been unreachable.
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


def _moved(memory: RunState, by: timedelta) -> RunState:
    ours = [one.name for one in fields(RunState) if one.metadata["lasting"] and not one.metadata["server_time"]]
    return replace(memory, **{name: _shifted(getattr(memory, name), by) for name in ours})


def _shifted(value: Any, by: timedelta) -> Any:
    if isinstance(value, datetime):
        return value + by
    if isinstance(value, Mapping):
        return {key: _shifted(each, by) for key, each in value.items()}
    if is_dataclass(value) and not isinstance(value, type):
        return replace(value, **{one.name: _shifted(getattr(value, one.name), by) for one in fields(value)})
    return value
