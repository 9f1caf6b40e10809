"""Work out the round that each machine should have at this poll. `agenda` moves the actual rounds towards these.

A round is the group of Argo steps that shows one machine's replacement and calls its hooks. A machine has left (its
"departure") once its removal or in-place update has started.

A machine that has not left yet gets its round from the planned removals (`rounds_for_removals`). Its stage is:

    PREPARE    if the removal waits only for its before hooks
    REPLACE    if the removal is allowed

A machine that has left gets its round from its open replacement (`rounds_for_replacements`). Its stage is:

    REPLACE    until its `afterMachine` hooks are due or, without hooks, until the successor is available
    FINISH     while the hooks are due
    AVAILABLE  after the hooks, if the successor is not available yet
    SOAK       during the soak time
    CHECK      from then until the replacement is complete

The argument `step_scope` says which step is supervising: that of the control plane, or that of the workers.
"""

from collections.abc import Iterator

from guards.core.gate.conditions.data_safety import machines_with_data
from guards.core.gate.machines.removals import Removal
from guards.core.gate.machines.roster import pool_key_of
from guards.core.gate.plan import PoolGatePlan, is_in_step, plan
from guards.core.gate.replacements.hooks import are_after_hooks_due, find_open_round
from guards.core.gate.replacements.records import awaits_control_plane, open_replacements
from guards.core.gate.replacements.soak import replacement_soak_waits
from guards.core.poll import Poll
from guards.core.replacements import Replacement
from guards.core.rollout.hook_calls import encode_after_call, encode_before_calls
from guards.core.rollout.rules.step_end import replacements_to_await
from guards.core.rollout.tracking.obstacles import is_removable_now
from guards.core.rollout.tracking.work_left import describe_work_left
from guards.core.rounds import Round
from guards.parameters import Scope
from guards.shared.hooks import Phase
from guards.shared.stages import Stage

UNNUMBERED = 0
"""The number of a desired round until `agenda.with_rounds` adds it to the run state."""


def rounds_for_replacements(poll: Poll, step_scope: Scope) -> Iterator[Round]:
    """Yield the desired rounds of the machines that have left, and whose replacements are still open.

    Exempt pools get no rounds. No round is started if the supervising step is about to end, because the round would
    fail when it does. The run's next step takes over that replacement.
    """
    is_step_ending = not (
        describe_work_left(poll, poll.scopes_up_to(step_scope)) or replacements_to_await(poll, step_scope)
    )
    unfinished_rounds = [round_ for round_ in poll.run_state.rounds if not round_.is_finished]
    for replacement in open_replacements(poll):
        if replacement.removal_started_at is None or replacement.pool_key in poll.parameters.exempt:
            continue
        if awaits_control_plane(poll, replacement):
            continue
        machines_with_rounds = [
            round_.machine_name for round_ in unfinished_rounds if round_.replacement_name == replacement.name
        ]
        if is_step_ending and not machines_with_rounds:
            continue

        for machine_name in _machines_to_follow(poll, replacement, machines_with_rounds):
            yield _round_after_departure(poll, replacement, machine_name)


def _machines_to_follow(poll: Poll, replacement: Replacement, machines_with_rounds: list[str]) -> list[str]:
    """Return a replacement's machines that have a round or pending hooks, or else one to stand for it."""
    machines_with_hooks = [departure.machine_name for departure in replacement.departures_awaiting_hooks]
    machine_names = list(dict.fromkeys(machines_with_rounds + machines_with_hooks))
    return machine_names or [_machine_to_show(poll, replacement)]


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
        UNNUMBERED,
        machine_name=machine_name,
        pool_key=replacement.pool_key,
        stage=stage,
        replacement_name=replacement.name,
        hook_calls=calls,
    )


def _machine_to_show(poll: Poll, replacement: Replacement) -> str:
    """Return the name of the last removed machine if it has a round, or else the replacement's own name."""
    return (
        replacement.removed_machine_name
        if find_open_round(poll, replacement.removed_machine_name)
        else replacement.name
    )


def _stage_without_hooks(poll: Poll, replacement: Replacement, machine_name: str) -> Stage:
    """Return the stage of a round whose machine has left, and has no `afterMachine` hooks pending."""
    if replacement.available_at is None or replacement.departures_awaiting_hooks:
        open_round = find_open_round(poll, machine_name)
        if open_round and open_round.stage is Stage.FINISH:
            return Stage.AVAILABLE  # its hooks are done, so the round moves on to waiting for the successor
        return Stage.REPLACE
    return Stage.SOAK if any(replacement_soak_waits(poll, replacement)) else Stage.CHECK


def rounds_for_removals(poll: Poll, step_scope: Scope) -> Iterator[Round]:
    """Yield the rounds of the upcoming removals.

    The `beforeMachine` hooks run for one machine at a time. They wait until any `afterMachine` hooks that are due have
    finished. They do not start if the machine can already be removed, or if they have been repeated too often.
    """
    is_prepare_stage_free = not any(are_after_hooks_due(poll, replacement) for replacement in open_replacements(poll))
    for pool_plan, removal in _removals_of_step(poll, step_scope):
        pool_key = pool_key_of(pool_plan.pool)
        for machine in machines_with_data(removal):
            if removal in pool_plan.allowed_removals:
                yield Round(UNNUMBERED, machine_name=machine.name, pool_key=pool_key, stage=Stage.REPLACE)
                continue

            is_next = is_prepare_stage_free and _awaits_only_hooks(pool_plan, removal)
            if is_next and (calls := encode_before_calls(poll, pool_key, machine.name)):
                is_prepare_stage_free = False  # reserved for this machine, even if its hooks do not start
                if _should_start_hooks(poll, machine.name):
                    yield Round(
                        UNNUMBERED, machine_name=machine.name, pool_key=pool_key, stage=Stage.PREPARE, hook_calls=calls
                    )


def _awaits_only_hooks(pool_plan: PoolGatePlan, removal: Removal) -> bool:
    """Return whether hooks are all that delays the removal. A wait refers to a removal by its machines' names."""
    return {wait.rule for wait in pool_plan.waits if wait.delayed_machines_text == removal.key} == {"hook"}


def _should_start_hooks(poll: Poll, machine_name: str) -> bool:
    preparation = poll.run_state.preparations.get(machine_name)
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
