"""List the machine replacements that are still open, and say what each one waits for.

Each replacement has a record in the RolloutPermit, so a later run can finish what an earlier run began. The record is
opened when the old machine gets its permit, or is found to have left without one. It is complete, and dropped, after
these stages:

1. The controller starts to remove the machine (`removal_started_at`).
2. The old Machine no longer exists (`gone_at`).
3. A successor takes its place and becomes available (`available_at`), as `machines.tracking` records it. A worker may
   first have to wait for the control plane's new version. A successor that this run retries keeps the record open.
   So does the etcd member of a control-plane machine that a person has deleted, until it is gone.
4. The `afterMachine` hooks succeed. They can start as soon as the new Node is Ready.
5. The soak time ends and the health checks pass. The data now counts as safe.
6. With `preconditions.workloads`, the old Node's workloads work again.

If the successor is removed before that, the replacement returns to stage 1. A scale-down has no successor, and a
machine that is updated in place is its own successor. The timestamps above are fields of `record`, the stored state of
the replacement. Each is None until its stage is reached.

`_describe_next_step` names the first stage that is missing. It becomes the record's `wait_message`, which completes
the message "... is open, and waits for ...".
"""

from collections.abc import Collection, Iterator
from dataclasses import replace

from guards.core.gate.machines.accounting import gate_of, machines_pending_removal, usable_permits
from guards.core.gate.machines.health import never_had_a_node
from guards.core.gate.machines.health_checks import failure_streaks, released_worker_uids
from guards.core.gate.machines.last_copies import has_recovered
from guards.core.gate.machines.removals import is_retried
from guards.core.gate.machines.roster import find_record_pool
from guards.core.gate.machines.tracking import open_record, tracked_records
from guards.core.gate.machines.versions import waits_for_control_plane
from guards.core.gate.replacements.baselines import (
    comparison_waits,
    needs_workload_comparison,
    with_baseline,
    with_passed_records,
)
from guards.core.gate.replacements.checks import checks_for_pools, find_check_wait, is_failing_check
from guards.core.gate.replacements.cluster_baseline import with_cluster_baseline
from guards.core.gate.replacements.departures import with_pending_hooks
from guards.core.gate.replacements.etcd_members import awaits_member_removal, with_etcd_member
from guards.core.gate.replacements.hooks import after_hook_waits, are_after_hooks_due, find_successor, has_machine_hooks
from guards.core.gate.replacements.rollout_machines import with_rollout_machines
from guards.core.gate.replacements.soak import replacement_soak_waits, soak_time
from guards.core.model import Machine
from guards.core.poll import Poll, max_unavailable_in
from guards.core.replacements import Replacement, ReplacementRecords
from guards.core.verdict import Wait
from guards.parameters import Scope


def open_replacements(poll: Poll) -> tuple[Replacement, ...]:
    """Return the unfinished machine replacements, oldest first. Empty in watch mode."""
    records, _ = poll.memoize(_compute_records)
    return records.replacements


def _describe_next_step(poll: Poll, record: Replacement) -> str | None:
    """Describe what a machine replacement is waiting for, or return None if it is complete."""
    if record.removal_started_at is None:
        if any(permit.go_ahead_of and permit.name == record.name for permit in gate_of(poll.snapshot).permits):
            return f"`submit --replace` to delete {record.name}"
        return f"the controller to start removing {record.name}"
    if record.gone_at is None:
        return f"the deletion of {record.removed_machine_name}"
    if awaits_control_plane(poll, record):
        return "the control plane's new version, before which Cluster API creates no worker"
    if record.available_at is None and not are_after_hooks_due(poll, record):
        return f"{record.successor_name} to become available" if record.successor_name else "a new Machine"
    if is_retried(poll, record):
        return f"the retry of {record.successor_name}"
    if awaits_member_removal(poll, record):
        return f"etcd to show that the member of {record.removed_machine_name} is gone"

    awaited = []
    for wait in completion_waits(poll, record):
        suffix = " (failing)" if is_failing_check(wait) else ""
        awaited.append(wait.awaited_description + suffix)
    return ", ".join(awaited) or None


def completion_waits(poll: Poll, record: Replacement) -> Iterator[Wait]:
    """Yield what a replacement must wait for to complete: its hooks, then the soak time, checks and workloads."""
    yield from _data_safety_waits(poll, record)
    if record.available_at is not None and not record.departures_awaiting_hooks:
        yield from comparison_waits(poll, record)


