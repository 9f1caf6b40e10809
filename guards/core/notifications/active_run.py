"""Collect the notifications of an active run: it has started, has remediated a machine, waits, or needs an operator.

Only the last kind pages somebody. One delay can cause two notifications: a request for an approval is announced at
first, and pages once it is overdue. Each poll yields all that apply, and the sender delivers each key once. A key that
contains the number of days waited thus becomes a daily reminder.

The `wait` step adds *alarms* for unavailable machines, budget violations and long stalls. During a rollout, these would
make the run fail or time out. A waiting run only reports them, because no machine can be removed while it waits.
"""

from collections.abc import Iterable, Iterator
from dataclasses import replace
from datetime import datetime

from guards.core.advice.diagnoses.deletions import find_stuck_deletions
from guards.core.advice.diagnoses.freed_hosts import urgent_spare_host_findings
from guards.core.advice.remedies.held_workers import rejected_remediation_findings
from guards.core.advice.remedies.overdue import remedies_for_wait
from guards.core.advice.remedies.pause_commands import pause_commands
from guards.core.advice.remedies.suggest import down_machine_remedies, suggest_remedies
from guards.core.advice.reports.certificates import describe_due_expiry, find_held_rotation, rotation_finding
from guards.core.advice.reports.gate_summary import hidden_workload_findings, outline_gate
from guards.core.advice.reports.storage_setup import upcoming_storage_failures
from guards.core.gate.conditions.workloads import is_baseline_unreadable
from guards.core.gate.machines.health import due_machines, is_down
from guards.core.gate.machines.order import exclude_deleting
from guards.core.gate.machines.pauses import unpaused_rolling_pools
from guards.core.gate.preconditions.blocking import is_precondition_wait
from guards.core.lease_state import ActionState, RemediationRecord
from guards.core.model import Machine
from guards.core.notifications.message import (
    Message,
    NotificationEvent,
    build_message,
    urgent_message,
    with_pause_commands,
)
from guards.core.observations import Progress
from guards.core.poll import Poll, may_be_starting
from guards.core.rollout.messages.named_machine import describe_replacement
from guards.core.rollout.messages.status import describe_changes
from guards.core.rollout.rules.budget import find_budget_violations
from guards.core.rollout.rules.counts import spare_worker_uids
from guards.core.rollout.rules.down_machines import check_budget_left, down_machine_findings
from guards.core.rollout.rules.requirements import check_not_paused
from guards.core.rollout.rules.timeouts import stall_finding
from guards.core.rollout.tracking.attention import (
    BLOCKED_CAUSE,
    REMINDER_INTERVAL,
    are_all_available,
    cause_of,
    endangers_certificates,
    held_duration,
    is_halted,
    is_lasting_second_cause,
    overdue_waits,
    pages_separately,
)
from guards.core.rollout.tracking.completion import describe_work_left
from guards.core.rollout.tracking.progress import last_progress_if_stalled
from guards.core.rounds import describe_suspected_hooks
from guards.core.verdict import Finding, Verdict, Wait, prepend_remedies
from guards.core.wording import commands
from guards.core.wording.phrases import join_truncated
from guards.parameters import Scope
from guards.shared.messages.rules import look_up_rule
from guards.shared.naming import WAIT_OVERDUE_AFTER
from guards.shared.runs import RunKind


def current_notifications(
    poll: Poll, verdict: Verdict, scope: Scope, acts: Iterable[RemediationRecord]
) -> Iterator[Message]:
    """Yield all notifications that apply at a poll which does not end the run, including those already sent."""
    yield from _start_messages(poll, verdict)
    yield from _remediation_messages(poll, acts)
    yield from _wait_messages(poll, verdict)
    yield from attention_messages(poll, verdict, scope)
    if any(wait.suspends or wait.rule == "suspended" for wait in poll.run_state.waiting.waits):
        yield from _outage_alarms(
            poll, _down_machines(poll), []
        )  # this pod may go on polling in place of the `wait` step


