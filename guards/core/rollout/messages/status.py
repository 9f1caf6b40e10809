"""The status messages with which a run starts and a supervising step ends.

The first says what the run will replace, and what it does not check. It is a list of independent parts, for example:

    MachineDeployment md-0: 2 of 3 to replace (REASONS) · MachineDeployment md-1 stays paused
"""

from collections.abc import Iterator
from dataclasses import replace

from guards.core.advice.reports.gate_summary import summarize_gate
from guards.core.advice.reports.storage_setup import upcoming_storage_failures
from guards.core.advice.reports.unchecked import disabled_probes
from guards.core.gate.machines.damage import damaged_uids
from guards.core.gate.machines.outdated import is_outdated
from guards.core.model import Machine
from guards.core.poll import UPDATE_SETTLE_TIME, Poll
from guards.core.rollout.rules.exemptions import describe_on_delete_pools
from guards.core.rollout.rules.named_pools import describe_pools_left
from guards.core.rollout.rules.outlook import has_permits_or_hooks_left
from guards.core.rollout.rules.waiting import end_of_step_waits, replacements_to_await
from guards.core.rollout.tracking.completion import ROLLOUT_COMPLETE, describe_unfinished, truncate_pool_list
from guards.core.rollout.tracking.connectivity import is_cluster_unreachable
from guards.core.rollout.tracking.updates import in_place_warnings
from guards.core.verdict import Finding
from guards.core.wording.phrases import format_count, join_machine_names, join_truncated
from guards.parameters import Scope, required_condition_types
from guards.shared.canary import pool_key
from guards.shared.durations import format_duration

_MAX_REASONS_PER_POOL = 3


def describe_rollout(poll: Poll) -> str:
    """Describe how many machines of each pool will be replaced and why, followed by notes and warnings."""
    parts = truncate_pool_list(list(_describe_outdated_pools(poll)))
    if not parts:
        parts.append(f"nothing is outdated, waiting for {_describe_awaited_state(poll)}")

    parts += [f"{pool} stays paused" for pool in poll.skipped_pools if pool.is_paused]
    for pool in poll.skipped_pools:
        if poll.is_stopped(pool) and is_outdated(poll.snapshot, pool):
            parts.append(f"{pool} stays stopped")
        elif poll.is_unrequested(pool) and is_outdated(poll.snapshot, pool):
            parts.append(f"{pool} waits for `submit`")
        elif pool in poll.unnamed_pools and is_outdated(poll.snapshot, pool):
            parts.append(f"{pool} stays held")
    if poll.parameters.enforce:
        parts.append(f"enforced: {summarize_gate(poll)}")
    parts += map(str, upcoming_storage_failures(poll))

    if poll.parameters.enforce and has_permits_or_hooks_left(poll):
        disabled_preconditions = disabled_probes(poll)
        if disabled_preconditions:
            parts.append(f"preconditions not checked: {', '.join(disabled_preconditions)}")
    parts += no_workers_note(poll)
    parts += _storage_warning(poll)
    parts += map(str, in_place_warnings(poll))
    return " · ".join(parts)


def describe_changes(poll: Poll) -> str:
    """Say how many machines get a new spec, and what changes in each pool. Empty if none is known to be outdated."""
    outdated_count = 0
    changes = []
    for pool in poll.pools:
        outdated = [machine for machine in poll.snapshot.machines_in_pool(pool) if machine.outdated_reasons]
        if pool.paused_object_names or poll.is_left_alone(pool) or not outdated:
            continue
        outdated_count += len(outdated)
        summary = " and ".join(_distinct_reasons(outdated)[:_MAX_REASONS_PER_POOL])
        changes.append(f"{len(outdated)} of {pool}: {summary}")
    if not changes:
        return ""
    return "; ".join([f"Rolling out a change to {format_count(outdated_count, 'machine')}", *changes]) + "."


def _distinct_reasons(outdated: list[Machine]) -> list[str]:
    reasons: list[str] = []
    for machine in outdated:
        reasons += machine.outdated_reasons
    return list(dict.fromkeys(reasons))


def _describe_awaited_state(poll: Poll) -> str:
    """Describe what a run waits for if it has no machine to replace."""
    unfinished = "; ".join(describe_unfinished(poll.snapshot, poll.scopes_with_pools, poll.pools))
    if unfinished:
        return unfinished
    if is_cluster_unreachable(poll.snapshot):
        return "the workload API to be reachable"
    return "stability"


