"""Find the open replacements that will not complete without an operator.

The gate keeps a record of each replacement until the new machine, the successor, works. If it never does, the operator
can close the record, or start a retry: a run that names the successor to have it replaced again.
"""

from guards.core.explain.assessment import checks_pass
from guards.core.explain.new_machines import may_come_up
from guards.core.gate.conditions.after_hooks import are_after_hooks_due
from guards.core.gate.conditions.hooks import find_successor
from guards.core.gate.conditions.records import open_replacements
from guards.core.gate.conditions.replacement_limit import find_blocking_replacements
from guards.core.gate.machines.health import is_down
from guards.core.gate.machines.retried import is_retried
from guards.core.gate.plan import plan
from guards.core.poll import Poll, find_unavailable_machines
from guards.core.replacements import Replacement


def records_worth_closing(poll: Poll) -> list[Replacement]:
    """Return the stalled replacements that alone hold a removal or the end of the run, so that closing them helps."""
    # A replacement still makes progress if its successor may come up, or is about to be replaced itself.
    unavailable = find_unavailable_machines(poll.snapshot)
    progressing = {machine.name for machine in unavailable if may_come_up(poll, machine)}
    for pool_plan in plan(poll):
        for removal in pool_plan.removals:
            progressing.update(machine.name for machine in removal.machines)

    stalled = []
    for record in _records_holding_run(poll):
        awaits_successor = record.gone_at is not None and record.available_at is None
        if awaits_successor and record.successor_name not in progressing:
            stalled.append(record)
    return stalled


def _records_holding_run(poll: Poll) -> list[Replacement]:
    """Return the open replacements that hold the next removal or, if no removal is left, the end of the run."""
    pool_plans = [pool_plan for pool_plan in plan(poll) if poll.parameters.covers(pool_plan.pool.scope)]
    if not pool_plans:  # before it ends, a run also waits for the replacements outside its scope
        return [record for record in open_replacements(poll) if not poll.parameters.covers(record.scope)]

    records: list[Replacement] = []
    for pool_plan in pool_plans:
        if pool_plan.blocking_finding and pool_plan.blocking_finding.rule == "replacement":
            for removal in pool_plan.removals:
                records += find_blocking_replacements(poll, pool_plan.pool, removal)
    return records


def records_needing_retry(poll: Poll) -> list[Replacement]:
    """Return the replacements whose outdated successor is down, and goes only if a run names it."""
    held = []
    for record in open_replacements(poll):
        successor = find_successor(poll, record)
        if successor is None or not successor.outdated_reasons:
            continue
        if not is_down(successor, poll):
            continue
        if are_after_hooks_due(poll, record) or is_retried(poll, record) or not checks_pass(poll):
            held.append(record)
    return held