def _start_messages(poll: Poll, verdict: Verdict) -> Iterator[Message]:
    if text := _describe_start(poll):
        warnings = [finding for finding in verdict.findings if finding.rule == "credential"]
        yield build_message(poll.parameters, poll.now, NotificationEvent.STARTED, *warnings, lead=text)


def _describe_start(poll: Poll) -> str:
    """Say what the run replaces, which a stopped pool is no part of. Empty until a rollout is under way."""
    if poll.parameters.kind is RunKind.REPLACE:
        return f"This run {describe_replacement(poll)}."
    if poll.parameters.serves_health_check:
        names = join_truncated(machine.name for _, machine in due_machines(poll.snapshot))
        return f"This run replaces only what has failed its MachineHealthCheck: {names}." if names else ""
    rolling = unpaused_rolling_pools(poll.snapshot)
    if not rolling:
        return ""
    if poll.parameters.kind is RunKind.REPAIR:
        return "This repair run replaces only machines that are down."

    parts = []
    released = [str(pool) for pool in rolling if not poll.is_stopped(pool)]
    if poll.parameters.kind is RunKind.RETRY and len(released) < len(rolling):
        parts.append(f"This run retries {join_truncated(poll.parameters.repair_machines)}, and keeps the stop.")
    if released:
        parts.append(describe_changes(poll) or f"Cluster API is replacing machines of {join_truncated(released)}.")
    return " ".join(parts)


def _remediation_messages(poll: Poll, acts: Iterable[RemediationRecord]) -> Iterator[Message]:
    for act in acts:
        if act.run_uid == poll.parameters.workflow_uid and act.state is not ActionState.INTENDED:
            key = f"{act.action} {act.machine_uid} {act.recorded_at}"
            text = f"{act}: {act.evidence}"
            yield build_message(poll.parameters, poll.now, NotificationEvent.ACT, key=key, lead=text)


def _wait_messages(poll: Poll, verdict: Verdict) -> Iterator[Message]:
    """Yield one notification for each intentional delay of the rollout, such as a soak time or an approval.

    The notification that asks for an approval is yielded only once the run is suspended.
    """
    for wait in poll.run_state.waiting.waits:
        needs_approval = wait.suspends and wait.until is None
        is_not_requested_yet = needs_approval and wait != verdict.suspending_wait
        # The advice for a freed host is to rescue or erase it, which is too much for a read that may work again soon.
        if wait.urgent or wait.rule == "freed-host" or is_not_requested_yet or look_up_rule(wait.rule).is_routine:
            continue

        notes = []
        if needs_approval:
            notes.append(Finding(rule="", text="a run that you submit for this cluster meanwhile stays queued"))
        if expiry := describe_due_expiry(poll):
            notes.append(Finding("certificates", expiry))
        occasion = wait.key or f"{wait.pool} {wait.delayed_machines_text}"
        key = f"{wait.rule} {occasion}"
        yield build_message(poll.parameters, poll.now, NotificationEvent.HELD, wait.finding, *notes, key=key)


def attention_messages(poll: Poll, verdict: Verdict, scope: Scope) -> Iterator[Message]:
    """Yield urgent notifications about a rollout that needs an operator.

    The possible causes are too many workers down, an overdue wait such as for an approval, a storage setting that will
    hold a later pool, expiring certificates, a freed host, a pause, and a stall. A pause or stall is notified only
    once, until the rollout makes progress again. A pause is not urgent while every machine is available.
    """
    last_progress = poll.run_state.progress.last_progress_by_scope[scope]
    yield from _workers_violation_messages(poll)
    yield from _overdue_messages(poll)
    yield from _stuck_deletion_messages(poll)
    yield from _certificate_messages(poll)
    for finding in (
        *upcoming_storage_failures(poll),
        *urgent_spare_host_findings(poll),
        *rejected_remediation_findings(poll, active=True),
    ):
        yield urgent_message(poll, f"{finding.rule} {finding.key}", finding)

    if poll.blocking_pauses:
        event = NotificationEvent.HELD if are_all_available(poll) else NotificationEvent.WAITING
        key = f"paused {last_progress.description}"
        yield build_message(poll.parameters, poll.now, event, *check_not_paused(poll), key=key)
    elif stalled := last_progress_if_stalled(poll, scope):
        yield _stall_message(poll, verdict, scope, stalled)