def _describe_outdated_pools(poll: Poll) -> Iterator[str]:
    """Yield a description such as "MachineDeployment md-0: 2 of 3 to replace (REASONS)" for each outdated pool."""
    for pool in poll.pools:
        outdated = [machine for machine in poll.snapshot.machines_in_pool(pool) if machine.outdated_reasons]
        reasons = sorted(_distinct_reasons(outdated))
        if not reasons:
            # No machine is known to be outdated. Say why that is uncertain, or why the rollout is not over.
            reasons = [*pool.unknown_state_reasons, *pool.unfinished_reasons]
        if not reasons:
            continue

        is_in_place = any(machine_set.updates_in_place for machine_set in pool.machine_sets)
        verb = "update in place" if is_in_place else "replace"
        summary = "; ".join(reasons[:_MAX_REASONS_PER_POOL])
        yield f"{pool}: {len(outdated)} of {pool.replicas} to {verb} ({summary})"


def describe_repair(poll: Poll) -> str:
    """Describe the machines that were down when a repair run began, and the state of the gate."""
    unavailable = [machine for machine in poll.snapshot.machines if machine.uid in damaged_uids(poll)]
    return f"unavailable: {join_machine_names(unavailable)} · enforced: {summarize_gate(poll)}"


def _storage_warning(poll: Poll) -> list[str]:
    """Return a warning that names the worker pools whose rollout does not wait for storage to recover.

    In such a pool, Cluster API removes the next machine as soon as the new Node is Ready. A pool is assumed to wait
    for storage if it has readiness requirements or a health check, or if the run requires a condition of the workers.
    """
    checked_pool_keys = {check.pool for check in poll.parameters.checks}
    unchecked_pool_names = []
    for pool in poll.pools:
        if pool.scope is not Scope.WORKERS or pool.has_readiness_requirements:
            continue
        # A check with an empty pool key applies to every pool.
        has_check = "" in checked_pool_keys or pool_key(pool.scope, pool.name) in checked_pool_keys
        if not has_check:
            unchecked_pool_names.append(pool.name)

    if not unchecked_pool_names or required_condition_types(poll.parameters.required_conditions, Scope.WORKERS):
        return []
    pool_names = ", ".join(unchecked_pool_names)
    return [f"no wait for storage in {pool_names} (set readinessGates or minReadySeconds: docs/storage.md)"]


def no_workers_note(poll: Poll) -> list[str]:
    """Return a note if the scope is `all` but the Cluster has no workers, so that the operator does not overlook it."""
    lacks_workers = poll.parameters.scope is Scope.ALL and not poll.snapshot.pools_in_scope(Scope.WORKERS)
    return ["no MachineDeployments"] if lacks_workers else []


def describe_what_is_left(poll: Poll, scope: Scope) -> Iterator[Finding]:
    """Say which pools keep outdated machines after a successful step."""
    if scope is Scope.WORKERS:
        yield from (Finding("", text) for text in describe_on_delete_pools(replace(poll.snapshot, pools=poll.pools)))
    if poll.scopes_with_pools[-1:] == (scope,):
        yield from describe_pools_left(poll)


def describe_up_to_date(poll: Poll, scope: Scope) -> str:
    """Return the clause with which the status message of a successful step begins."""
    pools = [pool for pool in poll.snapshot.pools_in_scope(scope) if pool not in poll.unnamed_pools]
    if not pools:
        return f"{scope}: nothing to do in this run"
    count = sum(pool.replicas - pool.manual_delete_count for pool in pools)
    keeps_outdated = scope is Scope.WORKERS and describe_on_delete_pools(poll.snapshot)
    machines = f"{'' if keeps_outdated else 'all '}{count} machines"
    if scope is Scope.WORKERS and poll.unnamed_pools:
        machines += f" of {join_truncated(pool.name for pool in pools)}"
    return f"{scope}: {machines} are up to date, available and stable"


def describe_final_wait(poll: Poll, scope: Scope) -> str:
    """Return the status message of a step that has replaced all its machines, but cannot end yet."""
    if final_waits := end_of_step_waits(poll, scope):
        distinct_rules = dict.fromkeys(wait.rule for wait in final_waits)
        return f"{scope}: done, waiting for {join_truncated(distinct_rules)}"
    if records := replacements_to_await(poll, scope):
        return f"{scope}: done, waiting for {join_truncated(map(str, records))}"
    if poll.run_state.updates.in_place_update_scopes.intersection(poll.scopes_up_to(scope)):
        return f"{scope}: updated in place, must stay stable for {format_duration(UPDATE_SETTLE_TIME)}"
    return f"{scope}: done, must stay stable for {format_duration(ROLLOUT_COMPLETE.min_duration)}"
