"""Extract the part of the RunState that is persisted in the Lease, and restore it in the next pod.

A run outlives its pods in two ways. After a *restart*, the new pod continues with all that `extract_persisted_state`
has saved. A *suspension* of the Workflow, as for an approval, is planned and may last days, so `state_for_suspension`
keeps much less. In both cases, the next pod begins with `restore_run_state`.

Each field of RunState declares in its metadata how it is treated:

    persisted      it is saved in the Lease
    whole_run      it also outlasts a suspension
    volatile       it changes at every poll, so it is saved only along with another change
    server_time    its timestamps use the API server's clock, and not the pod's
"""

from collections.abc import Mapping
from dataclasses import fields, is_dataclass, replace
from datetime import datetime, timedelta
from typing import Any

from guards.core.observations import LifecycleStage
from guards.core.run_state import RunState
from guards.core.verdict import Wait

MAX_RESTART_GAP = timedelta(minutes=5)
"""The most time that a pod restart can add to a run's timers.

The restart is measured from the old pod's last Lease renewal to the new pod's first poll.
"""
CLOCK_TOLERANCE = timedelta(seconds=30)
"""The tolerated clock difference between a restarted pod and the run's previous pod.

If the last Lease renewal is further in the future than this, the two clocks are assumed to disagree.
"""
OPEN_ENDED_SUSPENSION = timedelta(days=14)
"""How long the CapiRolloutHeld alert treats a run as active while the run is suspended, waiting for an operator.

Such a suspension has no end time, so this length is assumed.
"""


_PERSISTED_FIELDS = [field for field in fields(RunState) if field.metadata["persisted"]]
_WHOLE_RUN_FIELD_NAMES = [field.name for field in _PERSISTED_FIELDS if field.metadata["whole_run"]]
_STABLE_FIELD_NAMES = [field.name for field in _PERSISTED_FIELDS if not field.metadata["volatile"]]
_POD_CLOCK_FIELD_NAMES = [field.name for field in _PERSISTED_FIELDS if not field.metadata["server_time"]]


def state_for_suspension(run_state: RunState, wait: Wait, now: datetime) -> RunState:
    """Return the part of the run state that is kept while the Workflow is suspended, such as its counters.

    The pod that starts after the suspension evaluates the machines from scratch.
    """
    resumes_at = wait.until
    if resumes_at is None:
        resumes_at = now + OPEN_ENDED_SUSPENSION
    kept_state = _keep_whole_run_fields(run_state)
    return replace(kept_state, suspension_count=run_state.suspension_count + 1, suspended_until=resumes_at)


def state_after_wait_step(run_state: RunState, now: datetime) -> RunState:
    """Return the run state to save when the Workflow's `wait` step exits.

    The run's next pod restores this state, even if that pod is a retry of the `wait` step.
    """
    return replace(
        _keep_whole_run_fields(run_state),
        suspended_approval_id=run_state.suspended_approval_id,
        suspended_until=now,  # so that `restore_run_state` does not treat the next pod as a restart
    )


def _keep_whole_run_fields(run_state: RunState) -> RunState:
    """Return a run state in which only the fields that outlast a suspension have kept their values."""
    return RunState(**{name: getattr(run_state, name) for name in _WHOLE_RUN_FIELD_NAMES})


def extract_persisted_state(run_state: RunState) -> RunState:
    """Return the part of the run state that a restarted pod could not rebuild from the cluster.

    A machine's milestone (how far it has come) is included only while it is starting, deleting or down.
    """
    values: dict[str, Any] = {field.name: getattr(run_state, field.name) for field in _PERSISTED_FIELDS}
    values["milestones"] = {}
    for uid, milestone in run_state.milestones.items():
        is_starting_or_deleting = milestone.stage != LifecycleStage.READY
        if is_starting_or_deleting or uid in run_state.down_since:
            values["milestones"][uid] = milestone
    return RunState(**values)


def is_same_state(one: RunState, other: RunState) -> bool:
    """Return whether two persisted run states are equal, ignoring the fields that change at every poll."""
    return all(getattr(one, name) == getattr(other, name) for name in _STABLE_FIELD_NAMES)


def restore_run_state(run_state: RunState, renewed_at: datetime, now: datetime) -> RunState:
    """Return the saved run state for a new pod, with its timers corrected for the gap since the last Lease renewal.

    A change of the API server's clock can make that gap negative or very long. The saved timestamps are shifted so that
    it counts as between zero and `MAX_RESTART_GAP`. Such a gap also resets the measured ages of objects, and how long
    machines have been unreachable.

    For example, after a gap of an hour, the timestamps move 55 minutes forward, so each timer advances by 5 minutes.
    """
    if run_state.suspended_until is not None:  # the gap was planned, so it counts in full
        return replace(run_state, suspended_until=None)

    gap = now - renewed_at
    capped_gap = min(max(gap, timedelta(0)), MAX_RESTART_GAP)
    if gap == capped_gap:
        return run_state

    shifted = _shift_pod_times(run_state, gap - capped_gap)
    may_have_jumped = gap > MAX_RESTART_GAP or gap < -CLOCK_TOLERANCE
    if may_have_jumped:
        return replace(shifted, last_clock_jump_at=now, talos_unreachable_since={})
    return shifted


def _shift_pod_times(run_state: RunState, offset: timedelta) -> RunState:
    """Add `offset` to the saved timestamps that use the pod's clock. Those of the API server stay as they are."""
    shifted = {name: _shift_timestamps(getattr(run_state, name), offset) for name in _POD_CLOCK_FIELD_NAMES}
    return replace(run_state, **shifted)


def _shift_timestamps(value: Any, offset: timedelta) -> Any:
    """Return `value` with `offset` added to each timestamp, also inside mappings and dataclasses."""
    if isinstance(value, datetime):
        return value + offset
    if isinstance(value, Mapping):
        return {key: _shift_timestamps(entry, offset) for key, entry in value.items()}
    if is_dataclass(value) and not isinstance(value, type):
        shifted = {field.name: _shift_timestamps(getattr(value, field.name), offset) for field in fields(value)}
        return replace(value, **shifted)
    return value
