"""Describe one run for the output of `status`, `runs` and `report`.

A run's message appears in three lengths: `sentence` is all of it, `reason` lacks the commands that pause the rollout,
and `gist` fits a screen.
"""

from dataclasses import replace

from guards.core.verdict import Result
from guards.shared import sentences
from guards.shared.text import printable
from workflows.live.document import RunStatus
from workflows.live.run import Run
from workflows.live.situation import LeaseHolder

MAX_SUMMARY_LENGTH = 300
"""The maximum length, in characters, of a run's status message in `status` and `runs`."""


def build_run_status(run: Run, namespace: str, lease_holder: LeaseHolder | None = None) -> RunStatus:
    """Build the part of the `status` output that describes one run."""
    result = run.result
    looked_at = None
    if lease_holder and lease_holder.matches_run(run) and run.has_monitoring_pod:
        looked_at = lease_holder.renewed_at

    if result:
        sentence = result.text
        reason = result.reason
        gist = summarize_result(result)
    else:
        sentence = reason = run.blocked_reason
        gist = printable(run.blocked_reason, MAX_SUMMARY_LENGTH)

    is_stop_requested = bool(run.shutdown_strategy) or run.stops_after_machine
    return RunStatus(
        name=run.name,
        namespace=namespace,
        scope=run.scope,
        by_change=bool(run.trigger_generation),  # only a triggered run records the control plane's generation
        creator=run.submitted_by,
        phase=run.phase,
        step=run.current_step_name,
        created_at=run.created_at,
        began_at=run.started_at,
        ended_at=run.ended_at,
        looked_at=looked_at,
        exit=int(result.exit) if result else None,
        replaced=run.replaced_count,
        updated=run.updated_in_place_count,
        sentence=sentence,
        reason=reason,
        commands=result.commands if result else (),
        suspended_for=run.suspended_for,
        origin=run.origin,
        is_stopped=result is not None and result.is_stop,
        is_stopping=run.is_active and is_stop_requested,
        gist=gist,
    )


def summarize_result(result: Result) -> str:
    """Shorten a run's status message. A long one loses its advice, which `explain` shows."""
    # The message of a stop lists the steps that were left undone. They may have been done since, so they are
    # omitted.
    if result.is_stop:
        summary = sentences.format_failure([cause.brief for cause in result.causes])
    elif len(result.reason) > MAX_SUMMARY_LENGTH and result.causes:
        causes = [replace(cause, remedies=()) for cause in result.causes]
        summary = sentences.format_failure(causes, result.label)
    else:
        summary = result.reason
    return printable(summary, MAX_SUMMARY_LENGTH)
