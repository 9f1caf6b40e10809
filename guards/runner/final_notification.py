"""Notify of a run's result from the Workflow's exit handler, in case no earlier step has delivered it."""

from dataclasses import replace

from guards.core.lease_state import LeaseState
from guards.core.poll import Poll
from guards.core.rollout.messages.notifications import Message, result_message
from guards.core.run_state import RunState
from guards.core.verdict import Result
from guards.exits import Exit
from guards.kube.ports import Clock
from guards.parameters import Parameters
from guards.runner.notifier import DELIVERY_TIMEOUT, FINAL_RETRY_SECONDS, Receiver, loses_messages


def send_final_notification(  # noqa: PLR0913 - `report` has each of these, or None
    clock: Clock,
    receiver: Receiver,
    parameters: Parameters,
    result: Result,
    lease_state: LeaseState | None,
    poll: Poll | None = None,
) -> str:
    """Send the run's final notification, with its result. The `report` step calls this.

    Nothing is sent if the run had nothing to do, or if `lease_state` shows that an earlier step delivered it.
    `lease_state` is the state stored in the Lease, or None if it is unreadable.

    If the delivery fails, return a warning for the run's status message. Otherwise return an empty string.
    """
    run_state = _stored_run_state(lease_state, parameters)
    message = result_message(parameters, result, clock.now(), run_state, poll)
    had_nothing_to_do = result.exit is Exit.DONE and result.decision is not None
    if had_nothing_to_do:
        return ""

    confirmed_by_id = run_state.notification_delivery if run_state else {}
    is_confirmed = confirmed_by_id.get(message.id, False)
    may_be_duplicate = message.id in confirmed_by_id and not is_confirmed
    message = replace(message, repeat=may_be_duplicate)
    if loses_messages(receiver) and message.urgent:
        return _send_until_deadline(clock, receiver, message, is_confirmed=is_confirmed)
    if is_confirmed:
        return ""
    return _send_until_confirmed(clock, receiver, message)


def _send_until_confirmed(clock: Clock, receiver: Receiver, message: Message) -> str:
    """Retry the message for `DELIVERY_TIMEOUT`. Return a warning if it was never accepted."""
    deadline = clock.now() + DELIVERY_TIMEOUT
    while True:
        error = receiver.send(message)
        if error is None:
            return ""
        if clock.now() >= deadline:
            return f"notification not sent: {error}"
        clock.wait(FINAL_RETRY_SECONDS)
        message = replace(message, repeat=True)


def _send_until_deadline(clock: Clock, receiver: Receiver, alert: Message, *, is_confirmed: bool) -> str:
    """Keep sending the alert, even after it has been accepted. Return a warning if it never was.

    Alertmanager holds a new alert back for `group_wait`, and loses it if it restarts meanwhile. No later step could
    repeat the alert.
    """
    deadline = clock.now() + DELIVERY_TIMEOUT
    while True:
        error = receiver.send(alert)
        if error is None:
            is_confirmed = True
        if clock.now() >= deadline:
            return "" if is_confirmed else f"notification not sent: {error}"
        clock.wait(FINAL_RETRY_SECONDS)
        alert = replace(alert, repeat=not is_confirmed)


def _stored_run_state(lease_state: LeaseState | None, parameters: Parameters) -> RunState | None:
    """Return the state that this run's earlier steps have stored, if any."""
    if lease_state is None or lease_state.saved_by_run_uid != parameters.workflow_uid:
        return None
    return lease_state.run_state
