"""Decide which machines get a round, and in which order, and so when their hooks run.

A round is the group of Argo steps for one replacement. The pod that supervises the rollout cannot start Argo steps. It
lists rounds in a Kubernetes Lease instead, and the Workflow runs them one at a time.

At each poll, `with_rounds` works out the *desired* round of each machine, advances the existing rounds towards these,
and starts the missing ones. `step_scope` says whether the control plane or the workers roll out.

A machine that has not left yet gets its round from the planned removals. Its stage is:

    PREPARE    if the removal waits only for its before hooks
    REPLACE    if the removal is allowed

Once its removal or in-place update has started, it gets its round from its open replacement. Its stage is:

    REPLACE    until its `afterMachine` hooks are due or, without hooks, until the successor is available
    FINISH     while the hooks are due
    AVAILABLE  after the hooks, if the successor is not available yet
    SOAK       during the soak time
    CHECK      from then until the replacement is complete

A round never goes back. For example, round 4 is in REPLACE for worker-1, and moves on to FINISH. If the machine needed
its before hooks again instead, round 4 would be abandoned, and round 5 would call them. A round's `replacement_name` is
empty until the machine's removal has started.
"""

from collections.abc import Iterator
from dataclasses import replace

from guards.core.gate.conditions.data_safety import machines_with_data
from guards.core.gate.machines.accounting import gate_of
from guards.core.gate.machines.removals import Removal
from guards.core.gate.machines.roster import pool_key_of
from guards.core.gate.machines.tracking import tracked_records
from guards.core.gate.plan import PoolGatePlan, is_in_step, plan, waits_of_removal
from guards.core.gate.preconditions.unmet import are_preconditions_current
from guards.core.gate.replacements.checks import checks_for_pools
from guards.core.gate.replacements.hooks import (
    are_after_hooks_due,
    find_hook_run,
    find_hook_run_in_round,
    find_open_round,
    find_update_marker,
    has_succeeded_for,
    needs_new_hook_round,
)
from guards.core.gate.replacements.records import awaits_control_plane, open_replacements
from guards.core.gate.replacements.soak import replacement_soak_waits, soak_time
from guards.core.poll import Poll
from guards.core.replacements import Replacement
from guards.core.rollout.hook_calls import encode_after_call, encode_before_calls
from guards.core.rollout.rules.outlook import has_due_after_hooks
from guards.core.rollout.rules.waiting import has_work_or_open_replacements
from guards.core.rollout.tracking.preparations import is_removable_now, with_preparations
from guards.core.rounds import Round
from guards.parameters import Scope
from guards.shared.argo.hooks import Phase, select_hook_names
from guards.shared.argo.stages import Stage
from guards.shared.messages.text import printable

_MAX_STORED_ROUNDS = 100  # the Lease's size is limited, so the oldest are dropped
MAX_REASON_LENGTH = 200  # of the stored reason why a step has ended its rounds
_UNNUMBERED = 0  # the number of a desired round until `with_rounds` starts it
_NEW_ROUND_REASON = "its hooks run in a new round"


def with_rounds(poll: Poll, step_scope: Scope) -> Poll:
    """Return the poll with new rounds added, and the others advanced or ended."""
    rounds_status = poll.run_state.workflow.rounds_status
    if not rounds_status.is_active:
        return poll

    desired_rounds = [*_rounds_for_replacements(poll, step_scope), *_rounds_for_removals(poll, step_scope)]
    desired_by_machine = {round_.machine_name: round_ for round_ in desired_rounds}
    rounds = []
    for current in poll.run_state.hooks.rounds:
        rounds.append(_advance_round(poll, current, desired_by_machine.get(current.machine_name)))

    # Rounds run in the order in which they are added, so add those that call hooks first.
    hooks_first = sorted(desired_by_machine.values(), key=lambda round_: not round_.stage.runs_hooks)
    for desired in hooks_first:
        rounds = _abandon_blocking_rounds(poll, rounds, desired)
        has_unfinished_round = any(
            other.machine_name == desired.machine_name and not other.is_finished for other in rounds
        )
        if not has_unfinished_round and not rounds_status.is_workflow_full:
            rounds.append(_start_round(poll, desired, earlier_rounds=rounds))

    # A finished round is stored until Argo has started a later one.
    last_started_number = rounds_status.last_started_round_number
    rounds_to_store = [round_ for round_ in rounds if round_.number >= last_started_number or not round_.is_finished]
    hooks = replace(poll.run_state.hooks, rounds=tuple(rounds_to_store[-_MAX_STORED_ROUNDS:]), have_rounds_ended=False)
    if hooks != poll.run_state.hooks:
        poll = poll.with_run_state(hooks=hooks)
    return with_preparations(poll)


