"""Find the machines that are stuck: down for `stuckAfter` without reaching a further stage of their lifecycle."""

from datetime import datetime

from guards.core.lease_state import LeaseState
from guards.core.model import Machine, Ready, Snapshot
from guards.core.poll import Poll, is_state_unknown, timestamp_age
from guards.parameters import Scope


def find_stuck_machine(poll: Poll, lease_state: LeaseState, scope: Scope) -> Machine | None:
    """Return the scope's first machine that has been down for `stuckAfter` without any progress, or None."""
    for machine in find_down_machines(poll.snapshot, scope):
        if poll.now - stuck_since(machine, poll, lease_state) >= poll.parameters.stuck_after:
            return machine
    return None


def find_down_machines(snapshot: Snapshot, scope: Scope) -> tuple[Machine, ...]:
    """Return the scope's machines that are confirmed not Ready and are neither deleting nor updating."""
    return tuple(machine for machine in snapshot.machines_in_scope(scope) if _is_unexpectedly_down(machine))


def _is_unexpectedly_down(machine: Machine) -> bool:
    if machine.deleting_since is not None or machine.in_place_update_message:
        return False  # it is expected to be down
    return machine.ready_status is not Ready.TRUE and not is_state_unknown(machine)


def stuck_since(machine: Machine, poll: Poll, lease_state: LeaseState) -> datetime:
    """Return the time since which a down machine counts as stuck.

    That is the latest of four events: the machine reached a new milestone, the run saw it go down, it was last
    remediated, or its Ready condition last changed.

    The Ready condition reveals a machine that recovered and failed again between two polls. If the condition has no
    timestamp, the current time is used.
    """
    progressed_at = poll.run_state.milestones[machine.uid].reached_at
    seen_down_at = poll.run_state.down_since[machine.uid]
    ready_since = machine.ready_since or poll.snapshot.server_time
    ready_changed_at = poll.now - timestamp_age(ready_since, poll)  # by the pod's clock, like the other times
    actions = [record for record in lease_state.remediations if record.machine_uid == machine.uid]
    remediated_at = [record.recorded_at for record in actions if not record.is_refused_reboot]
    return max(progressed_at, seen_down_at, ready_changed_at, *remediated_at)
