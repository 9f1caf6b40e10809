"""Decide whether a repair run may go on after a machine or a hook has failed.

A repair run starts on a cluster that may be over its budget, so the budget rules do not apply. It tolerates the
machines that were down when it began, and fails if another one goes down. After a failed `afterMachine` hook, it still
replaces the workers that hold no data.
"""

from collections.abc import Iterator

from guards.core.gate.machines.attribution import find_unpermitted_removals
from guards.core.gate.machines.damage import damaged_uids, machines_in_transition
from guards.core.gate.machines.health import is_down
from guards.core.gate.machines.order import exclude_deleting
from guards.core.gate.machines.removals import Loss, holds_no_data
from guards.core.gate.plan import is_in_step, plan
from guards.core.gate.replacements.records import open_replacements
from guards.core.model import Machine
from guards.core.poll import Poll, find_unavailable_machines, is_ready, may_be_starting
from guards.core.rollout.rules.counts import count_scope
from guards.core.rollout.tracking.stall import progress_and_timeout
from guards.core.verdict import Finding
from guards.core.wording import join_machine_names, with_causes
from guards.parameters import Scope
from guards.shared.rules import look_up_rule


def repair_run_violations(poll: Poll) -> Iterator[Finding]:
    """Yield what ends a repair run at once, as a budget violation ends an ordinary one."""
    counts = count_scope(poll, Scope.CONTROL_PLANE)
    if counts.unexcused_missing_count > 1:
        members_down = f"{counts.missing_count} of {counts.replicas}"
        text = f"control-plane: {members_down} members are down, and a repair run allows one"
        yield Finding("quorum", with_causes(text, counts.not_ready_machines), gist=text)

    unavailable = exclude_deleting(find_unavailable_machines(poll.snapshot))
    failed = [machine for machine in unavailable if _has_failed(poll, machine)]
    unpermitted = find_unpermitted_removals(poll.snapshot)
    removed = [machine for machine in unpermitted if not holds_no_data(poll, machine)]
    newly_down = [machine for machine in failed + removed if machine.uid not in damaged_uids(poll)]
    if newly_down:
        text = f"{join_machine_names(newly_down)} became unavailable during the repair run"
        yield Finding("repair", with_causes(text, newly_down), gist=text)


def _has_failed(poll: Poll, machine: Machine) -> bool:
    """Return whether a machine that may hold data is down, and is not merely starting."""
    milestone = poll.run_state.milestones.get(machine.uid)
    was_ready = milestone is not None and milestone.was_ready
    is_starting = not was_ready and may_be_starting(machine, poll)
    if is_starting or is_ready(machine):
        return False
    return is_down(machine, poll) and not holds_no_data(poll, machine)


def removes_empty_workers(poll: Poll, step: Scope) -> bool:
    """Return whether this is a repair run that can still remove a worker without data, which needs no hooks."""
    if not poll.parameters.repair:
        return False

    progress, limit = progress_and_timeout(poll, step)
    # Apply the progress timeout here. The step's own timeout does not run while it waits for hooks.
    if poll.now - progress.at >= limit:
        return False

    awaiting_hooks = {record.successor_name for record in open_replacements(poll) if record.departures_awaiting_hooks}
    if any(machine.name in awaiting_hooks for machine in machines_in_transition(poll)):
        return False  # the run waits for that machine first, and it may need its hooks to become available

    for pool_plan in plan(poll):
        if pool_plan.waits:
            continue
        if pool_plan.blocking_finding and not look_up_rule(pool_plan.blocking_finding.rule).awaits_controllers:
            continue
        for removal in pool_plan.removals:
            if removal.loss is Loss.NOTHING and is_in_step(poll, step, pool_plan.pool, removal):
                return True
    return False