def _workers_violation_messages(poll: Poll) -> Iterator[Message]:
    if violation := poll.run_state.workers_violation_message:
        text = f"Outside this run's scope: {violation}. The run keeps supervising the control plane."
        workers_snapshot = replace(poll.snapshot, pools=poll.snapshot.pools_in_scope(Scope.WORKERS))
        message = urgent_message(poll, "workers violation", lead=text)
        yield with_pause_commands(message, pause_commands(workers_snapshot))


def _overdue_messages(poll: Poll) -> Iterator[Message]:
    """Yield a daily reminder for each delay of the rollout that needs an operator's attention."""
    since = poll.run_state.waiting.held_since
    days = held_duration(poll) // REMINDER_INTERVAL
    requirements = _missing_requirements(poll)
    overdue = overdue_waits(poll)
    if overdue_requirements := [wait for wait in overdue if wait in requirements]:
        # Each failure is news, but a further read that fails is not, because the first message has listed it.
        failures = [wait for wait in overdue_requirements if not wait.is_failed_read]
        first_failed_read = [wait for wait in overdue_requirements if wait.is_failed_read][:1]
        topics = " ".join(_topic_of(poll, wait) for wait in (*failures, *first_failed_read))
        causes = [_with_overdue_remedies(poll, wait) for wait in requirements]
        yield urgent_message(poll, f"{topics} {since} {days}", *causes, lead=_describe_held_since(poll))

    for wait in overdue:
        if wait in requirements:
            continue
        key = f"{_topic_of(poll, wait)} {since} {days}"
        # Notify again if the rollout is still stuck after a machine has come or gone.
        if wait.rule == "deadlock":
            key += f" {sorted(machine.uid for machine in poll.snapshot.machines)}"
        yield urgent_message(poll, key, _with_overdue_remedies(poll, wait), lead=_describe_held_since(poll))


def _missing_requirements(poll: Poll) -> list[Wait]:
    """Return all that the preconditions wait for, if one lacks access or a tool. These waits share one message."""
    waits = [
        wait for wait in poll.run_state.waiting.waits if is_precondition_wait(wait) or is_baseline_unreadable(wait)
    ]
    return waits if any(wait.is_failed_read for wait in waits) else []


def _topic_of(poll: Poll, wait: Wait) -> str:
    if pages_separately(poll, wait):
        return cause_of(wait)
    return wait.key if wait.urgent else "held"


def _with_overdue_remedies(poll: Poll, wait: Wait) -> Finding:
    remedies = remedies_for_wait(poll, wait) or (commands.explain_remedy(poll),)
    return replace(wait, remedies=remedies).finding


def _stuck_deletion_messages(poll: Poll) -> Iterator[Message]:
    """Yield a daily alert for each deletion that does not end while the run waits. Any other run reports a stall."""
    if poll.run_state.waiting.waiting_since:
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
        finding = replace(finding, remedies=(commands.explain_remedy(poll),))
    days = (poll.now - poll.run_state.started_at) // REMINDER_INTERVAL
    yield urgent_message(poll, f"certificates {rotation.is_late} {days}", finding)


def _stall_message(poll: Poll, verdict: Verdict, scope: Scope, last: Progress) -> Message:
    """Return the alert for a rollout that has made no progress for `stuckAfter`. Its timeout has the same cause."""
    remaining = describe_work_left(poll, poll.scopes_up_to(scope))
    stalled = stall_finding(poll, scope, remaining, progress=last, limit=poll.parameters.stuck_after)
    suspected_hooks = dict.fromkeys(poll.run_state.hooks.suspected_hooks_by_wait.values())
    suspicions = [Finding(rule="", text=describe_suspected_hooks(hooks)) for hooks in suspected_hooks]
    remedies = (*suggest_remedies(poll, active=True), commands.inspect_machines_remedy(poll))
    causes = prepend_remedies(remedies, [stalled, *suspicions, *verdict.findings])
    return urgent_message(poll, f"stuck {last.description}", *causes)


