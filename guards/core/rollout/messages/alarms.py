"""Build the urgent notifications about problems that arise while a run waits, for example for an approval.

The problems are unavailable machines, budget violations and long stalls. During a rollout, they would make the run fail
or time out. A waiting run only reports them, because no machine can be removed while it waits.
"""

from collections.abc import Iterator

from guards.core.explain.deletions import find_stuck_deletions
from guards.core.explain.gate_summary import hidden_workload_findings, outline_gate
from guards.core.explain.remedies import suggest_remedies
from guards.core.gate import commands
from guards.core.gate.machines.health import is_down
from guards.core.gate.machines.order import exclude_deleting
from guards.core.model import Machine
from guards.core.poll import Poll, may_be_starting
from guards.core.rollout.messages.needs_attention import describe_held_since
from guards.core.rollout.messages.notifications import Message, urgent_message
from guards.core.rollout.rules.budget import find_budget_violations
from guards.core.rollout.rules.down_machines import check_budget_left
from guards.core.rollout.rules.spare_workers import spare_worker_uids
from guards.core.rollout.tracking.attention import (
    BLOCKED_CAUSE,
    REMINDER_INTERVAL,
    are_all_available,
    held_duration,
    is_halted,
    is_lasting_second_cause,
)
from guards.core.verdict import Finding, prepend_remedies
from guards.core.wording import with_causes
from guards.shared.naming import WAIT_OVERDUE_AFTER


def wait_step_alarms(poll: Poll) -> Iterator[Message]:
    """Yield every alarm that applies at this poll. The sender delivers each key only once."""
    machines = exclude_deleting(poll.snapshot.machines)
    down = [machine for machine in machines if is_down(machine, poll) and _should_be_up(machine, poll)]
    for machine in down:
        if not machine.maintenance_annotations:  # otherwise an operator has taken it down
            yield _down_alarm(poll, machine)

    # If no machine is down, a cached pool may merely have outdated `replicas`, so wait for freshly listed objects.
    budget_violations = list(find_budget_violations(poll))
    if budget_violations and (down or poll.snapshot.is_full_read):
        yield _budget_alarm(poll, budget_violations, down)

    is_deliberate = is_halted(poll) and are_all_available(poll)
    if not poll.run_state.waits and held_duration(poll) >= WAIT_OVERDUE_AFTER and not is_deliberate:
        has_own_alarm = bool(down or budget_violations) or any(find_stuck_deletions(poll))
        is_news = not has_own_alarm and is_lasting_second_cause(poll, BLOCKED_CAUSE, poll.parameters.stuck_after)
        yield _stall_alarm(poll, BLOCKED_CAUSE if is_news else "held", budget_violations)


def _down_alarm(poll: Poll, machine: Machine) -> Message:
    text = with_causes(f"Machine {machine.name} is unavailable while the run waits", [machine])
    key = f"down {machine.uid} {_failure_date(machine)}"
    return urgent_message(poll, key, Finding(rule="", text=text, remedies=(commands.inspect_machines_remedy(poll),)))


def _budget_alarm(poll: Poll, budget_violations: list[Finding], down: list[Machine]) -> Message:
    note = Finding(rule="", text="the run keeps waiting, and grants no permit")
    remedies = suggest_remedies(poll, active=True) or (commands.inspect_machines_remedy(poll),)
    causes = prepend_remedies(remedies, [*budget_violations, *hidden_workload_findings(poll), note])
    last_failure_date = max(map(_failure_date, down), default="")
    return urgent_message(poll, f"budget {last_failure_date}", *causes)


def _stall_alarm(poll: Poll, topic: str, budget_violations: list[Finding]) -> Message:
    """Return the daily reminder for a run that stays held although it has no deliberate wait."""
    days_held = held_duration(poll) // REMINDER_INTERVAL
    key = f"{topic} {poll.run_state.held_since} {days_held}"
    budget_problems = [*budget_violations, *check_budget_left(poll)]
    reasons = [*budget_problems, *hidden_workload_findings(poll)] if budget_problems else outline_gate(poll)
    remedies = [*suggest_remedies(poll, active=True), commands.explain_remedy(poll)]
    causes = prepend_remedies(remedies, reasons)
    return urgent_message(poll, key, *causes, lead=describe_held_since(poll))


def _should_be_up(machine: Machine, poll: Poll) -> bool:
    """Return whether the machine is expected to be up: it is neither starting nor surplus."""
    return not may_be_starting(machine, poll) and machine.uid not in spare_worker_uids(poll)


def _failure_date(machine: Machine) -> str:
    """Return the day on which the machine failed, as YYYY-MM-DD.

    The time of day is left out, so that a machine that fails repeatedly is reported only once a day.
    """
    # `ready_since` is the last change of the Ready condition, also if that change was to False.
    failed_at = machine.ready_since or machine.created_at
    return f"{failed_at:%F}"
