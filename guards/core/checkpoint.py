"""Carry the RunState through the Lease, to the next pod of a run and to the next run.

A run outlives its pods in two ways. After a *restart*, the new pod continues with all that `extract_persisted_state`
has saved. A *suspension* of the Workflow, as for an approval, is planned and may last days, so `state_for_suspension`
keeps much less. In both cases, the next pod begins with `restore_run_state`. A new run inherits a few fields through
`with_history`.

Each field of RunState and of its records declares in its metadata how it is treated:

    persisted      it is saved in the Lease
    whole_run      it also outlasts a suspension
    volatile       it changes at every poll, so it is saved only along with another change
    server_time    its timestamps use the API server's clock, and not the pod's
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import fields, is_dataclass, replace
from datetime import datetime, timedelta
from operator import attrgetter
from typing import Any

from guards.core.lease_state import LeaseState
from guards.core.observations import LifecycleStage
from guards.core.run_state import RunState, SuspensionState
from guards.core.verdict import Wait

_MAX_RESTART_GAP = timedelta(minutes=5)
"""The most time that a pod restart can add to a run's timers.

The restart is measured from the old pod's last Lease renewal to the new pod's first poll.
"""
CLOCK_TOLERANCE = timedelta(seconds=30)
"""The tolerated clock difference between a restarted pod and the run's previous pod.

If the last Lease renewal is further in the future than this, the two clocks are assumed to disagree.
"""
_OPEN_ENDED_SUSPENSION = timedelta(days=14)
"""How long the CapiRolloutHeld alert treats a run as active while the run is suspended, waiting for an operator.

Such a suspension has no end time, so this length is assumed.
"""

RECORD_TYPES: Mapping[str, Any] = {field.name: field.type for field in fields(RunState) if not field.metadata}
"""The type of each subject's record, by its name in RunState."""
VALUE_FIELDS = [field for owner in (RunState, *RECORD_TYPES.values()) for field in fields(owner) if field.metadata]
"""The fields that hold a value, whether of RunState itself or of one of its records."""

_RECORD_BY_FIELD_NAME = {field.name: record for record, owner in RECORD_TYPES.items() for field in fields(owner)}
_GETTERS = {field.name: attrgetter(field.name) for field in VALUE_FIELDS} | {
    name: attrgetter(f"{record}.{name}") for name, record in _RECORD_BY_FIELD_NAME.items()
}
_PERSISTED_FIELDS = [field for field in VALUE_FIELDS if field.metadata["persisted"]]
_PERSISTED_FIELD_NAMES = [field.name for field in _PERSISTED_FIELDS]
_WHOLE_RUN_FIELD_NAMES = [field.name for field in _PERSISTED_FIELDS if field.metadata["whole_run"]]
_STABLE_FIELD_NAMES = [field.name for field in _PERSISTED_FIELDS if not field.metadata["volatile"]]
_POD_CLOCK_FIELD_NAMES = [field.name for field in _PERSISTED_FIELDS if not field.metadata["server_time"]]


def values_of(run_state: RunState, names: Iterable[str]) -> dict[str, Any]:
    """Return the values of these fields, whichever record holds them."""
    return {name: _GETTERS[name](run_state) for name in names}


def with_values(run_state: RunState, **values: Any) -> RunState:
    """Return the run state with these fields changed, whichever record holds them.

    This is for storage, which treats all records alike. A rule changes only its own record, with `replace`.
    """
    changes: dict[str, Any] = {}
    values_by_record: dict[str, dict[str, Any]] = defaultdict(dict)
    for name, value in values.items():
        if name in _RECORD_BY_FIELD_NAME:
            values_by_record[_RECORD_BY_FIELD_NAME[name]][name] = value
        else:
            changes[name] = value
    for record, record_values in values_by_record.items():
        changes[record] = replace(getattr(run_state, record), **record_values)
    return replace(run_state, **changes)


def state_for_suspension(run_state: RunState, wait: Wait, now: datetime) -> RunState:
    """Return the part of the run state that is kept while the Workflow is suspended, such as its counters.

    The pod that starts after the suspension evaluates the machines from scratch.
    """
    resumes_at = wait.until
    if resumes_at is None:
        resumes_at = now + _OPEN_ENDED_SUSPENSION
    suspension = SuspensionState(suspension_count=run_state.suspension.suspension_count + 1, suspended_until=resumes_at)
    return replace(_keep_only(run_state, _WHOLE_RUN_FIELD_NAMES), suspension=suspension)


def state_after_wait_step(run_state: RunState, now: datetime) -> RunState:
    """Return the run state to save when the Workflow's `wait` step exits.

    The run's next pod restores this state, even if that pod is a retry of the `wait` step.
    """
    # With `suspended_until`, `restore_run_state` does not treat the next pod as a restart.
    suspension = replace(run_state.suspension, suspended_until=now)
    return replace(_keep_only(run_state, _WHOLE_RUN_FIELD_NAMES), suspension=suspension)


def _keep_only(run_state: RunState, names: Iterable[str]) -> RunState:
    return with_values(RunState(run_state.started_at), **values_of(run_state, names))


