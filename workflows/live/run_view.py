"""Reconstruct a run's state and parameters, so that the CLI applies the rules as that run does.

The rules depend on what a run remembers, such as how long it has waited. A run also pins each pool: it saves the spec
that the pool had at the start, to detect later changes. The CLI may start in the middle of a rollout, so it takes this
state from the Lease where possible, and otherwise from the current snapshot.

At each poll, the CLI calls `merge_run_parameters`, and then builds the run state in this order:

1. `initial_run_state`, at the first poll only. Later polls continue from the CLI's own previous state.
2. `with_pinned_pools`, so that a pool that is added or resized does not end the watching.
3. `with_pinned_templates`, which puts the run's own templates back into those pins.
4. `with_wait_start_times`, so that the run's waits do not count against a timeout.
"""

from dataclasses import replace
from datetime import datetime

from guards.core.checkpoint import restore_run_state, with_history
from guards.core.lease_state import LeaseState, is_run_under_way
from guards.core.model import Pool, Snapshot
from guards.core.poll import is_ready
from guards.core.rollout.advance import build_poll
from guards.core.rollout.tracking.pinning import create_pinned_pool
from guards.core.run_state import RunState
from guards.flags import BadInput, read_parameters
from guards.parameters import USER_PARAMETER_SPECS, Parameters
from workflows.live.mode import FIXED_PARAMETERS
from workflows.live.run import Run


def _stored_state_of(run: Run | None, lease_state: LeaseState) -> RunState | None:
    """Return the run state in the Lease, if it is this run's and the Lease does not record the run's end."""
    if run is not None and is_run_under_way(lease_state, run.uid):
        return lease_state.run_state
    return None


def initial_run_state(
    snapshot: Snapshot, lease_state: LeaseState, renewed_at: datetime | None, run: Run | None
) -> RunState:
    """Return the run state that the active run stored in the Lease.

    If there is none, return a new state that starts at this poll.
    """
    stored = _stored_state_of(run, lease_state)
    if stored is None or renewed_at is None:
        return with_history(RunState(started_at=snapshot.taken_at), lease_state)

    run_state = restore_run_state(stored, renewed_at, snapshot.taken_at)
    is_watch_mode = snapshot.gate is None
    if is_watch_mode:
        return run_state

    # After a long gap between polls, a resumed step measures anew how long each machine has been stable. The CLI may
    # poll only once, and would see every machine as unstable, so it keeps the run's stored starting point.
    return replace(run_state, last_clock_jump_at=stored.last_clock_jump_at)


def with_pinned_pools(
    run_state: RunState, snapshot: Snapshot, parameters: Parameters, *, is_first_poll: bool
) -> RunState:
    """Return the run state with each pool pinned to its current spec.

    This lets the CLI keep watching after a pool is added or scaled up, which a run does not do. A pin is updated only
    once all replicas are Ready. Until then, the added machines may be down.

    At the first poll, every pool without a pin gets one at once. Otherwise a pool that the last run did not cover
    would appear newly added.
    """
    if is_first_poll:
        fresh_poll = build_poll(RunState(started_at=snapshot.taken_at), snapshot, parameters)
        # The pins that the run has stored take precedence.
        return replace(run_state, pinned_pools={**fresh_poll.run_state.pinned_pools, **run_state.pinned_pools})

    pins = dict(run_state.pinned_pools)
    for pool in snapshot.pools:
        if _are_all_replicas_ready(pool, snapshot):
            # An idle pool counts as having had no machine to replace so far.
            pins[pool.uid] = replace(create_pinned_pool(pool), is_idle=True)
    return replace(run_state, pinned_pools=pins)


def _are_all_replicas_ready(pool: Pool, snapshot: Snapshot) -> bool:
    return sum(map(is_ready, snapshot.machines_in_pool(pool))) == pool.replicas


def with_pinned_templates(
    run_state: RunState, snapshot: Snapshot, lease_state: LeaseState, run: Run | None
) -> RunState:
    """Return the run state, updated with the machine template that each pool had when the active run started.

    If no run has started, the pools' current templates are used.
    """
    is_watch_mode = snapshot.gate is None
    if is_watch_mode:
        return run_state

    templates = {pool.uid: pool.template_fingerprint for pool in snapshot.pools}
    stored = _stored_state_of(run, lease_state)
    if stored and run and run.is_active:
        for uid, stored_pin in stored.pinned_pools.items():
            templates[uid] = stored_pin.template_fingerprint

    pins = {}
    for uid, pin in run_state.pinned_pools.items():
        template = templates.get(uid, "")  # a deleted pool has none
        pins[uid] = replace(pin, template_fingerprint=template)
    return replace(run_state, pinned_pools=pins)


def with_wait_start_times(run_state: RunState, lease_state: LeaseState, run: Run | None) -> RunState:
    """Return the run state with the times since which the active run has been waiting, from the Lease.

    `waiting_since` is the start of the current wait, and `held_since` the start of one that may need an operator.
    This also copies `repair_target_uids`: the machines that have been unavailable since a repair run began.
    """
    stored = _stored_state_of(run, lease_state)
    if stored is None or run is None or not run.is_active:
        return replace(run_state, waiting_since=None, held_since=None)

    # Waiting does not count against a timeout. If the run has waited since the last poll, its progress times win.
    if stored.total_wait_duration != run_state.total_wait_duration:
        progress_times = {**run_state.last_progress_by_scope, **stored.last_progress_by_scope}
        run_state = replace(
            run_state, total_wait_duration=stored.total_wait_duration, last_progress_by_scope=progress_times
        )
    return replace(
        run_state,
        waiting_since=stored.waiting_since,
        held_since=stored.held_since,
        cause_since=stored.cause_since,
        repair_target_uids=stored.repair_target_uids,
    )


def merge_run_parameters(local: Parameters, run: Run | None) -> Parameters:
    """Combine the parameters given to the CLI (`local`) with the arguments of the run's Workflow.

    The run's arguments, such as budgets and timeouts, take precedence where they are set. The Cluster and the scope
    always come from `local`.
    """
    if run is None:
        return local

    arguments = {}
    local_fields = {field: getattr(local, field) for field in FIXED_PARAMETERS.values()}
    for spec in USER_PARAMETER_SPECS:
        if value := run.parameters.get(spec.name):
            arguments[spec.name] = value
        else:
            local_fields[spec.field_name] = getattr(local, spec.field_name)

    arguments["clusterName"] = local.cluster_name
    arguments["clusterNamespace"] = local.cluster_namespace
    arguments["scope"] = local.scope.value
    try:
        return read_parameters(arguments).model_copy(update=local_fields)
    except BadInput:  # the run is from another release
        return local
