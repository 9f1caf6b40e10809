"""Decide what a machine's replacement must still wait for. It is complete after these stages:

1. The controller starts to remove the machine (`removal_started_at`).
2. The old Machine no longer exists (`gone_at`).
3. A successor takes its place and becomes available (`available_at`).
4. The `afterMachine` hooks succeed. They can start as soon as the new Node is Ready.
5. The soak time ends and the health checks pass. The data now counts as safe.
6. With `preconditions.workloads`, the old Node's workloads work again.

If the successor is removed before that, the replacement returns to stage 1. A scale-down has no successor, and a
machine that is updated in place is its own successor. The timestamps above are fields of `record`, the stored state of
the replacement. Each is None until its stage is reached.
"""

from collections.abc import Iterator

from guards.core.gate.conditions.after_hooks import after_hook_waits, are_after_hooks_due
from guards.core.gate.conditions.checks import checks_for_pools, find_check_wait, is_failing_check
from guards.core.gate.conditions.comparisons import comparison_waits, needs_workload_comparison
from guards.core.gate.conditions.hooks import has_machine_hooks
from guards.core.gate.conditions.soak import replacement_soak_waits, soak_time
from guards.core.gate.machines.retried import is_retried
from guards.core.gate.machines.roster import find_record_pool
from guards.core.gate.machines.versions import waits_for_control_plane
from guards.core.poll import Poll
from guards.core.replacements import Replacement
from guards.core.verdict import Wait


def describe_next_step(poll: Poll, record: Replacement) -> str | None:
    """Describe what a machine replacement is waiting for, or return None if it is complete."""
    if record.removal_started_at is None:
        return f"the controller to start removing {record.name}"
    if record.gone_at is None:
        return f"the deletion of {record.removed_machine_name}"
    if awaits_control_plane(poll, record):
        return "the control plane's new version, before which Cluster API creates no worker"
    if record.available_at is None and not are_after_hooks_due(poll, record):
        return f"{record.successor_name} to become available" if record.successor_name else "a new Machine"
    if is_retried(poll, record):
        return f"the retry of {record.successor_name}"

    awaited = []
    for wait in completion_waits(poll, record):
        suffix = " (failing)" if is_failing_check(wait) else ""
        awaited.append(wait.awaited_description + suffix)
    return ", ".join(awaited) or None


def completion_waits(poll: Poll, record: Replacement) -> Iterator[Wait]:
    """Yield what a replacement must wait for to complete: its hooks, then the soak time, checks and workloads."""
    yield from data_safety_waits(poll, record)
    if record.available_at is not None and not record.departures_awaiting_hooks:
        yield from comparison_waits(poll, record)


def data_safety_waits(poll: Poll, record: Replacement) -> Iterator[Wait]:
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


def needs_run_to_complete(poll: Poll, record: Replacement) -> bool:
    """Return whether the replacement waits for more than an available successor, so that only a run completes it."""
    return has_data_safeguards(poll, record.pool_key) or needs_workload_comparison(poll, record)


def has_data_safeguards(poll: Poll, pool_key: str) -> bool:
    """Return whether the pool with this key has a soak time, a health check or a per-machine hook.

    Always True in a repair run.
    """
    if poll.parameters.repair:
        return True
    return bool(soak_time(poll, pool_key) or checks_for_pools(poll, [pool_key]) or has_machine_hooks(poll, pool_key))
