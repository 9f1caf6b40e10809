"""The notices about a replacement that the last run has left open, and the retries that they offer.

If a run ends between a machine's removal and its successor's last hook or check, the replacement stays open. Usually
the next run closes it. If the successor is faulty, the operator needs a retry: a run that replaces the successor again.
After a bad commit has been reverted, a retry can be the only way to bring that machine back to the earlier spec, and is
then said to finish the revert.
"""

from collections.abc import Iterator

from guards.core.explain.retry_runs import NO_FAILING_CHECK, suggest_retries
from guards.core.explain.skipping import find_stored_record, skip_or_close_remedies
from guards.core.freed import FreedHost
from guards.core.gate.conditions.checks import checks_for_pools, is_failing_check
from guards.core.gate.conditions.comparisons import (
    REVERT_COMMIT_REMEDY,
    needs_workload_comparison,
    skip_workloads_remedy,
)
from guards.core.gate.conditions.hooks import find_successor
from guards.core.gate.conditions.records import needs_run_to_complete
from guards.core.hosts.tracking import can_read_servers, is_any_host_awaited
from guards.core.replacements import Replacement
from guards.core.verdict import Finding, Wait
from guards.shared.hooks import Phase
from guards.shared.remedies import Purpose, Remedy, drop_revert_priority
from guards.shared.rules import PRECONDITION_RULES
from guards.shared.text import split_clauses
from workflows.live.insight import Insight, Level, notice_from_finding
from workflows.live.last_failure import can_submit, last_failure
from workflows.live.quorum import lost_quorum_notices
from workflows.live.replacements import describe_replacement, known_open_replacements
from workflows.live.situation import Situation


def open_replacement_notice(situation: Situation, record: Replacement, submit_remedies: tuple[Remedy, ...]) -> Insight:
    """Return the notice for an open replacement.

    `submit_remedies` holds the remedy that submits a run. It is empty if this notice should not advise a run.
    """
    poll = situation.poll
    message = describe_replacement(record)
    if host := _awaited_host(situation, record):
        reboot = f"Sidero wipes {host} only after a reboot. Without a BMC, a run reboots it or asks you to."
        caution = "Before you reset that host yourself, check that its data exists elsewhere."
        return Insight(
            level=Level.WARNING,
            rule="freed-host",
            what=message,
            impact=f"{reboot} {caution}",
            remedies=submit_remedies,
            details=(message, reboot, caution),
        )

    if situation.mode.has_template and not needs_run_to_complete(poll, record):
        impact = "The pool has no soak time, check or hook, so no run is needed to finish this."
        return Insight(level=Level.INFO, rule="replacement", what=message, impact=impact, details=(message,))
    return _awaiting_run_notice(situation, record, submit_remedies)


def _awaited_host(situation: Situation, record: Replacement) -> FreedHost | None:
    """Return the host that this replacement has freed, if no run has seen its wipe and a Machine waits for a host."""
    progress = situation.lease_state.progress
    if not (progress and can_read_servers(situation.poll) and is_any_host_awaited(situation.poll)):
        return None

    hosts = progress.freed_hosts.values()
    return next((host for host in hosts if host.machine in (record.departed, record.name)), None)


def _awaiting_run_notice(situation: Situation, record: Replacement, submit_remedies: tuple[Remedy, ...]) -> Insight:
    """Return the warning for a replacement that only a run, or `gate skip`, can close."""
    details = [describe_replacement(record)]
    impact = "No run is active, and a run closes it only after that."
    stored_record = find_stored_record(situation.poll, record)
    if stored_record and stored_record.available_at and stored_record.waiting_for != record.waiting_for:
        last_wait = f"The last run waited for {stored_record.waiting_for}."
        details.append(last_wait)
        impact += f" {last_wait}"

    fixes: list[Remedy] = []
    if wait := _last_workload_wait(situation, record):
        details += split_clauses(f"At its end, {wait.text}")
        for remedy in wait.remedies:
            if remedy.purpose is Purpose.INSPECT or remedy == REVERT_COMMIT_REMEDY:
                fixes.append(remedy)

    commands: list[str] = []
    for remedy in submit_remedies:
        commands += remedy.commands

    skip_remedies: tuple[Remedy, ...] = ()
    has_lost_quorum = any(lost_quorum_notices(situation))
    if not has_lost_quorum:
        skip_remedies = skip_or_close_remedies(situation.poll, record)
    if skip_remedies and record.awaits_only_workloads:
        commands += skip_workloads_remedy(situation.poll, record).commands
    elif skip_remedies:
        impact += f" Closing it by hand discards {record.discarded_by_closing}."
        close_remedy = skip_remedies[-1]  # the partial skips come before it
        commands += close_remedy.commands

    # `unfinished_revert_notices` offers the other retries.
    retries = [retry for retry in _retry_remedies(situation, record) if not retry.finishes_a_revert]
    return Insight(
        level=Level.WARNING,
        rule="replacement",
        what=describe_replacement(record),
        impact=impact,
        commands=tuple(commands),
        headline="A replacement is still open, and no run is active",
        details=tuple(details),
        remedies=(*fixes, *submit_remedies, *retries, *skip_remedies),
    )