def needs_current_preconditions(poll: Poll, step_scope: Scope) -> bool:
    """Return whether a machine's `beforeMachine` hooks are about to start on the preconditions of an earlier poll."""
    if are_preconditions_current(poll):
        return False
    preparing_next = _preparing_round_numbers(with_rounds(poll, step_scope))
    preparing_now = _preparing_round_numbers(poll)
    return not preparing_next.issubset(preparing_now)


def with_rounds_ended(poll: Poll, reason: str) -> Poll:
    """Return the poll with every round ended, for a step that exits. `reason` is recorded on the incomplete ones."""
    if not poll.run_state.workflow.rounds_status.is_active:
        return poll

    open_replacement_names = {replacement.name for replacement in open_replacements(poll)}
    rounds = []
    for round_ in poll.run_state.hooks.rounds:
        if round_.is_finished:
            rounds.append(round_)
        elif round_.replacement_name and round_.replacement_name not in open_replacement_names:
            rounds.append(_complete_round(round_))  # its replacement is complete
        else:
            rounds.append(_abandon_round(round_, printable(reason, MAX_REASON_LENGTH)))
    return poll.with_run_state(hooks=replace(poll.run_state.hooks, rounds=tuple(rounds), have_rounds_ended=True))


def _abandon_blocking_rounds(poll: Poll, rounds: list[Round], priority_round: Round) -> list[Round]:
    """Return `rounds`, with those that would delay the hooks of `priority_round` abandoned.

    Argo runs only one round at a time, so an earlier, unfinished round blocks a later one.
    """
    if not priority_round.stage.runs_hooks:
        return rounds
    updated = list(rounds)
    for index, round_ in enumerate(rounds):
        if round_.is_finished:
            continue
        if round_.machine_name == priority_round.machine_name:
            break  # the remaining rounds come after it, so they cannot delay it
        # `afterMachine` hooks are never interrupted.
        if round_.stage is not Stage.FINISH and not _has_unstored_success(poll, round_):
            updated[index] = _abandon_round(round_, f"{priority_round.machine_name} goes first")
    return updated


def _start_round(poll: Poll, desired: Round, earlier_rounds: list[Round]) -> Round:
    """Return the desired round in its first stage, numbered after all rounds that Argo or the run state knows."""
    used_numbers = [round_.number for round_ in earlier_rounds]
    used_numbers.append(poll.run_state.workflow.rounds_status.last_started_round_number)
    new_round = replace(desired, number=max(used_numbers) + 1, optional_stages=_optional_stages(poll, desired))
    return _enter_stage(poll, new_round, desired)


def _optional_stages(poll: Poll, new_round: Round) -> tuple[Stage, ...]:
    """Return which of the stages AVAILABLE, SOAK and CHECK are configured for the round's pool."""
    stages = []
    if select_hook_names(poll.parameters.hooks, Phase.AFTER_MACHINE, [new_round.pool_key]):
        stages.append(Stage.AVAILABLE)
    if soak_time(poll, new_round.pool_key):
        stages.append(Stage.SOAK)
    if checks_for_pools(poll, [new_round.pool_key]) or poll.parameters.compares_workloads:
        stages.append(Stage.CHECK)
    return tuple(stages)


