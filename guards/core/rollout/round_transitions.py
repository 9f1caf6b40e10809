"""Move one round to its next stage, complete it or abandon it.

A round follows one machine's replacement through stages, and calls its hooks. It never goes back to an earlier stage.

The stages begin with PREPARE (the before hooks), REPLACE (Cluster API replaces the machine) and FINISH (the
`afterMachine` hooks). A round's `replacement_name` is empty until the machine's removal has started.

For example, round 4 is in REPLACE for worker-1. Once the machine's `afterMachine` hooks are due, the round moves on to
FINISH. If the machine needed its before hooks again instead, round 4 would be abandoned, and round 5 would call them.
"""

from dataclasses import replace

from guards.core.gate.machines.accounting import gate_of
from guards.core.gate.machines.tracking import tracked_records
from guards.core.gate.plan import plan
from guards.core.gate.replacements.hooks import find_hook_run, find_update_marker, needs_new_hook_round
from guards.core.gate.replacements.records import awaits_control_plane, open_replacements
from guards.core.poll import Poll
from guards.core.rollout.tracking.obstacles import is_removable_now
from guards.core.rounds import Round
from guards.shared.stages import Stage

NEW_ROUND_REASON = "its hooks run in a new round"


def advance_round(poll: Poll, current: Round, desired: Round | None) -> Round:
    """Return the round after this poll. `desired` is the round that its machine would get if it had none."""
    if current.is_finished:
        return current
    replacement_name = current.replacement_name or _find_replacement_name(poll, current.machine_name)
    if resolved_round := _resolve_from_replacement(poll, current, replacement_name):
        return resolved_round

    linked_round = replace(current, replacement_name=replacement_name)
    if desired is None:
        if replacement_name or _is_removed_next(poll, current.machine_name):
            return linked_round
        return abandon_round(current, "Cluster API no longer removes it next")
    if desired.stage.rank > current.stage.rank:
        return enter_stage(poll, linked_round, desired)
    if _must_repeat_hooks(poll, current, desired):
        return abandon_round(current, NEW_ROUND_REASON)
    return linked_round


def enter_stage(poll: Poll, current: Round, desired: Round) -> Round:
    """Return the current round, moved to the stage of `desired` and with its hook calls."""
    # Note the state of the machine's in-place updates when hooks are called. If it changes, their result is void.
    update_marker = find_update_marker(poll, current.machine_name) if desired.hook_calls else current.update_marker
    return replace(
        current,
        stage=desired.stage,
        hook_calls=desired.hook_calls,
        stage_started_at=poll.snapshot.server_time,
        update_marker=update_marker,
    )


def complete_round(current: Round) -> Round:
    return Round(number=current.number, machine_name=current.machine_name, pool_key=current.pool_key, stage=Stage.DONE)


def abandon_round(current: Round, reason: str) -> Round:
    """Return the round as ended early, in the stage that it has reached. Without a reason, it counts as complete."""
    if not reason:
        return complete_round(current)
    return Round(
        number=current.number,
        machine_name=current.machine_name,
        pool_key=current.pool_key,
        stage=current.stage,
        abandoned_reason=reason,
    )


def _find_replacement_name(poll: Poll, machine_name: str) -> str:
    """Return the name of the replacement that tracks this machine's removal, or "" if there is none.

    A replacement that closed at this very poll is still found.
    """
    for replacement in tracked_records(poll).replacements:
        is_updated = replacement.is_in_place and replacement.successor_name == machine_name
        is_removed = machine_name in (replacement.name, replacement.removed_machine_name)
        if replacement.removal_started_at and (is_updated or is_removed):
            return replacement.name
    return ""


def _resolve_from_replacement(poll: Poll, current: Round, replacement_name: str) -> Round | None:
    """Return the round's new state if its replacement decides it, or None if the round advances as usual.

    A closed replacement completes the round. The round is abandoned if the replacement must wait for the control plane,
    or needs hooks that this round can no longer run.
    """
    if not replacement_name:
        return None
    replacement = next(
        (replacement for replacement in open_replacements(poll) if replacement.name == replacement_name), None
    )
    if replacement is None:
        if current.stage is Stage.FINISH and _are_hooks_stored_as_pending(poll, replacement_name, current.machine_name):
            # The hook results of a finished round are ignored. So keep it open until their success has been stored.
            return current
        return complete_round(current)
    if awaits_control_plane(poll, replacement):
        return abandon_round(current, f"it waits for {replacement.wait_message}")
    if needs_new_hook_round(poll, replacement, current):
        return abandon_round(current, NEW_ROUND_REASON)
    return None


def _are_hooks_stored_as_pending(poll: Poll, replacement_name: str, machine_name: str) -> bool:
    """Return whether the RolloutPermit still lists the machine's hooks as pending."""
    stored_replacements = gate_of(poll.snapshot).records.replacements
    return any(
        replacement.name == replacement_name and replacement.has_pending_hooks(machine_name)
        for replacement in stored_replacements
    )


def _is_removed_next(poll: Poll, machine_name: str) -> bool:
    """Return whether the machine is among the next removals, or can already be removed."""
    for pool_plan in plan(poll):
        for removal in pool_plan.removals:
            if any(machine.name == machine_name for machine in removal.machines):
                return True
    return is_removable_now(poll, machine_name)


def _must_repeat_hooks(poll: Poll, current: Round, desired: Round) -> bool:
    """Return whether the machine needs hooks that this round has passed already. A round cannot go back."""
    if not desired.stage.runs_hooks:
        return False
    if desired.stage is not current.stage:
        return True  # the desired stage is an earlier one, because the caller has handled later ones
    if desired.stage is not Stage.PREPARE:
        # The round stays in FINISH until the success of its `afterMachine` hooks is stored. That is not a repeat.
        return False

    # Before hooks can be needed again although they have succeeded, for example if their effect has worn off.
    hook_runs = (find_hook_run(poll, current.machine_name, phase) for phase in desired.hook_calls)
    return any(hook_run and not hook_run.failure_message for hook_run in hook_runs)
