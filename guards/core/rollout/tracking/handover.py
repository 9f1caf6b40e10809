"""Track a handover: a new control-plane machine is still starting while the next old one is already being deleted.

The provider does not wait for the new machine to be Ready, but only for a Node and an etcd member. Two machines are
then unavailable in a healthy rollout, so the budget tolerates this pair for a limited time. The run remembers both
machines, so that a later commit or revert does not change which ones are tolerated.

For example, cp-4 has replaced cp-1 and joined etcd, but is not Ready yet when the provider deletes cp-2. The `Handover`
then has cp-4 as its starting machine, and cp-2 as its deleting one. The tolerance lasts for `handoverGrace`, from the
start of the deletion.
"""

from dataclasses import replace
from datetime import timedelta

from guards.core.model import Machine
from guards.core.observations import Handover
from guards.core.poll import Poll, is_ready
from guards.core.rollout.tracking.handover_detection import detect_handover, find_deleting_and_down, is_starting_member
from guards.core.run_state import RunState
from guards.parameters import Scope


def note_handover(poll: Poll) -> RunState:
    """Record the start or the end of a handover. Call this after `note_last_known_state`."""
    if Scope.CONTROL_PLANE not in poll.scopes and not poll.snapshot.pools_in_scope(Scope.CONTROL_PLANE):
        return poll.run_state

    run_state = replace(poll.run_state, ever_ready_uids=_members_seen_ready(poll), handover=_ongoing_handover(poll))
    handover = detect_handover(replace(poll, run_state=run_state))
    return replace(run_state, handover=handover) if handover else run_state


def tolerated_starting_machine(poll: Poll) -> Machine | None:
    """Return the new control-plane machine that is still starting while the next old one is being deleted.

    The unavailability budget tolerates this for a limited time. None if there is no such machine or that time is over.
    """
    pair = find_deleting_and_down(poll)
    handover = poll.run_state.handover
    if pair is None or handover is None:
        return None
    deleting, starting = pair

    if handover.deleting_uid != deleting.uid or handover.starting_uid != starting.uid:
        return None
    if handover_time_left(handover, poll) <= timedelta(0):
        return None
    return starting if is_starting_member(starting, poll.run_state) else None


def handover_time_left(handover: Handover, poll: Poll) -> timedelta:
    """Return how much longer a new control-plane machine may keep starting while the next old one is being deleted.

    Zero or less if the time is up.
    """
    return poll.parameters.handover_grace - (poll.now - handover.started_at)


def _members_seen_ready(poll: Poll) -> frozenset[str]:
    members = poll.snapshot.machines_in_scope(Scope.CONTROL_PLANE)
    ever_ready_uids = poll.run_state.ever_ready_uids
    return frozenset(member.uid for member in members if is_ready(member) or member.uid in ever_ready_uids)


def _ongoing_handover(poll: Poll) -> Handover | None:
    """Return the recorded handover, unless it is over."""
    handover = poll.run_state.handover
    members = poll.snapshot.machines_in_scope(Scope.CONTROL_PLANE)
    return handover if handover and _is_ongoing(handover, poll.run_state, members) else None


def _is_ongoing(handover: Handover, run_state: RunState, machines: tuple[Machine, ...]) -> bool:
    """Return whether the deleted machine still exists, or an outage hides whether the handover has ended."""
    return run_state.outage_since is not None or any(machine.uid == handover.deleting_uid for machine in machines)