def _last_workload_wait(situation: Situation, record: Replacement) -> Wait | None:
    """Return what the last run reported about the replacement's workloads, if they did not work."""
    progress = situation.lease_state.progress
    if progress is None or not needs_workload_comparison(situation.poll, record):
        return None
    return next((wait for wait in progress.waits if wait.rule == "workload" and wait.key == record.name), None)


def unfinished_revert_notices(situation: Situation) -> Iterator[Insight]:
    """Warn of each successor that only a retry can take back to the earlier spec.

    Yield nothing while a run is active, because the run offers the retry itself.
    """
    if situation.active_run:
        return
    for record in known_open_replacements(situation):
        for retry in _retry_remedies(situation, record):
            if retry.finishes_a_revert:
                text = f"The revert is not finished until {record.successor} is replaced"
                finding = Finding("retry", text, remedies=(retry,), key=record.name)
                yield notice_from_finding(Level.WARNING, finding, details=())


def _retry_remedies(situation: Situation, record: Replacement) -> tuple[Remedy, ...]:
    """Return the retries to offer. They lead the advice only if nothing else is worth trying or fixing first."""
    if not _may_need_a_retry(situation, record):
        return ()
    retries = suggest_retries(situation.poll, [record])

    if _should_retry_first(situation, record, retries):
        return retries
    return tuple(drop_revert_priority(retry) for retry in retries)


def _should_retry_first(situation: Situation, record: Replacement, retries: tuple[Remedy, ...]) -> bool:
    """Return whether a retry could start now, and would achieve more than an ordinary run."""
    # A wait for workloads does not keep a run from replacing the successor itself. So if the retry needs no step
    # before its run, an ordinary run does the same.
    needs_preparation = any(retry.first for retry in retries)
    if record.awaits_only_workloads and not needs_preparation:
        return False
    if not can_submit(situation) or _has_unrelated_failure(situation):
        return False
    return not _successor_seemed_healthy(situation, record)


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


def _successor_seemed_healthy(situation: Situation, record: Replacement) -> bool:
    """Return whether the last run only waited for time to pass, so that an ordinary run can finish a revert."""
    if record.pending:  # its afterMachine hooks have yet to succeed
        return False
    outcome = situation.lease_state.outcome
    if outcome and any(cause.key == NO_FAILING_CHECK for cause in outcome.result.causes):
        return True

    progress = situation.lease_state.progress
    if progress is None:
        return False
    has_timed_wait = any(wait.until for wait in progress.waits)
    return has_timed_wait and not any(is_failing_check(wait) for wait in progress.waits)


def _may_need_a_retry(situation: Situation, record: Replacement) -> bool:
    """Return whether a hook or a check has failed on the successor, or a commit has outdated it before they passed."""
    poll = situation.poll
    successor = find_successor(poll, record)
    checks = checks_for_pools(poll, [record.pool])
    has_pending_hooks = bool(record.pending)
    if successor and successor.outdated:
        return has_pending_hooks or bool(checks) or needs_workload_comparison(poll, record)

    for check in checks:
        reading = poll.snapshot.readings.get(check)
        if reading and reading.passing_since is None:
            return True
    failure = last_failure(situation)
    has_hook_failed = failure is not None and "hook" in failure.rules
    return has_pending_hooks and has_hook_failed
