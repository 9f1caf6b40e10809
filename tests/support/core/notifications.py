"""Helpers that collect the notifications of a poll."""

from collections.abc import Iterable
from datetime import datetime

from guards.core.lease_state import Action, ActionState, RemediationRecord
from guards.core.model import Machine
from guards.core.notifications.active_run import current_notifications
from guards.core.notifications.message import Message
from guards.core.poll import Poll
from guards.core.rollout.advance import build_poll
from guards.core.rollout.decide import decide
from guards.core.run_state import RunState
from guards.parameters import Scope
from tests.support.core.builders import NOON, parameters, snapshot

ASKED = parameters(workflowNamespace="argo", workflowName="capi-x", workflowUid="uid-of-the-run")
REBOOT = RemediationRecord(
    Action.REBOOT, "w-1", "uid-w-1", NOON, "uid-of-the-run", "uid-workers", 1, ActionState.SENT, evidence="it hangs"
)


def at(moment: datetime, *machines: Machine, run_state: RunState | None = None) -> Poll:
    return build_poll(run_state or RunState(started_at=NOON), snapshot(*machines, at=moment), ASKED)


def told(poll: Poll, acts: Iterable[RemediationRecord] = ()) -> list[Message]:
    return list(current_notifications(poll, decide(poll, Scope.WORKERS), Scope.WORKERS, acts))