def extract_persisted_state(run_state: RunState) -> RunState:
    """Return the part of the run state that a restarted pod could not rebuild from the cluster.

    A machine's milestone (how far it has come) is included only while it is starting, deleting or down.
    """
    milestones = {}
    for uid, milestone in run_state.progress.milestones.items():
        is_starting_or_deleting = milestone.stage != LifecycleStage.READY
        if is_starting_or_deleting or uid in run_state.failures.down_since:
            milestones[uid] = milestone
    persisted = _keep_only(run_state, _PERSISTED_FIELD_NAMES)
    return replace(persisted, progress=replace(persisted.progress, milestones=milestones))


def is_same_state(run_state: RunState, other: RunState) -> bool:
    """Return whether two persisted run states are equal, ignoring the fields that change at every poll."""
    return values_of(run_state, _STABLE_FIELD_NAMES) == values_of(other, _STABLE_FIELD_NAMES)


def restore_run_state(run_state: RunState, renewed_at: datetime, now: datetime) -> RunState:
    """Return the saved run state for a new pod, with its timers corrected for the gap since the last Lease renewal.

    A change of the API server's clock can make that gap negative or very long. The saved timestamps are shifted so that
    it counts as between zero and `_MAX_RESTART_GAP`. Such a gap also resets the measured ages of objects, and how long
    machines have been unreachable.

    For example, after a gap of an hour, the timestamps move 55 minutes forward, so each timer advances by 5 minutes.
    """
    if run_state.suspension.suspended_until is not None:  # the gap was planned, so it counts in full
        return with_values(run_state, suspended_until=None)

    gap = now - renewed_at
    capped_gap = min(max(gap, timedelta(0)), _MAX_RESTART_GAP)
    if gap == capped_gap:
        return run_state

    shifted = _shift_pod_times(run_state, gap - capped_gap)
    may_have_jumped = gap > _MAX_RESTART_GAP or gap < -CLOCK_TOLERANCE
    if may_have_jumped:
        return with_values(shifted, last_clock_jump_at=now, talos_unreachable_since={})
    return shifted


def _shift_pod_times(run_state: RunState, offset: timedelta) -> RunState:
    """Add `offset` to the saved timestamps that use the pod's clock. Those of the API server stay as they are."""
    return with_values(run_state, **_shift_timestamps(values_of(run_state, _POD_CLOCK_FIELD_NAMES), offset))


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


def with_history(run_state: RunState, lease_state: LeaseState) -> RunState:
    """Return the run state, extended with data that earlier runs stored in the Lease.

    A new run inherits:

    - how long each pool's replacements took, or else the typical duration from watch mode;
    - the pools whose soak time or health checks are unfinished, but have no replacement record;
    - the hooks that are suspected of making a check fail, because their effect outlasts the run;
    - the workloads that did not work, because a second failure can prevent another comparison;
    - what is known about the API server's clock, and how long machines were seen down;
    - the machines that may hold a last copy, and the hosts that are yet to be wiped.
    """
    if lease_state.run_state:
        run_state = _inherit_from_earlier_run(run_state, lease_state.run_state)
    return with_values(
        run_state,
        replacement_durations={**_typical_durations(lease_state), **run_state.pace.replacement_durations},
        last_copy_names=run_state.damage.last_copy_names.union(lease_state.last_copy_names),
        lacks_last_copies=lease_state.lacks_last_copies,
    )


def _inherit_from_earlier_run(run_state: RunState, earlier: RunState) -> RunState:
    """Return the run state with the fields that a new run takes over from the `earlier` one."""
    has_polled = run_state.polls.last_polled_at is not None
    if not has_polled:
        run_state = with_values(
            run_state, clock_record=earlier.clock.clock_record, downtimes=earlier.failures.downtimes
        )
    if not run_state.hosts.freed_hosts:
        run_state = replace(run_state, hosts=earlier.hosts)
    return with_values(
        run_state,
        replacement_durations={**earlier.pace.replacement_durations, **run_state.pace.replacement_durations},
        # Pools with an unfinished soak time or health checks.
        unconfirmed_pool_uids=run_state.checks.unconfirmed_pool_uids.union(earlier.checks.unconfirmed_pool_uids),
        suspected_hooks_by_wait={**earlier.hooks.suspected_hooks_by_wait, **run_state.hooks.suspected_hooks_by_wait},
        broken_workloads={**earlier.waiting.broken_workloads, **run_state.waiting.broken_workloads},
        last_copy_names=run_state.damage.last_copy_names.union(earlier.damage.last_copy_names),
    )


def _typical_durations(lease_state: LeaseState) -> dict[str, tuple[timedelta, ...]]:
    """Return each pool's typical replacement duration, as a history with a single sample."""
    samples_by_pool: dict[str, tuple[timedelta, ...]] = {}
    for pool, typical in lease_state.durations_by_pool.items():
        if not typical.replacement_duration:
            continue
        duration = typical.replacement_duration
        if typical.startup_duration:
            duration = max(duration, typical.startup_duration)
        samples_by_pool[pool] = (duration,)
    return samples_by_pool
