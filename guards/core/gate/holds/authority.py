"""The holds that apply if the run has no authority over a pool, is stopped, or does not know the cluster's health."""

from collections.abc import Iterator

from guards.core.gate.conditions.last_copy_rules import last_copy_holds
from guards.core.gate.holds.request import PermitRequest
from guards.core.gate.machines.accounting import gate_of, is_covered_by_override, is_gate_open
from guards.core.gate.machines.health import is_down
from guards.core.gate.machines.order import exclude_deleting
from guards.core.model import Pool
from guards.core.poll import Poll, is_state_unknown, max_unavailable_in
from guards.core.verdict import Finding
from guards.core.wording import commands
from guards.core.wording.phrases import join_machine_names, join_truncated
from guards.parameters import Scope
from guards.shared.messages.advised_runs import AdvisedRun
from guards.shared.messages.remedies import (
    continue_remedy,
    new_run_remedy,
    strategy_remedy,
    suggest_rerun,
)
from guards.shared.naming import HOLD_ANNOTATION
from guards.shared.values import Ready


def out_of_scope_holds(request: PermitRequest) -> Iterator[Finding]:
    """Withhold the permit if the gate does not control this removal, or if it is left to another run."""
    poll = request.poll
    pool = request.pool
    gate = gate_of(poll.snapshot)
    if gate.not_found_message:
        yield Finding("gate", gate.not_found_message, remedies=(commands.CHECK_INSTALLATION,))
    if pool.ungated_reason:
        yield Finding("gate", pool.ungated_reason)
    if is_gate_open(poll.snapshot, pool) and not request.removal.is_for_health_check:  # few overrides admit a DELETE
        state = "exempt" if pool.is_exempt else "open"
        yield Finding("override", f"the pool is {state} and rolls without permits")
    if pool.unsupported_strategy_reason and not request.removal.is_for_health_check:
        # The predictions hold only for maxSurge 0 and maxUnavailable 1.
        fix_strategy = strategy_remedy(f"correct the strategy of {pool}")
        yield Finding("strategy", pool.unsupported_strategy_reason, remedies=(fix_strategy,))
    if is_covered_by_override(poll, request.removal.permit) and not request.removal.is_for_health_check:
        yield Finding("override", "an operator has permitted it")
    if not poll.covers(pool) and not request.removal.is_for_health_check:
        # A failure repeats this remedy, and must not offer the spec that has failed to a pool that was left out.
        is_no_remedy = pool in poll.unnamed_pools or _would_refuse_a_run(request)
        remedies = () if is_no_remedy else (new_run_remedy(_submit_with(poll, pool)),)
        yield Finding("scope", "not in this run's scope", remedies=remedies)
    if poll.run_state.cluster.backup_restore_evidence:  # what this run remembers may be newer than the restored objects
        start_again = new_run_remedy(commands.submit(poll))
        yield Finding("new-run", "the management cluster was restored", remedies=(start_again,))


def _would_refuse_a_run(request: PermitRequest) -> bool:
    """Return whether an ordinary run for the pool would be refused, for its budget or for a possible last copy."""
    poll, scope = request.poll, request.pool.scope
    if sum(is_down(each, poll) for each in poll.snapshot.machines_in_scope(scope)) > max_unavailable_in(poll, scope):
        return True
    return any(hold.rule == "repair" for hold in last_copy_holds(poll, request.pool, request.removal))


def _submit_with(poll: Poll, pool: Pool) -> AdvisedRun:
    return commands.submit_wider(poll, pool) if poll.parameters.pools else commands.submit(poll, scope=pool.scope)


def operator_stop_holds(request: PermitRequest) -> Iterator[Finding]:
    """Withhold the permit while the Cluster has the hold annotation, the pool is left alone, or an object is paused."""
    poll = request.poll
    cluster = request.poll.snapshot.cluster
    if cluster.hold_annotation is not None:
        remedies = commands.remove_hold_remedy(poll), suggest_rerun(commands.submit(poll))
        yield Finding("hold", f"annotation {HOLD_ANNOTATION} is {cluster.hold_annotation!r}", remedies=remedies)

    is_named = any(machine.name in poll.parameters.repair_machines for machine in request.removal.machines)
    is_rollout = not (is_named or request.removal.is_for_health_check)
    if poll.is_stopped(request.pool) and is_rollout:
        remedy = continue_remedy(commands.submit_after_stop(poll))
        yield Finding("stopped", "it stays held, because its rollout was stopped", remedies=(remedy,))

    if poll.is_unrequested(request.pool) and is_rollout:
        remedy = new_run_remedy(commands.submit_after_stop(poll))
        yield Finding("new-run", _why_unrequested(poll, request.pool), remedies=(remedy,))

    paused = poll.blocking_pauses or request.pool.paused_object_names
    if paused:
        yield Finding("paused", f"{join_truncated(paused)} is paused")


def _why_unrequested(poll: Poll, pool: Pool) -> str:
    if pool.scope is Scope.CONTROL_PLANE:
        return "this run may only rotate certificates, but machines are to be removed for another reason"
    if pool.name in poll.run_state.workflow.left_pool_names:
        return "its change waits for `submit`, because a run with --pool has left it out"
    return "its change waits for `submit`, because the edit that started this run replaces no control-plane machine"


def unknown_health_holds(request: PermitRequest) -> Iterator[Finding]:
    """Withhold the permit while the state of a machine or of the pool is unknown.

    Unknown is never healthy. That goes for every machine of the cluster, not only for those of this pool.
    """
    snapshot = request.poll.snapshot
    pool = request.pool
    if snapshot.cluster.remote_connection_status is not Ready.TRUE:
        yield Finding("unknown", "Cluster API does not report a connection to the workload cluster")

    stale = [machine for machine in exclude_deleting(snapshot.machines) if is_state_unknown(machine)]
    if stale:
        yield Finding("unknown", f"the status of {join_machine_names(stale)} is stale")
    if pool.unknown_state_reasons:
        yield Finding("unknown", join_truncated(pool.unknown_state_reasons))
