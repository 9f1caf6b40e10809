"""Work out the round that each machine should have at this poll. `agenda` moves the actual rounds towards these.

A machine that has not left yet gets its round from the gate's plan (`rounds_for_removals`). Its stage is:

    PREPARE    if the removal waits only for its before hooks
    REPLACE    if the removal is allowed

A machine that has left gets its round from its replacement's record (`rounds_for_replacements`). Its stage is:

    REPLACE    until its `afterMachine` hooks are due or, without hooks, until the successor is available
    FINISH     while the hooks are due
    AVAILABLE  after the hooks, if the successor is not available yet
    SOAK       during the soak time
    CHECK      from then until the replacement is complete

The argument `step` says which step is supervising: that of the control plane, or that of the workers.
"""

from collections.abc import Iterator

from guards.core.gate.conditions.after_hooks import are_after_hooks_due
from guards.core.gate.conditions.completion import awaits_control_plane
from guards.core.gate.conditions.hooks import find_open_round
from guards.core.gate.conditions.records import open_replacements
from guards.core.gate.conditions.replacement_limit import machines_with_data
from guards.core.gate.conditions.soak import replacement_soak_waits
from guards.core.gate.machines.removals import Removal
from guards.core.gate.machines.roster import pool_key_of
from guards.core.gate.plan import is_in_step, plan
from guards.core.gate.pool_plan import PoolGatePlan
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


def rounds_for_replacements(poll: Poll, step: Scope) -> Iterator[Round]:
    """Yield the desired rounds of the machines that have left, and whose replacements are still open.

    Exempt pools get no rounds. No round is started if the supervising step is about to end, because the round would
    fail when it does. The run's next step takes over that replacement.
    """
    is_ending = not (describe_work_left(poll, poll.scopes_up_to(step)) or replacements_to_await(poll, step))
    running = [round_ for round_ in poll.run_state.rounds if not round_.is_finished]
    for record in open_replacements(poll):
        if record.removal_started_at is None or record.pool_key in poll.parameters.exempt:
            continue
        if awaits_control_plane(poll, record):
            continue
        machines_with_rounds = [round_.machine_name for round_ in running if round_.replacement_name == record.name]
        if is_ending and not machines_with_rounds:
            continue

        for machine in _machines_to_follow(poll, record, machines_with_rounds):
            yield _round_after_departure(poll, record, machine)


def _machines_to_follow(poll: Poll, record: Replacement, machines_with_rounds: list[str]) -> list[str]:
    """Return a replacement's machines that have a round or pending hooks, or else one to stand for it."""
    machines_with_hooks = [departure.machine_name for departure in record.departures_awaiting_hooks]
    machines = list(dict.fromkeys(machines_with_rounds + machines_with_hooks))
    return machines or [_machine_to_show(poll, record)]


def _round_after_departure(poll: Poll, record: Replacement, machine: str) -> Round:
    """Return the desired round of a machine that has left. It calls the `afterMachine` hooks once they are due."""
    awaiting_hooks = {departure.machine_name: departure for departure in record.departures_awaiting_hooks}
    calls = {}
    if machine not in awaiting_hooks:
        stage = _stage_without_hooks(poll, record, machine)
    elif are_after_hooks_due(poll, record):
        stage = Stage.FINISH
        calls[Phase.AFTER_MACHINE] = encode_after_call(poll, record, awaiting_hooks[machine])
    else:
        stage = Stage.REPLACE
    return Round(
        UNNUMBERED,
        machine_name=machine,
        pool_key=record.pool_key,
        stage=stage,
        replacement_name=record.name,
        hook_calls=calls,
    )


def _machine_to_show(poll: Poll, record: Replacement) -> str:
    """Return the name for a replacement's round: the last removed machine if it has a round, else the record's."""
    return record.removed_machine_name if find_open_round(poll, record.removed_machine_name) else record.name


def _stage_without_hooks(poll: Poll, record: Replacement, machine: str) -> Stage:
    """Return the stage of a round whose machine has left, and has no `afterMachine` hooks pending."""
    if record.available_at is None or record.departures_awaiting_hooks:
        current = find_open_round(poll, machine)
        if current and current.stage is Stage.FINISH:
            return Stage.AVAILABLE  # its hooks are done, so the round moves on to waiting for the successor
        return Stage.REPLACE
    return Stage.SOAK if any(replacement_soak_waits(poll, record)) else Stage.CHECK


def rounds_for_removals(poll: Poll, step: Scope) -> Iterator[Round]:
    """Yield the rounds of the upcoming removals.

    The `beforeMachine` hooks run for one machine at a time. They wait until any `afterMachine` hooks that are due have
    finished. They do not start if the machine can already be removed, or if they have been repeated too often.
    """
    may_prepare = not any(are_after_hooks_due(poll, record) for record in open_replacements(poll))
    for pool_plan, removal in _removals_of_step(poll, step):
        pool_key = pool_key_of(pool_plan.pool)
        for machine in machines_with_data(removal):
            if removal in pool_plan.allowed_removals:
                yield Round(UNNUMBERED, machine_name=machine.name, pool_key=pool_key, stage=Stage.REPLACE)
                continue

            is_next = may_prepare and _awaits_only_hooks(pool_plan, removal)
            if is_next and (calls := encode_before_calls(poll, pool_key, machine.name)):
                may_prepare = False  # this machine stays next even if its hooks do not start
                if _should_start_hooks(poll, machine.name):
                    yield Round(
                        UNNUMBERED, machine_name=machine.name, pool_key=pool_key, stage=Stage.PREPARE, hook_calls=calls
                    )


def _awaits_only_hooks(pool_plan: PoolGatePlan, removal: Removal) -> bool:
    return {wait.rule for wait in pool_plan.waits if wait.delayed_machines_text == removal.key} == {"hook"}


def _should_start_hooks(poll: Poll, machine: str) -> bool:
    preparation = poll.run_state.preparations.get(machine)
    if preparation is not None and preparation.is_exhausted:
        return False
    return not is_removable_now(poll, machine)


def _removals_of_step(poll: Poll, step: Scope) -> list[tuple[PoolGatePlan, Removal]]:
    """Return the removals for which this step runs the hooks, those of unavailable machines first."""
    repairs = []
    other_removals = []
    for pool_plan in plan(poll):
        for removal in pool_plan.removals:
            if not is_in_step(poll, step, pool_plan.pool, removal):
                continue
            if removal.takes_only_unavailable:
                repairs.append((pool_plan, removal))
            else:
                other_removals.append((pool_plan, removal))
    return repairs + other_removals