def _preparing_round_numbers(poll: Poll) -> set[int]:
    return {round_.number for round_ in poll.run_state.hooks.rounds if round_.stage is Stage.PREPARE}


def _advance_round(poll: Poll, current: Round, desired: Round | None) -> Round:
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
        return _abandon_round(current, "Cluster API no longer removes it next")
    if desired.stage.rank > current.stage.rank:
        return _enter_stage(poll, linked_round, desired)
    if _must_repeat_hooks(poll, current, desired):
        return _abandon_round(current, _NEW_ROUND_REASON)
    return linked_round


def _enter_stage(poll: Poll, current: Round, desired: Round) -> Round:
    """Return the current round, moved to the stage of `desired` and with its hook calls."""
    update_marker = current.update_marker
    if desired.hook_calls:
        # Note the state of the machine's in-place updates when hooks are called. If it changes, their result is void.
        update_marker = find_update_marker(poll, current.machine_name)
    return replace(
        current,
        stage=desired.stage,
        hook_calls=desired.hook_calls,
        stage_started_at=poll.snapshot.server_time,
        update_marker=update_marker,
    )


def _complete_round(current: Round) -> Round:
    return Round(number=current.number, machine_name=current.machine_name, pool_key=current.pool_key, stage=Stage.DONE)


def _abandon_round(current: Round, reason: str) -> Round:
    """Return the round as ended early, in the stage that it has reached. Without a reason, it counts as complete."""
    if not reason:
        return _complete_round(current)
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
        is_removed = replacement.is_about(machine_name)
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
        return current if _has_unstored_success(poll, current) else _complete_round(current)
    if awaits_control_plane(poll, replacement):
        return _abandon_round(current, f"it waits for {replacement.wait_message}")
    if needs_new_hook_round(poll, replacement, current):
        return _abandon_round(current, _NEW_ROUND_REASON)
    return None


