"""Collect the notifications of an active run: it has started, has remediated a machine, waits, or needs an operator.

Only the last kind pages somebody. One delay can cause two notifications: a request for an approval is announced at
first, and pages once it is overdue. The sender delivers each key once.
"""

from collections.abc import Iterable, Iterator

from guards.core.explain.certificates import describe_due_expiry
from guards.core.lease_state import ActionState, RemediationRecord
from guards.core.poll import Poll
from guards.core.rollout.messages.needs_attention import attention_messages
from guards.core.rollout.messages.notifications import (
    Message,
    NotificationEvent,
    build_message,
)
from guards.core.rollout.messages.opening import describe_changes
from guards.core.rollout.rules.pause_commands import unpaused_rolling_pools
from guards.core.verdict import Finding, Verdict
from guards.core.wording import join_truncated
from guards.parameters import Scope
from guards.shared.rules import look_up_rule


def current_notifications(
    poll: Poll, verdict: Verdict, scope: Scope, acts: Iterable[RemediationRecord]
) -> Iterator[Message]:
    """Yield all notifications that apply at a poll which does not end the run, including those already sent."""
    yield from _start_messages(poll, verdict)
    yield from _remediation_messages(poll, acts)
    yield from _wait_messages(poll, verdict)
    yield from attention_messages(poll, verdict, scope)


def _start_messages(poll: Poll, verdict: Verdict) -> Iterator[Message]:
    if pools := unpaused_rolling_pools(poll.snapshot):
        text = describe_changes(poll) or f"Cluster API is replacing machines of {join_truncated(map(str, pools))}."
        for finding in verdict.findings:
            if finding.rule == "credential":
                text += f" Warning: {finding}"
        yield build_message(poll.parameters, poll.now, NotificationEvent.STARTED, lead=text)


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
    for wait in poll.run_state.waits:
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
