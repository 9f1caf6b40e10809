"""The notices about work that is pending while no run is active.

Two things wait for a run: a removal that the gate holds, and a replacement that the last run has left open.
"""

from collections.abc import Iterator

from guards.core.gate.plan import PoolGatePlan, plan
from guards.core.gate.replacements.hooks import find_successor
from guards.core.gate.replacements.records import needs_run_to_complete
from guards.core.poll import Poll
from guards.core.rollout.rules.outlook import scope_for_next_run
from guards.core.wording import join_truncated
from guards.shared.remedies import Remedy, suggest_rerun
from workflows.live.gate import Admission, admission_state, are_all_pools_gated
from workflows.live.insight import Insight, Level
from workflows.live.last_failure import can_submit
from workflows.live.left_open import open_replacement_notice
from workflows.live.next_run import submit_command, unacknowledged_failures
from workflows.live.replacements import known_open_replacements
from workflows.live.situation import Situation


def pending_work_notices(situation: Situation) -> Iterator[Insight]:
    """Yield the removals and the open replacements that wait for a run, and advise one unless it would be refused."""
    if situation.active_run:
        return

    submit_remedies: tuple[Remedy, ...] = ()
    if awaits_a_run(situation) and can_submit(situation):
        submit_remedies = _start_remedies(situation)

    held_plans = _held_plans(situation.poll)
    if held_plans and submit_remedies:
        yield _held_rollout_notice(held_plans, submit_remedies)
        submit_remedies = ()  # the same run closes the replacements
    for record in known_open_replacements(situation):
        if record.removal_started_at:
            yield open_replacement_notice(situation, record, submit_remedies)


def _held_plans(poll: Poll) -> list[PoolGatePlan]:
    """Return the pending removals of each pool that the gate is blocking now."""
    return [pool_plan for pool_plan in plan(poll) if admission_state(poll.snapshot, pool_plan.pool) is Admission.HELD]


def _held_rollout_notice(held_plans: list[PoolGatePlan], submit_remedies: tuple[Remedy, ...]) -> Insight:
    pool_names = join_truncated(pool_plan.pool.name for pool_plan in held_plans)
    message = f"The rollout of {pool_names} is held: no run is active"
    details = [message]
    next_removals = [pool_plan.allowed_removals[0] for pool_plan in held_plans if pool_plan.allowed_removals]
    if next_removals:
        impact = f"{next_removals[0]} goes next, once a run permits it."
        details.append(impact)
    else:
        impact = "Nothing is removed until a run permits it."
    return Insight(level=Level.WARNING, what=message, impact=impact, remedies=submit_remedies, details=tuple(details))


def _start_remedies(situation: Situation) -> tuple[Remedy, ...]:
    """Return the remedy that submits the next run."""
    text = "acknowledge the failure and start a run" if unacknowledged_failures(situation) else "start a run"
    for record in known_open_replacements(situation):
        successor = find_successor(situation.poll, record)
        # The operator may expect a newer commit to replace a successor on which a hook has failed. The run does not
        # do that, so the remedy says so.
        has_pending_hooks = bool(record.departures_awaiting_hooks)
        if successor and successor.outdated_reasons and has_pending_hooks:
            text += f", which keeps {successor.name} until the afterMachine hooks have succeeded on it"
            break
    command = submit_command(situation, scope_for_next_run(situation.poll))
    return (suggest_rerun(command, text),)


def awaits_a_run(situation: Situation) -> bool:
    """Return whether a removal or an open replacement waits for a run."""
    poll = situation.poll
    if not are_all_pools_gated(poll.snapshot):
        return False
    for record in known_open_replacements(situation):
        if not record.removal_started_at:
            continue  # its permit is unused, so no machine has left
        # Without the WorkflowTemplate, any pool may have a soak time, a check or a hook.
        if needs_run_to_complete(poll, record) or not situation.mode.has_template:
            return True
    return bool(_held_plans(poll))
