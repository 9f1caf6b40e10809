"""Decide whether a supervising step has timed out, and list the causes.

There are two limits: `argo.deadline` for the whole run, and the step's timeout since the rollout last made progress.
Deliberate waits, such as a soak time or an approval, count towards neither.

The deadline is tested first. The step's timeout is put off while a controller that is backing off may still use its
permit, and while the step is in a deliberate wait, which `run_state.waiting.waiting_since` marks.
"""

from dataclasses import replace
from datetime import timedelta

from guards.core.advice.diagnoses.deletions import deletion_findings
from guards.core.advice.diagnoses.unused_permits import controller_may_retry
from guards.core.advice.remedies.suggest import suggest_remedies
from guards.core.advice.reports.gate_summary import report_gate_state
from guards.core.observations import Progress
from guards.core.poll import Poll
from guards.core.rollout.rules.waiting import active_time
from guards.core.rollout.tracking.clock_skew import is_clock_catching_up
from guards.core.rollout.tracking.completion import summarize_unavailable
from guards.core.rollout.tracking.progress import (
    MAX_LOST_MACHINES,
    count_lost_machines,
    progress_and_timeout,
    scopes_to_await,
)
from guards.core.rollout.tracking.updates import in_place_findings
from guards.core.verdict import Finding, collect_remedies
from guards.core.wording.commands import inspect_machines_remedy, submit
from guards.core.wording.phrases import join_truncated
from guards.parameters import Scope
from guards.shared.durations import format_duration
from guards.shared.messages.remedies import Risk, suggest_rerun


def timeout_causes(poll: Poll, scope: Scope, remaining: list[str]) -> tuple[Finding, ...]:
    """Return the causes if the step has timed out. Empty if it may keep waiting.

    `remaining` describes the work that is left, for the message.
    """
    deadline = poll.parameters.deadline
    if deadline and active_time(poll) >= deadline:
        gist = f"{scope}: the run has been active for {format_duration(deadline)}, which is argo.deadline"
        text = f"{gist}; waiting for {_describe_awaited(remaining)}"
        rerun = suggest_rerun(submit(poll, acknowledge=True))
        return (Finding(rule="", text=text, remedies=(rerun,), gist=gist),)

    progress, limit = progress_and_timeout(poll, scope)
    if poll.now - progress.at < limit or controller_may_retry(poll) or poll.run_state.waiting.waiting_since:
        return ()
    # If the API server's clock was set back, a machine's Ready timestamp lies in the future. The rollout then only
    # seems stalled until the clock has caught up.
    if is_clock_catching_up(poll, limit):
        return ()

    return _explain_stall(poll, stall_finding(poll, scope, remaining, progress=progress, limit=limit))


def _describe_awaited(remaining: list[str]) -> str:
    """Join what the step waits for. With no work left, it only waits for the machines to stay available."""
    return "; ".join(remaining) or "stability"


def stall_finding(poll: Poll, scope: Scope, remaining: list[str], *, progress: Progress, limit: timedelta) -> Finding:
    """Return the finding that nothing has happened for `limit` since `progress`, without remedies."""
    scopes = scopes_to_await(poll, scope)
    pauses = [str(finding) for finding in _pause_findings(poll)]
    loops = _describe_replacement_loops(poll, scopes)
    waiting_for = _describe_awaited(pauses + loops + remaining)

    last_event = f"{progress.description} at {progress.at:%H:%M:%S} UTC"
    gist = f"{scope}: no progress for {format_duration(limit)} (last: {last_event})"
    stalled = Finding(rule="", text=f"{gist}, waiting for {waiting_for}", gist=gist)
    # In a scope whose pools the run does not read, every machine looks orphaned.
    known = (machine for machine in poll.snapshot.machines if machine.scope in poll.scopes or not machine.orphan_reason)
    unavailable = summarize_unavailable(machine for machine in known if machine.scope in scopes)
    if unavailable and not pauses and not loops:
        stalled = replace(stalled, summary=f"no progress for {format_duration(limit)}, because {unavailable}")
    return stalled


def _explain_stall(poll: Poll, stalled: Finding) -> tuple[Finding, ...]:
    """Return the stall with its remedies, followed by the findings that may explain it."""
    stalled = replace(stalled, remedies=suggest_remedies(poll))
    # The next run must acknowledge this failure, so the commands that the holds print need that flag too.
    parameters = poll.parameters.model_copy(update={"acknowledge": True})
    acknowledged_poll = replace(poll, parameters=parameters)
    details = (*report_gate_state(acknowledged_poll), *deletion_findings(poll), *in_place_findings(poll))
    explanations = [finding for finding in details if finding.rule != "deadlock"]
    if not stalled.remedies and not any(remedy.loss is Risk.NOTHING for remedy in collect_remedies(explanations)):
        stalled = replace(stalled, remedies=(inspect_machines_remedy(poll),))
    return (stalled, *explanations)


def _pause_findings(poll: Poll) -> list[Finding]:
    """Return one finding that names the paused objects for which the run is waiting. Empty if there are none.

    A workers-only run also waits for a paused control plane, so that is included.
    """
    if Scope.WORKERS in poll.scopes:
        pools = poll.parameters.pools and (Scope.CONTROL_PLANE, *poll.parameters.pools)
        poll = replace(poll, parameters=poll.parameters.with_scope(Scope.ALL, pools))
    if not poll.paused_objects:
        return []
    return [Finding("paused", f"the paused {join_truncated(poll.paused_objects)} to be resumed")]


def _describe_replacement_loops(poll: Poll, scopes: tuple[Scope, ...]) -> list[str]:
    """Describe each pool whose new machines keep failing, in words that follow "waiting for"."""
    causes = []
    for scope in scopes:
        for pool in poll.snapshot.pools_in_scope(scope):
            lost_count = count_lost_machines(poll, pool)
            if lost_count > MAX_LOST_MACHINES:
                causes.append(f"a stable replacement in {pool} ({lost_count} in a row were lost)")
    return causes
