"""Track a handover: a new control-plane machine is still starting while the next old one is already being deleted.

Rule G3 tolerates this for a limited time, because the provider does not wait for the new machine to be Ready. It waits
only for a Node and an etcd member. The run remembers both machines, so that a later commit or revert does not change
which ones are tolerated.
"""

from dataclasses import replace
from datetime import timedelta

from guards.core.model import Machine
from guards.core.poll import Poll, age, is_ready
from guards.core.rollout.tracking.connectivity import counts_as_down, is_unreachable
from guards.core.run_state import Handover, RunState
from guards.parameters import Scope


def note_handover(poll: Poll) -> RunState:
    """Return the run state, updated to record a new control-plane machine that is still starting while the next old one
    is being deleted.

    While this overlap lasts, both machines may be down without violating the budget (rule G3). Call this after
    `note_seen`.
    """
    if Scope.CONTROL_PLANE not in poll.scopes and not poll.snapshot.pools_of(Scope.CONTROL_PLANE):
        return poll.run_state
    poll = replace(poll, run_state=_without_what_is_over(poll))
    run_state, known = poll.run_state, poll.run_state.handover
    if is_unreachable(poll.snapshot) and (missed := _missed(poll)):
        return replace(run_state, handover=missed)
    pair = _pair(poll)
    if pair is None or not _may_begin(pair[1], poll):
        return run_state
    deleting, starting = pair
    if known is not None and known.deleting == deleting.uid:
        return replace(run_state, handover=replace(known, starting=starting.uid))
    assert deleting.deleting_since is not None
    since = poll.now - age(deleting.deleting_since, poll)
    return replace(run_state, handover=Handover(deleting.uid, starting.uid, since))


def _missed(poll: Poll) -> Handover | None:
    """Infer whether one control-plane machine was starting while another was deleted, unobserved during an outage.

    The evidence is that the new machine has a Node and the provider has already begun to replace another machine.
    Return that overlap, or None.
    """
    machines, known = poll.snapshot.machines_of(Scope.CONTROL_PLANE), poll.run_state.handover
    deleting = [m for m in machines if m.deleting_since is not None]
    joined = [m for m in machines if m not in deleting and _is_starting(m, poll.run_state) and _is_new(m, poll)]
    if len(joined) != 1 or (known is not None and known.starting == joined[0].uid):
        return None
    if len(deleting) == 1 and deleting[0].deleting_since is not None:
        return Handover(deleting[0].uid, joined[0].uid, poll.now - age(deleting[0].deleting_since, poll), inferred=True)
    replicas = sum(pool.replicas for pool in poll.snapshot.pools_of(Scope.CONTROL_PLANE))
    moved_on = len(machines) < replicas or any(m.created_at > joined[0].created_at for m in machines)
    return Handover("", joined[0].uid, poll.now, inferred=True) if moved_on and not deleting else None


def _without_what_is_over(poll: Poll) -> RunState:
    run_state, control_plane = poll.run_state, poll.snapshot.machines_of(Scope.CONTROL_PLANE)
    was_ready = run_state.was_ready.union(m.uid for m in control_plane if is_ready(m)) & {m.uid for m in control_plane}
    known = run_state.handover if run_state.handover and _lasts(run_state.handover, run_state, control_plane) else None
    return replace(run_state, was_ready=was_ready, handover=known)


def handed_over(poll: Poll) -> Machine | None:
    """Return the new control-plane machine that is still starting while the next old one is being deleted.

    The unavailability budget tolerates this for a limited time (rule G3). None if there is no such machine or that time
    is over.
    """
    pair, known = _pair(poll), poll.run_state.handover
    if pair is None or known is None or (known.deleting, known.starting) != (pair[0].uid, pair[1].uid):
        return None
    over = ends_in(known, poll) <= timedelta(0)
    return None if over or not _is_starting(pair[1], poll.run_state) else pair[1]


def ends_in(handover: Handover, poll: Poll) -> timedelta:
    """Return how much longer a new control-plane machine may keep starting while the next old one is being deleted.

    Zero or less if the time is up.
    """
    return poll.parameters.handover_grace - (poll.now - handover.since)


def _pair(poll: Poll) -> tuple[Machine, Machine] | None:
    """Return the pair (deleting machine, down machine) if the control plane has exactly one of each, else None.

    A machine that is still starting counts as down. One that only appears down during a workload API outage does not
    (rule G4).
    """
    control_plane = poll.snapshot.machines_of(Scope.CONTROL_PLANE)
    deleting = [m for m in control_plane if m.deleting_since is not None]
    down = [m for m in control_plane if m.deleting_since is None and counts_as_down(m, poll)]
    return (deleting[0], down[0]) if len(deleting) == 1 and len(down) == 1 else None


def _may_begin(starting: Machine, poll: Poll) -> bool:
    """Return whether this not-Ready control-plane machine is new and still starting.

    If so, rule G3 allows another machine to be deleted at the same time. New means created recently or during this run;
    an older machine may have been Ready and then failed.

    The newest machine may qualify even if it is outdated, because a commit may have arrived after its creation.
    """
    living = (m for m in poll.snapshot.machines_of(Scope.CONTROL_PLANE) if m.deleting_since is None)
    fits = not starting.outdated or starting.created_at == max(m.created_at for m in living)
    return fits and _is_new(starting, poll) and _is_starting(starting, poll.run_state)


def _is_new(machine: Machine, poll: Poll) -> bool:
    since_the_run_began = poll.now - poll.run_state.started_at
    return age(machine.created_at, poll) < max(poll.parameters.control_plane_timeout, since_the_run_began)


def _is_starting(machine: Machine, run_state: RunState) -> bool:
    """Return whether the machine has a Node but has not been Ready in this run.

    A machine that was Ready earlier and is down now has failed, so it does not count as starting.
    """
    if machine.updating or machine.update_changed_at:
        return False
    return bool(machine.node) and not machine.foreign and machine.uid not in run_state.was_ready


def _lasts(handover: Handover, run_state: RunState, machines: tuple[Machine, ...]) -> bool:
    """Return whether the period in which one control-plane machine starts while another is deleted may still be going
    on.

    The period ends when the deleted machine is gone. It never ends during an outage of the workload cluster's API,
    because the machines' state is then unknown.
    """
    return run_state.outage_since is not None or any(machine.uid == handover.deleting for machine in machines)