def _describe_held_since(poll: Poll) -> str:
    return f"Held since {poll.run_state.waiting.held_since:%Y-%m-%d %H:%M} UTC."


def wait_step_alarms(poll: Poll) -> Iterator[Message]:
    """Yield the alarms of the `wait` step that apply at this poll."""
    down = _down_machines(poll)
    budget_violations = list(find_budget_violations(poll))
    # If no machine is down, a cached pool may merely have outdated `replicas`, so wait for freshly listed objects.
    yield from _outage_alarms(poll, down, budget_violations if down or poll.snapshot.is_full_read else [])

    is_deliberate = is_halted(poll) and are_all_available(poll)
    if not poll.run_state.waiting.waits and held_duration(poll) >= WAIT_OVERDUE_AFTER and not is_deliberate:
        has_own_alarm = bool(down or budget_violations) or any(find_stuck_deletions(poll))
        is_news = not has_own_alarm and is_lasting_second_cause(poll, BLOCKED_CAUSE, poll.parameters.stuck_after)
        yield _stall_alarm(poll, BLOCKED_CAUSE if is_news else "held", budget_violations)


def _down_machines(poll: Poll) -> list[Machine]:
    machines = exclude_deleting(poll.snapshot.machines)
    return [machine for machine in machines if is_down(machine, poll) and _should_be_up(machine, poll)]


def _outage_alarms(poll: Poll, down: list[Machine], budget_violations: list[Finding]) -> Iterator[Message]:
    """Yield one alarm for the violations, and for the machines that are down and not marked for maintenance.

    It is sent again when a further machine fails, but only once a day for a machine that fails repeatedly.
    """
    unexpected = [machine for machine in down if not machine.maintenance_annotations]
    causes = [*budget_violations, *down_machine_findings(unexpected, budget_violations)]
    if not causes:
        return
    latest = max(unexpected or down, key=_failed_at, default=None)
    occasion = f"{latest.uid} {_failed_at(latest):%F}" if latest else ""
    if not budget_violations:
        yield urgent_message(poll, f"down {occasion}", *prepend_remedies(down_machine_remedies(poll), causes))
        return

    note = Finding(rule="", text="the run keeps waiting, and grants no permit")
    remedies = suggest_remedies(poll, active=True) or (commands.inspect_machines_remedy(poll),)
    causes += [*hidden_workload_findings(poll), note]
    yield urgent_message(poll, f"budget {occasion}", *prepend_remedies(remedies, causes))


def _stall_alarm(poll: Poll, topic: str, budget_violations: list[Finding]) -> Message:
    """Return the daily reminder for a run that stays held although it has no deliberate wait."""
    days_held = held_duration(poll) // REMINDER_INTERVAL
    key = f"{topic} {poll.run_state.waiting.held_since} {days_held}"
    reasons = [*budget_violations, *check_budget_left(poll)]
    if reasons:
        reasons += hidden_workload_findings(poll)
    else:
        reasons = outline_gate(poll)
    remedies = [*suggest_remedies(poll, active=True), commands.explain_remedy(poll)]
    causes = prepend_remedies(remedies, reasons)
    return urgent_message(poll, key, *causes, lead=_describe_held_since(poll))


def _should_be_up(machine: Machine, poll: Poll) -> bool:
    """Return whether the machine is expected to be up: it is neither starting nor surplus."""
    return not may_be_starting(machine, poll) and machine.uid not in spare_worker_uids(poll)


def _failed_at(machine: Machine) -> datetime:
    # `ready_since` is the last change of the Ready condition, also if that change was to False.
    return machine.ready_since or machine.created_at
