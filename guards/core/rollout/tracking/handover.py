"""Track a handover: a new control-plane machine is still starting while the next old one is already being deleted.

The provider does not wait for the new machine to be Ready, but only for a Node and an etcd member. Two machines are
then unavailable in a healthy rollout, so the budget tolerates this pair for a limited time. The run remembers both
machines, so that a later commit or revert does not change which ones are tolerated.

For example, cp-4 has replaced cp-1 and joined etcd, but is not Ready yet when the provider deletes cp-2. The `Handover`
then has cp-4 as its starting machine, and cp-2 as its deleting one. The tolerance lasts for `handoverGrace`, from the
start of the deletion.

Normally the Machines show a handover. If the deletion has interrupted the workload cluster's API, no Machine is Ready,
and it must be inferred from their ages.
"""

from dataclasses import replace
from datetime import datetime, timedelta

from guards.core.gate.machines.order import exclude_deleting
from guards.core.model import Machine
from guards.core.observations import Handover
from guards.core.poll import Poll, is_ready, timestamp_age
from guards.core.rollout.tracking.connectivity import counts_as_down, is_cluster_unreachable
from guards.core.run_state import HandoverState, RunState
from guards.parameters import Scope

_ALREADY_GONE = ""  # `Handover.deleting_uid` if the old machine was gone before the handover was noticed


def note_handover(poll: Poll) -> RunState:
    """Record the start or the end of a handover. Call this after `note_last_known_state`."""
    if Scope.CONTROL_PLANE not in poll.scopes and not poll.snapshot.pools_in_scope(Scope.CONTROL_PLANE):
        return poll.run_state

    state = HandoverState(handover=_ongoing_handover(poll), ever_ready_uids=_members_seen_ready(poll))
    if handover := _detect_handover(poll.with_run_state(handovers=state)):
        state = replace(state, handover=handover)
    return replace(poll.run_state, handovers=state)


def tolerated_starting_machine(poll: Poll) -> Machine | None:
    """Return the starting machine of a handover, or None if there is none or the budget no longer tolerates it."""
    pair = _find_deleting_and_down(poll)
    handover = poll.run_state.handovers.handover
    if pair is None or handover is None:
        return None
    deleting, starting = pair

    if handover.deleting_uid != deleting.uid or handover.starting_uid != starting.uid:
        return None
    if handover_time_left(handover, poll) <= timedelta(0):
        return None
    return starting if _is_starting_member(starting, poll.run_state) else None


def handover_time_left(handover: Handover, poll: Poll) -> timedelta:
    """Return how much longer the handover is tolerated. Zero or less if the time is up."""
    return poll.parameters.handover_grace - (poll.now - handover.started_at)


def _members_seen_ready(poll: Poll) -> frozenset[str]:
    members = poll.snapshot.machines_in_scope(Scope.CONTROL_PLANE)
    ever_ready_uids = poll.run_state.handovers.ever_ready_uids
    return frozenset(member.uid for member in members if is_ready(member) or member.uid in ever_ready_uids)


def _ongoing_handover(poll: Poll) -> Handover | None:
    """Return the recorded handover while its deleted machine exists, or an outage hides whether it has ended."""
    handover = poll.run_state.handovers.handover
    if handover is None or poll.run_state.connectivity.outage_since is not None:
        return handover
    members = poll.snapshot.machines_in_scope(Scope.CONTROL_PLANE)
    if any(member.uid == handover.deleting_uid for member in members):
        return handover
    return None


def _detect_handover(poll: Poll) -> Handover | None:
    """Return the handover that this poll shows or implies, if any."""
    if is_cluster_unreachable(poll.snapshot):  # the conditions do not show which machine is down
        return _infer_handover(poll) or _observe_handover(poll)
    return _observe_handover(poll)


def _observe_handover(poll: Poll) -> Handover | None:
    """Return a handover if exactly one machine is deleting, and the only one that is down is starting."""
    pair = _find_deleting_and_down(poll)
    if pair is None:
        return None
    deleting, starting = pair
    if not _qualifies_for_handover(starting, poll):
        return None

    known_handover = poll.run_state.handovers.handover
    if known_handover is not None and known_handover.deleting_uid == deleting.uid:
        return replace(known_handover, starting_uid=starting.uid)  # the same deletion keeps its start time
    return Handover(deleting_uid=deleting.uid, starting_uid=starting.uid, started_at=_deletion_start(deleting, poll))


