"""Build the notifications that page an operator while a run is active.

Each poll yields all that apply, and the sender delivers each key once. A key that contains the number of days waited
thus becomes a daily reminder.
"""

from collections.abc import Iterator
from dataclasses import replace

from guards.core.explain.certificates import find_held_rotation, rotation_finding
from guards.core.explain.deletions import find_stuck_deletions
from guards.core.explain.overdue import remedies_for_wait
from guards.core.explain.remedies import suggest_remedies
from guards.core.explain.storage_setup import upcoming_storage_failures
from guards.core.gate import commands as gate_commands
from guards.core.hosts.advice import urgent_spare_host_findings
from guards.core.poll import Poll
from guards.core.rollout.messages.notifications import (
    Message,
    NotificationEvent,
    build_message,
    urgent_message,
    with_pause_commands,
)
from guards.core.rollout.rules.pause_checks import check_not_paused
from guards.core.rollout.rules.pause_commands import pause_commands
from guards.core.rollout.tracking.attention import (
    REMINDER_INTERVAL,
    are_all_available,
    cause_of,
    endangers_certificates,
    held_duration,
    overdue_waits,
    pages_separately,
)
from guards.core.rollout.tracking.machine_descriptions import summarize_unavailable
from guards.core.rollout.tracking.stall import last_progress_if_stalled
from guards.core.rounds import describe_suspected_hooks
from guards.core.verdict import Finding, Verdict, collect_remedies
from guards.core.wording import join_truncated
from guards.parameters import Scope
from guards.shared.durations import format_duration


def attention_messages(poll: Poll, verdict: Verdict, scope: Scope) -> Iterator[Message]:
    """Yield urgent notifications about a rollout that needs an operator.

    The possible causes are too many workers down, an overdue wait such as for an approval, a storage setting that will
    hold a later pool, expiring certificates, a freed host, a pause, and a stall. A pause or stall is notified only
    once, until the rollout makes progress again. A pause is not urgent while every machine is available.
    """
    last_progress = poll.run_state.last_progress_by_scope[scope]
    yield from _workers_violation_messages(poll)
    yield from _overdue_messages(poll)
    yield from _stuck_deletion_messages(poll)
    yield from _certificate_messages(poll)
    for finding in (*upcoming_storage_failures(poll), *urgent_spare_host_findings(poll)):
        yield urgent_message(poll, f"{finding.rule} {finding.key}", finding)

    if poll.blocking_pauses:
        text = f"Paused: {join_truncated(poll.blocking_pauses)}. No machine is replaced until it is resumed"
        event = NotificationEvent.HELD if are_all_available(poll) else NotificationEvent.WAITING
        pause = Finding(rule="", text=text, remedies=collect_remedies(check_not_paused(poll)))
        yield build_message(poll.parameters, poll.now, event, pause, key=f"paused {last_progress.description}")
    elif stalled := last_progress_if_stalled(poll, scope):
        yield _stall_message(poll, verdict, last_event=stalled.description)


def _workers_violation_messages(poll: Poll) -> Iterator[Message]:
    if violation := poll.run_state.workers_violation_message:
        text = f"Outside this run's scope: {violation}. The run keeps supervising the control plane."
        workers_snapshot = replace(poll.snapshot, pools=poll.snapshot.pools_in_scope(Scope.WORKERS))
        message = urgent_message(poll, "workers violation", lead=text)
        yield with_pause_commands(message, pause_commands(workers_snapshot))


def _overdue_messages(poll: Poll) -> Iterator[Message]:
    """Yield a daily reminder for each delay of the rollout that needs an operator's attention."""
    since = poll.run_state.held_since
    days = held_duration(poll) // REMINDER_INTERVAL
    for wait in overdue_waits(poll):
        topic = wait.key if wait.urgent else "held"
        if pages_separately(poll, wait):
            topic = cause_of(wait)
        key = f"{topic} {since} {days}"
        # Notify again if the rollout is still stuck after a machine has come or gone.
        if wait.rule == "deadlock":
            key += f" {sorted(machine.uid for machine in poll.snapshot.machines)}"
        explain = gate_commands.explain_remedy(poll)
        remedies = remedies_for_wait(poll, wait) or (explain,)
        cause = replace(wait, remedies=remedies).finding
        yield urgent_message(poll, key, cause, lead=describe_held_since(poll))


def _stuck_deletion_messages(poll: Poll) -> Iterator[Message]:
    """Yield a daily alert for each deletion that does not end while the run waits. Any other run reports a stall."""
    if poll.run_state.waiting_since:
        days = held_duration(poll) // REMINDER_INTERVAL
        for finding in find_stuck_deletions(poll):
            yield urgent_message(poll, f"deleting {finding.machine} {days}", finding)


def _certificate_messages(poll: Poll) -> Iterator[Message]:
    """Yield a daily alert while the run may let certificates expire, and another as soon as it is too late."""
    rotation = find_held_rotation(poll)
    if rotation is None or not endangers_certificates(poll, rotation):
        return

    finding = rotation_finding(poll, rotation, active=True)
    if not finding.remedies:
        finding = replace(finding, remedies=(gate_commands.explain_remedy(poll),))
    days = (poll.now - poll.run_state.started_at) // REMINDER_INTERVAL
    yield urgent_message(poll, f"certificates {rotation.is_late} {days}", finding)


def _stall_message(poll: Poll, verdict: Verdict, last_event: str) -> Message:
    """Return the alert for a rollout that has made no progress since `last_event`, such as "w-1 is gone"."""
    suspected_hooks = dict.fromkeys(poll.run_state.suspected_hooks_by_wait.values())
    causes = "".join(f"; {describe_suspected_hooks(hooks)}" for hooks in suspected_hooks)
    lead = f"No progress for {format_duration(poll.parameters.stuck_after)} (last: {last_event}{causes})."

    suggestions = (*suggest_remedies(poll, active=True), gate_commands.inspect_machines_remedy(poll))
    state = Finding(rule="", text=verdict.message, remedies=suggestions, summary=summarize_unavailable(poll.machines))
    return urgent_message(poll, f"stuck {last_event}", state, *verdict.findings, lead=lead)


def describe_held_since(poll: Poll) -> str:
    return f"Held since {poll.run_state.held_since:%Y-%m-%d %H:%M} UTC."
