"""Tell from the gate's plan whether a rollout still has work, and in which scopes.

The plan has one entry for each pool with pending removals, in rollout order. Outdated machines are not the only work:
after the last one is replaced, its replacement can still be open, and its `afterMachine` hooks can still be due.

`has_repairs` and `has_permits_or_hooks_left` count only the removals that this run may permit. The other functions also
count those outside its scope, which are left to another run.
"""

from guards.core.gate.machines.order import exclude_deleting
from guards.core.gate.machines.outdated import is_outdated
from guards.core.gate.plan import plan
from guards.core.gate.replacements.hooks import are_after_hooks_due
from guards.core.gate.replacements.records import open_replacements
from guards.core.poll import Poll, is_ready
from guards.core.rollout.rules.between_machines import completed_stop_finding
from guards.parameters import Scope


def has_repairs(poll: Poll) -> bool:
    """Return whether the run can still make progress when no further machine may become unavailable.

    It can if it may remove a machine that is already unavailable, missing or surplus. It also can if an `afterMachine`
    hook is ready to run, or if an outdated machine is not Ready.
    """
    for pool_plan in plan(poll):
        if not poll.covers(pool_plan.pool) and not pool_plan.is_for_health_check:
            continue
        if any(removal.keeps_availability for removal in pool_plan.removals):
            return True
        machines = exclude_deleting(poll.snapshot.machines_in_pool(pool_plan.pool))
        if any(machine.outdated_reasons and not is_ready(machine) for machine in machines):
            return True
    # If a hook is due, the run must not just wait for the new Machine, whose readiness gate may depend on that hook.
    return has_due_after_hooks(poll)


def has_permits_or_hooks_left(poll: Poll) -> bool:
    """Return whether the run still has a permit to grant or a hook to run.

    This can be true even when all machines are up to date.
    """
    if poll.run_state.workflow.is_stopping and completed_stop_finding(poll):
        return True  # a stopped run must not succeed while a removal is still held
    return has_due_after_hooks(poll) or any(poll.covers(pool_plan.pool) for pool_plan in plan(poll))


def scopes_with_work(poll: Poll) -> set[Scope]:
    """Return the scopes in which a machine is still to be replaced or removed, or a replacement is open.

    A MachineHealthCheck's deletion does not count, because it must not justify a run that rolls out.
    """
    scopes: set[Scope] = {pool.scope for pool in poll.pools if is_outdated(poll.snapshot, pool)}
    scopes.update(pool_plan.pool.scope for pool_plan in plan(poll) if not pool_plan.is_for_health_check)
    scopes.update(record.scope for record in open_replacements(poll) if record.removal_started_at)
    return scopes


def has_work_left(poll: Poll) -> bool:
    return bool(scopes_with_work(poll))


def scope_for_next_run(poll: Poll) -> Scope:
    """Return the smallest scope that covers the work that is left."""
    scopes = {pool_plan.pool.scope for pool_plan in plan(poll)}
    scopes.update(record.scope for record in open_replacements(poll))
    if scopes == {Scope.WORKERS} or poll.snapshot.control_plane_kind_error:
        return Scope.WORKERS
    return Scope.ALL


def has_due_after_hooks(poll: Poll) -> bool:
    return any(are_after_hooks_due(poll, record) for record in open_replacements(poll))