def _infer_handover(poll: Poll) -> Handover | None:
    """Infer whether one control-plane machine was starting while another was deleted, unobserved during an outage.

    The evidence is that the new machine has a Node and the provider has already begun to replace another machine.
    Return None without such evidence.
    """
    machines = poll.snapshot.machines_in_scope(Scope.CONTROL_PLANE)
    known_handover = poll.run_state.handovers.handover
    starting_machines = []
    for machine in exclude_deleting(machines):
        if _is_new(machine, poll) and _is_starting_member(machine, poll.run_state):
            starting_machines.append(machine)
    if len(starting_machines) != 1:
        return None
    starting = starting_machines[0]
    if known_handover is not None and known_handover.starting_uid == starting.uid:
        return None  # this handover is already known

    deleting = [machine for machine in machines if machine.deleting_since is not None]
    if len(deleting) == 1:
        started_at = _deletion_start(deleting[0], poll)
        return Handover(
            deleting_uid=deleting[0].uid, starting_uid=starting.uid, started_at=started_at, is_inferred=True
        )

    # The deleted machine may be gone already. Then a replica is missing, or an even newer machine has taken its place.
    replicas = sum(pool.replicas for pool in poll.snapshot.pools_in_scope(Scope.CONTROL_PLANE))
    has_newer_machine = any(machine.created_at > starting.created_at for machine in machines)
    is_old_machine_gone = len(machines) < replicas or has_newer_machine
    if is_old_machine_gone and not deleting:
        return Handover(deleting_uid=_ALREADY_GONE, starting_uid=starting.uid, started_at=poll.now, is_inferred=True)
    return None


def _find_deleting_and_down(poll: Poll) -> tuple[Machine, Machine] | None:
    """Return the pair (deleting machine, down machine) if the control plane has exactly one of each, else None.

    A machine that is still starting counts as down. One that only appears down during a workload API outage does not.
    """
    machines = poll.snapshot.machines_in_scope(Scope.CONTROL_PLANE)
    deleting = [machine for machine in machines if machine.deleting_since is not None]
    down = [machine for machine in exclude_deleting(machines) if counts_as_down(machine, poll)]
    if len(deleting) == 1 and len(down) == 1:
        return deleting[0], down[0]
    return None


def _qualifies_for_handover(starting: Machine, poll: Poll) -> bool:
    """Return whether this not-Ready control-plane machine is new and still starting.

    If so, another machine may be deleted at the same time. New means created recently or during this run;
    an older machine may have been Ready and then failed.

    The newest machine may qualify even if it is outdated, because a commit may have arrived after its creation.
    """
    machines = exclude_deleting(poll.snapshot.machines_in_scope(Scope.CONTROL_PLANE))
    if starting.outdated_reasons and starting.created_at != max(machine.created_at for machine in machines):
        return False
    return _is_new(starting, poll) and _is_starting_member(starting, poll.run_state)


def _is_new(machine: Machine, poll: Poll) -> bool:
    """Return whether the machine was created during this run, or within the control plane's timeout."""
    run_duration = poll.now - poll.run_state.started_at
    max_age = max(poll.parameters.control_plane_timeout, run_duration)
    return timestamp_age(machine.created_at, poll) < max_age


def _is_starting_member(machine: Machine, run_state: RunState) -> bool:
    """Return whether the machine has a Node but has not been Ready in this run.

    A machine that was Ready earlier and is down now has failed, so it does not count as starting.
    """
    if machine.in_place_update_message or machine.update_changed_at:
        return False  # an in-place update is not a first start
    if machine.orphan_reason:
        return False  # it belongs to no pool
    return bool(machine.node_name) and machine.uid not in run_state.handovers.ever_ready_uids


def _deletion_start(machine: Machine, poll: Poll) -> datetime:
    """Return when the machine's deletion began, on the pod's clock."""
    assert machine.deleting_since is not None
    return poll.now - timestamp_age(machine.deleting_since, poll)