def _data_safety_waits(poll: Poll, record: Replacement) -> Iterator[Wait]:
    """Yield the waits that protect data: first the `afterMachine` hooks, then the soak time and the checks."""
    if record.departures_awaiting_hooks:
        if record.available_at or are_after_hooks_due(poll, record):
            yield from after_hook_waits(poll, record)
    elif record.available_at is not None and not record.has_passed_checks:
        yield from replacement_soak_waits(poll, record)
        for check in checks_for_pools(poll, [record.pool_key]):
            if wait := find_check_wait(poll, check, record.available_at, record.name):
                yield wait


def awaits_control_plane(poll: Poll, record: Replacement) -> bool:
    """Return whether a removed worker cannot get its successor until the control plane runs its new version."""
    pool = find_record_pool(poll, record)
    if record.gone_at is None or record.is_scale_down or pool is None:
        return False
    outdated_names = {machine.name for machine in poll.snapshot.machines_in_pool(pool) if machine.outdated_reasons}
    has_unusable_successor = record.successor_name in outdated_names and not record.successor_was_ready
    needs_new_machine = not record.successor_name or has_unusable_successor
    return needs_new_machine and waits_for_control_plane(poll.snapshot, pool)


def current_records(poll: Poll) -> ReplacementRecords:
    """Return the data to store in the RolloutPermit: each pool's machine list, and the records.

    A record that is opened again here is among the `open_replacements` only once it has been stored.
    """
    records, closed = poll.memoize(_compute_records)
    if not poll.parameters.enforce:
        return records
    records = with_rollout_machines(poll, with_cluster_baseline(poll, with_passed_records(poll, records, closed)))
    open_keys = {record.key for record in records.replacements}
    return replace(
        records,
        failure_streaks=failure_streaks(poll),
        released_uids=released_worker_uids(poll),
        rebuilt_keys=gate_of(poll.snapshot).records.rebuilt_keys & open_keys,
    )


def rebuilt_keys_without_a_run(poll: Poll) -> frozenset[str]:
    """Return the replacements whose copies are known to be back, while no run is there to close their records.

    Otherwise each machine that fails after a stop, however much later, would count as down during a rebuild.
    """
    started = [record for record in tracked_records(poll).replacements if record.removal_started_at]
    keys = {record.key for record in started}
    machines = poll.snapshot.machines
    if usable_permits(poll) or not all(never_had_a_node(each) or has_recovered(poll, each) for each in machines):
        return gate_of(poll.snapshot).records.rebuilt_keys & keys
    return frozenset(keys - {record.key for record in open_replacements(poll) if not record.awaits_only_workloads})


def _compute_records(poll: Poll) -> tuple[ReplacementRecords, list[Replacement]]:
    """Bring each record up to date with this poll, and set those apart that are complete."""
    tracked = tracked_records(poll)
    still_open = []
    closed = []
    for tracked_record in tracked.replacements:
        record = _reopen_for_successor(poll, with_baseline(poll, with_pending_hooks(poll, tracked_record)))
        record = with_etcd_member(poll, record)
        next_step = _describe_next_step(poll, record)
        if next_step is None:
            closed.append(record)
            continue
        waiting = replace(with_baseline(poll, record), wait_message=next_step)
        still_open.append(_advance_past_checks(poll, waiting))
    still_open.sort(key=lambda record: (record.opened_at, record.name))
    return replace(tracked, replacements=tuple(still_open)), closed


def _reopen_for_successor(poll: Poll, record: Replacement) -> Replacement:
    """Return the record, or a new record for its successor if it is complete and the successor is about to leave.

    This happens when a second commit outdates the successor. If the complete record were simply dropped, no hold would
    count the successor's permit at this poll. The new record also takes over the saved hook inputs, which
    are the only proof of an in-place update that starts and ends between two polls.
    """
    successor = find_successor(poll, record)
    if successor is None:
        return record
    is_complete = _describe_next_step(poll, record) is None
    if is_complete and (record.permitted_departure or _is_successor_about_to_go(poll, record)):
        next_record = open_record(poll, record.pool_key, successor.name, successor)
        return replace(next_record, permitted_departure=record.permitted_departure)
    return record