def _has_unstored_success(poll: Poll, round_: Round) -> bool:
    """Return whether the round's `afterMachine` hooks have succeeded, and the RolloutPermit still lists them as due.

    Such a round must stay open, because the results of a finished round are ignored.
    """
    run = find_hook_run_in_round(poll, round_.number, Phase.AFTER_MACHINE)
    return has_succeeded_for(run, round_.machine_name) and any(
        stored.name == round_.replacement_name and stored.has_pending_hooks(round_.machine_name)
        for stored in gate_of(poll.snapshot).records.replacements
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
    for phase in desired.hook_calls:
        hook_run = find_hook_run(poll, current.machine_name, phase)
        if hook_run and not hook_run.failure_message:
            return True
    return False


def _rounds_for_replacements(poll: Poll, step_scope: Scope) -> Iterator[Round]:
    """Yield the desired rounds of the machines that have left, and whose replacements are still open.

    Exempt pools get no rounds. No round is started if the supervising step is about to end, because the round would
    fail when it does. The run's next step takes over that replacement.
    """
    is_step_ending = not has_work_or_open_replacements(poll, step_scope)
    machines_by_replacement: dict[str, list[str]] = {}
    for round_ in poll.run_state.hooks.rounds:
        if not round_.is_finished:
            machines_by_replacement.setdefault(round_.replacement_name, []).append(round_.machine_name)

    for replacement in open_replacements(poll):
        if replacement.removal_started_at is None or replacement.pool_key in poll.parameters.exempt:
            continue
        if awaits_control_plane(poll, replacement):
            continue
        machines_with_rounds = machines_by_replacement.get(replacement.name, [])
        if is_step_ending and not machines_with_rounds:
            continue

        for machine_name in _machines_to_follow(poll, replacement, machines_with_rounds):
            yield _round_after_departure(poll, replacement, machine_name)


def _machines_to_follow(poll: Poll, replacement: Replacement, machines_with_rounds: list[str]) -> list[str]:
    """Return a replacement's machines that have a round or pending hooks, or else one to stand for it."""
    machines_with_hooks = [departure.machine_name for departure in replacement.departures_awaiting_hooks]
    if machines_with_rounds or machines_with_hooks:
        return list(dict.fromkeys(machines_with_rounds + machines_with_hooks))
    if find_open_round(poll, replacement.removed_machine_name):
        return [replacement.removed_machine_name]
    return [replacement.name]


def _round_after_departure(poll: Poll, replacement: Replacement, machine_name: str) -> Round:
    """Return the desired round of a machine that has left. It calls the `afterMachine` hooks once they are due."""
    departures_by_machine = {departure.machine_name: departure for departure in replacement.departures_awaiting_hooks}
    calls = {}
    if machine_name not in departures_by_machine:
        stage = _stage_without_hooks(poll, replacement, machine_name)
    elif are_after_hooks_due(poll, replacement):
        stage = Stage.FINISH
        calls[Phase.AFTER_MACHINE] = encode_after_call(poll, replacement, departures_by_machine[machine_name])
    else:
        stage = Stage.REPLACE
    return Round(
        _UNNUMBERED,
        machine_name=machine_name,
        pool_key=replacement.pool_key,
        stage=stage,
        replacement_name=replacement.name,
        hook_calls=calls,
    )


def _stage_without_hooks(poll: Poll, replacement: Replacement, machine_name: str) -> Stage:
    """Return the stage of a round whose machine has left, and has no `afterMachine` hooks pending."""
    if replacement.available_at is None or replacement.departures_awaiting_hooks:
        open_round = find_open_round(poll, machine_name)
        if open_round and open_round.stage is Stage.FINISH:
            return Stage.AVAILABLE  # its hooks are done, so the round moves on to waiting for the successor
        return Stage.REPLACE
    return Stage.SOAK if any(replacement_soak_waits(poll, replacement)) else Stage.CHECK


def _rounds_for_removals(poll: Poll, step_scope: Scope) -> Iterator[Round]:
    """Yield the rounds of the upcoming removals.

    The `beforeMachine` hooks run for one machine at a time. They wait until any `afterMachine` hooks that are due have
    finished. They do not start if the machine can already be removed, or if they have been repeated too often.
    """
    is_prepare_stage_free = not has_due_after_hooks(poll)
    for pool_plan, removal in _removals_of_step(poll, step_scope):
        pool_key = pool_key_of(pool_plan.pool)
        for machine in machines_with_data(removal):
            if removal in pool_plan.allowed_removals:
                yield Round(_UNNUMBERED, machine.name, pool_key, Stage.REPLACE)
                continue

            if not is_prepare_stage_free or not _awaits_only_hooks(pool_plan, removal):
                continue
            calls = encode_before_calls(poll, pool_key, machine.name)
            if not calls:
                continue

            is_prepare_stage_free = False  # reserved for this machine, even if its hooks do not start
            if _should_start_hooks(poll, machine.name):
                yield Round(_UNNUMBERED, machine.name, pool_key, Stage.PREPARE, hook_calls=calls)


def _awaits_only_hooks(pool_plan: PoolGatePlan, removal: Removal) -> bool:
    return {wait.rule for wait in waits_of_removal(pool_plan, removal)} == {"hook"}


def _should_start_hooks(poll: Poll, machine_name: str) -> bool:
    preparation = poll.run_state.hooks.preparations.get(machine_name)
    if preparation is not None and preparation.is_exhausted:
        return False
    return not is_removable_now(poll, machine_name)


def _removals_of_step(poll: Poll, step_scope: Scope) -> list[tuple[PoolGatePlan, Removal]]:
    """Return the removals for which this step runs the hooks, those of unavailable machines first."""
    unavailable_removals = []
    other_removals = []
    for pool_plan in plan(poll):
        for removal in pool_plan.removals:
            if not is_in_step(poll, step_scope, pool_plan.pool, removal):
                continue
            if removal.takes_only_unavailable:
                unavailable_removals.append((pool_plan, removal))
            else:
                other_removals.append((pool_plan, removal))
    return unavailable_removals + other_removals
