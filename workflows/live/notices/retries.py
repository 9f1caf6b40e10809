"""Decide whether to offer a retry for an open replacement, and whether it is the first thing to try.

A *retry* is a run that replaces a faulty successor again. For example, a bad commit makes a check fail on the first new
machine, and the operator reverts the commit. That machine still has the bad spec, so its check keeps failing and its
replacement stays open. The retry that takes it back to the earlier spec is said to *finish the revert*.

`retry_remedies` first asks whether the successor seems faulty, and then whether anything else should be tried before a
retry. If so, it clears `Remedy.finishes_a_revert`, and the retry is listed among the replacement's other remedies.
A retry that still has that flag gets a warning of its own from `unfinished_revert_notices`.
"""

from collections.abc import Iterator

from guards.core.advice.remedies.retry_runs import NO_FAILING_CHECK, lags_behind_its_pool, suggest_retries
from guards.core.gate.machines.roster import find_record_pool
from guards.core.gate.plan import plan
from guards.core.gate.replacements.baselines import needs_workload_comparison
from guards.core.gate.replacements.checks import checks_for_pools, is_failing_check
from guards.core.gate.replacements.hooks import find_successor
from guards.core.model import Machine
from guards.core.poll import Poll, is_available
from guards.core.replacements import Replacement
from guards.core.verdict import Finding, Level
from guards.shared.argo.hooks import Phase
from guards.shared.messages.remedies import Remedy, drop_revert_priority, new_run_remedy
from guards.shared.messages.rules import PRECONDITION_RULES
from workflows.live.last_failure import can_submit, last_failure
from workflows.live.next_run import continuing_run
from workflows.live.replacements import known_open_replacements
from workflows.live.situation import Situation


def unfinished_revert_notices(situation: Situation) -> Iterator[Finding]:
    """Warn of each successor that a run must take back to the earlier spec, and offer that run.

    Yield nothing while a run is active, because that run finishes the revert, or offers the retry itself.
    """
    if situation.active_run:
        return
    for replacement in known_open_replacements(situation):
        retries = retry_remedies(situation, replacement)
        runs = [retry for retry in retries if retry.finishes_a_revert]
        is_ordinary = not retries or _is_ordinary_run_enough(replacement, retries)
        if is_ordinary and _can_take_back(situation, replacement):
            runs = [new_run_remedy(continuing_run(situation))]
        for run in runs:
            text = f"The revert is not finished until {replacement.successor_name} is replaced"
            yield Finding("retry", text, remedies=(run,), key=replacement.name, level=Level.WARNING)


def retry_remedies(situation: Situation, replacement: Replacement) -> tuple[Remedy, ...]:
    """Return the retries to offer. They lead the advice only if nothing else is worth trying or fixing first."""
    if not _may_need_a_retry(situation, replacement):
        return ()
    retries = suggest_retries(situation.poll, [replacement])

    if _should_retry_first(situation, replacement, retries):
        return retries
    return tuple(drop_revert_priority(retry) for retry in retries)


def _can_take_back(situation: Situation, replacement: Replacement) -> bool:
    """Return whether a run can replace a reverted successor. One that is down may need an operator first."""
    poll = situation.poll
    successor = find_successor(poll, replacement)
    if successor is None or not has_lagging_successor(poll, replacement):
        return False
    next_machines: list[Machine] = []
    for pool_plan in plan(poll):
        for removal in pool_plan.allowed_removals:
            next_machines += removal.machines
    return (successor in next_machines or is_available(successor)) and can_submit(situation)


def has_lagging_successor(poll: Poll, replacement: Replacement) -> bool:
    """Return whether the successor lacks the spec that other machines of its pool have, as after a revert."""
    successor = find_successor(poll, replacement)
    pool = find_record_pool(poll, replacement)
    return successor is not None and pool is not None and lags_behind_its_pool(poll, pool, successor)


def _is_ordinary_run_enough(replacement: Replacement, retries: tuple[Remedy, ...]) -> bool:
    """Return whether the retries need no step before their run, and only the wait for workloads is open.

    That wait does not keep a run from replacing the successor itself.
    """
    return replacement.awaits_only_workloads and not any(retry.first for retry in retries)


def _should_retry_first(situation: Situation, replacement: Replacement, retries: tuple[Remedy, ...]) -> bool:
    """Return whether a retry could start now, and would achieve more than an ordinary run."""
    if _is_ordinary_run_enough(replacement, retries):
        return False
    if not can_submit(situation) or _has_unrelated_failure(situation):
        return False
    return not _successor_seemed_healthy(situation, replacement)


def _has_unrelated_failure(situation: Situation) -> bool:
    """Return whether the last run failed at a precondition, or at a hook other than `afterMachine`.

    A retry would fail there too, so that must be fixed first.
    """
    failure = last_failure(situation)
    if failure is None:
        return False
    for cause in failure.refusals:
        is_other_hook = cause.rule == "hook" and cause.key != Phase.AFTER_MACHINE
        if is_other_hook or cause.rule in PRECONDITION_RULES:
            return True
    return False


def _successor_seemed_healthy(situation: Situation, replacement: Replacement) -> bool:
    """Return whether the last run only waited for time to pass, so that an ordinary run can finish a revert."""
    if replacement.departures_awaiting_hooks:  # its afterMachine hooks have yet to succeed
        return False
    last_run = situation.lease_state.last_run
    if last_run and any(cause.key == NO_FAILING_CHECK for cause in last_run.result.causes):
        return True

    run_state = situation.lease_state.run_state
    if run_state is None:
        return False
    has_timed_wait = any(wait.until for wait in run_state.waiting.waits)
    return has_timed_wait and not any(is_failing_check(wait) for wait in run_state.waiting.waits)


def _may_need_a_retry(situation: Situation, replacement: Replacement) -> bool:
    """Return whether a hook or a check has failed on the successor, or a commit has outdated it before they passed."""
    poll = situation.poll
    successor = find_successor(poll, replacement)
    checks = checks_for_pools(poll, [replacement.pool_key])
    has_pending_hooks = bool(replacement.departures_awaiting_hooks)
    if successor and successor.outdated_reasons:
        return has_pending_hooks or bool(checks) or needs_workload_comparison(poll, replacement)

    for check in checks:
        reading = poll.snapshot.check_readings.get(check)
        if reading and reading.passing_since is None:  # the check is failing
            return True
    failure = last_failure(situation)
    return has_pending_hooks and failure is not None and failure.has_hook_failed