def _advance_past_checks(poll: Poll, record: Replacement) -> Replacement:
    """Return the record with `has_passed_checks` set if it waits only for the old Node's workloads.

    The data is safe by then, so the record no longer delays the repair of another machine.
    """
    if not needs_workload_comparison(poll, record) or record.available_at is None:
        return record
    if any(_data_safety_waits(poll, record)) or awaits_member_removal(poll, record):
        return record
    if _is_successor_about_to_go(poll, record):
        # The successor's removal will reuse this record. Without `available_at`, it delays other removals again.
        waiting_for = f"the controller to start removing {record.successor_name}"
        return replace(record, has_passed_checks=True, available_at=None, wait_message=waiting_for)
    return replace(record, has_passed_checks=True)


def _is_successor_about_to_go(poll: Poll, record: Replacement) -> bool:
    """Return whether the replacement's new machine (its successor) is itself pending removal."""
    pool = find_record_pool(poll, record)
    return pool is not None and find_successor(poll, record) in machines_pending_removal(poll, pool)


def retried_records(poll: Poll) -> list[Replacement]:
    """Return the open replacements whose successors this run is to replace."""
    return [record for record in open_replacements(poll) if is_retried(poll, record)]


def unproven_successors(poll: Poll, machines: Collection[Machine]) -> list[str]:
    """Return the names of the successors whose replacements are still open.

    Such a successor may not have rebuilt its copies of the data, so the machines in `machines`, which are about to be
    removed, may have the last copy. A successor is left out if it is the only machine in `machines`.
    """
    removed_names = {machine.name for machine in machines}
    successor_names = []
    for record in open_replacements(poll):
        is_removed_alone = removed_names == {record.successor_name}
        if record.successor_name and not is_removed_alone:
            successor_names.append(record.successor_name)
    return successor_names


def pool_reference(poll: Poll, record: Replacement) -> str:
    """Return the record's pool as `Kind name`, for `Wait.pool`. Fall back on its key if there is no such pool."""
    pool = find_record_pool(poll, record)
    return pool.reference if pool else record.pool_key


def other_replacements(poll: Poll, machines: Collection[Machine], *, broken: bool = False) -> list[Replacement]:
    """Return the unfinished machine replacements that may delay the removal of `machines`, which are all in one pool.

    For example, w-4 has replaced w-1 but never becomes available. That record delays the removal of w-2. It does not
    delay the removal of w-4, which would otherwise wait for itself.

    Set `broken` if `machines` are broken. A broken control-plane machine waits for no worker's replacement.
    """
    removed_names = {machine.name for machine in machines}
    removes_control_plane = any(machine.scope is Scope.CONTROL_PLANE for machine in machines)
    delaying = []
    for record in open_replacements(poll):
        if record.awaits_only_workloads:
            continue  # `workload_waits` decides which removals it holds
        # A worker that awaits the control plane's upgrade must not delay it, or each would wait for the other.
        worker_delays_control_plane = removes_control_plane and record.scope is Scope.WORKERS
        if worker_delays_control_plane and (broken or awaits_control_plane(poll, record)):
            continue
        if not _waits_for_any_of(record, removed_names):
            delaying.append(record)
    return delaying


def _waits_for_any_of(record: Replacement, machine_names: Collection[str]) -> bool:
    """Return whether the record waits for one of these machines, either to leave or to become available."""
    if record.removal_started_at is None:
        return record.name in machine_names
    return record.successor_name in machine_names and record.available_at is None


def needs_run_to_complete(poll: Poll, record: Replacement) -> bool:
    """Return whether the replacement waits for more than an available successor, so that only a run completes it."""
    return has_data_safeguards(poll, record.pool_key) or needs_workload_comparison(poll, record)


def max_open_replacements(poll: Poll, *scopes: Scope) -> int:
    """Return how many replacements may be open in `scopes`: their budget, or 1 with hooks and in a repair run."""
    has_hooks = any(has_machine_hooks(poll, key) for key in poll.parameters.hooks)
    if has_hooks or poll.is_repairing:
        return 1
    return max_unavailable_in(poll, *scopes)


def has_data_safeguards(poll: Poll, pool_key: str) -> bool:
    """Return whether the pool with this key has a soak time, a health check or a per-machine hook.

    Always True in a repair run.
    """
    if poll.is_repairing:
        return True
    return bool(soak_time(poll, pool_key) or checks_for_pools(poll, [pool_key]) or has_machine_hooks(poll, pool_key))
