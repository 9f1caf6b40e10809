"""The remedies for a wait that is urgent or has lasted too long. Notifications and `explain` show the same ones.

For example, if a health check has been failing since the last replacement, the operator can fix what the check
reports, retry the successor, or as a last resort skip the wait.

A wait delays either the completion of a replacement, which a skip ends, or the next removal, which an override of the
gate lets through.
"""

import shlex
from collections.abc import Iterator

from guards.core.advice.remedies.replace_runs import replace_remedies
from guards.core.advice.remedies.retry_runs import suggest_retries
from guards.core.advice.remedies.skipping import skip_hooks_remedies, skip_or_close_remedies
from guards.core.gate.conditions.wiping import overrides_unless_last_copy
from guards.core.gate.machines.health import is_down
from guards.core.gate.plan import plan
from guards.core.gate.replacements.baselines import build_comparison, skip_workloads_remedy, watched_records
from guards.core.gate.replacements.checks import is_failing_check
from guards.core.gate.replacements.hooks import are_after_hooks_due, blame_key, find_successor
from guards.core.gate.replacements.records import open_replacements, pool_reference
from guards.core.gate.replacements.rollout_machines import revert_remedies
from guards.core.model import Machine
from guards.core.poll import Poll
from guards.core.replacements import Replacement
from guards.core.verdict import Wait
from guards.core.wording import commands
from guards.shared.messages.remedies import (
    Purpose,
    Remedy,
    Step,
    in_workload_cluster,
    inspection_remedy,
    safe_remedy,
    sort_by_risk,
)
from guards.shared.messages.rules import look_up_rule
from guards.shared.runs import RunKind

_MAX_REPLACEMENTS_IN_WARNING = 2  # for how many the override's warning lists what would be skipped


def remedies_for_wait(poll: Poll, wait: Wait) -> tuple[Remedy, ...]:
    """Return how to remove the cause of the wait, followed by how to skip it."""
    own_remedies = [remedy for remedy in wait.remedies if remedy.purpose is not Purpose.EXPLAIN]
    refers_to_explain = any(remedy.purpose is Purpose.EXPLAIN for remedy in wait.remedies)
    retries = suggest_retries(poll, _suspected_replacements(poll, wait), active=True)
    remedies = [*_cause_remedies(poll, wait), *retries, *own_remedies]

    # A wait that tells the operator to see `explain` must get a further remedy here: a retry if one is possible, and
    # otherwise a way to skip the wait.
    needs_further_remedy = refers_to_explain and not retries
    if wait.rule == "workload" and not own_remedies:
        remedies += _unsteady_workload_remedies(poll)
    elif needs_further_remedy or not own_remedies:
        started = [replacement for replacement in open_replacements(poll) if replacement.removal_started_at]
        remedies += _skip_remedies(poll, wait, started)
        overrides = list(_override_remedies(poll, wait, started))
        if overrides and all(remedy.is_last_resort for remedy in remedies):
            remedies.append(commands.explain_remedy(poll))  # an override is never the only thing to do
        remedies += overrides
    return sort_by_risk(remedies)


def _unsteady_workload_remedies(poll: Poll) -> Iterator[Remedy]:
    """Yield the remedies for workloads that pass at this moment, but never do so for long enough."""
    records = [record for record in open_replacements(poll) if build_comparison(poll, record)]
    for record in (*records, *(() if records else watched_records(poll))):
        if successor := find_successor(poll, record):
            command = shlex.join(("kubectl", "describe", "node", successor.node_name))
            yield in_workload_cluster(inspection_remedy(f"check Node {successor.node_name}", command))
    yield from revert_remedies(poll)
    yield from (skip_workloads_remedy(poll, record) for record in records)


def _cause_remedies(poll: Poll, wait: Wait) -> tuple[Remedy, ...]:
    """Return how to undo the hooks that may have caused the wait, or else the general advice for the wait's rule."""
    if undo := undo_hook_remedies(poll, wait):
        return undo
    advice = look_up_rule(wait.rule).overdue_advice
    return (safe_remedy(advice),) if advice else ()


def _suspected_replacements(poll: Poll, wait: Wait) -> list[Replacement]:
    """Return the open replacements whose successor may be why this check fails, or this hook does not finish."""
    if is_failing_check(wait):
        replacements = list(open_replacements(poll))
        if wait.rule == "check":  # a replacement that awaits only workloads has passed its checks
            return [replacement for replacement in replacements if not replacement.awaits_only_workloads]
        return replacements
    if wait.rule == "hook":
        return [replacement for replacement in open_replacements(poll) if are_after_hooks_due(poll, replacement)]
    return []


def undo_hook_remedies(poll: Poll, wait: Wait) -> tuple[Remedy, ...]:
    """Return the advice for a check that began to fail when `beforeMachine` hooks ran. Empty for any other wait."""
    if wait.rule != "check":
        return ()
    hooks = poll.run_state.hooks.suspected_hooks_by_wait.get(blame_key(wait))
    if not hooks:
        return ()

    undo = Step(f"if the hooks {hooks} make the check fail, waiting does not help: undo their work")
    change = "change the hooks or the check to keep that from recurring, export and apply, and stop and submit again"
    no_command = ""
    fix_hooks = safe_remedy(change, no_command, undo)
    fix_cluster = safe_remedy("if they are not the cause, repair what the check reports")
    return fix_hooks, fix_cluster


def _skip_remedies(poll: Poll, wait: Wait, started: list[Replacement]) -> Iterator[Remedy]:
    """Yield the remedies that skip what an open replacement still waits for."""
    delays_completion = not wait.delayed_machines_text  # otherwise it delays a removal
    for replacement in started:
        if delays_completion and pool_reference(poll, replacement) == wait.pool:
            yield from skip_or_close_remedies(poll, replacement)
        elif wait.rule == "hook" and are_after_hooks_due(poll, replacement):
            yield from skip_hooks_remedies(poll, replacement)


def _override_remedies(poll: Poll, wait: Wait, started: list[Replacement]) -> Iterator[Remedy]:
    """Yield the override that lets the delayed removal through the gate, or `--replace` for a machine that is down."""
    delayed_machines = _find_delayed_machines(poll, wait)
    if not delayed_machines:
        return
    if poll.parameters.kind is RunKind.REPLACE or is_down(delayed_machines[0], poll):
        yield from replace_remedies(poll, delayed_machines[0], active=True)
        return
    text = commands.describe_override(wait.delayed_machines_text)
    for replacement in started[:_MAX_REPLACEMENTS_IN_WARNING]:
        text += f", and {replacement.skip_warning_message}"
    override = commands.override_remedy(poll, delayed_machines[0], text)
    yield from overrides_unless_last_copy(poll, delayed_machines, override)


def _find_delayed_machines(poll: Poll, wait: Wait) -> tuple[Machine, ...]:
    """Return the machines whose removal the wait delays. The wait names them by their removal's key."""
    for pool_plan in plan(poll):
        for removal in pool_plan.removals:
            if removal.key == wait.delayed_machines_text:
                return removal.machines
    return ()
