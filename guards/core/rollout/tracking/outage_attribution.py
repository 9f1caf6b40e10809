"""Tell the machines that an outage of the workload cluster's API merely hides from those that are really down.

During an outage, no Machine is reported Ready. The run therefore goes by what it saw before: a machine that was
available then is assumed to be available still, and one that was down still counts as down.
"""

from guards.core.model import Machine
from guards.core.poll import (
    is_available_once_ready,
    is_state_unknown,
)
from guards.core.run_state import RunState


def is_explained_by_outage(machine: Machine, run_state: RunState) -> bool:
    """Return whether the machine appears not Ready only because the workload cluster is unreachable.

    The only effect is that the machine does not count against the unavailability budget. The result is False once the
    machine reports a current status, and for a machine created after the cluster was last seen reachable.
    """
    if run_state.outage_since is None or not is_available_once_ready(machine):
        return False
    if _was_handed_over(machine, run_state):
        return True
    if machine.has_only_legacy_conditions:
        return True  # its state is unknown, which itself counts as an outage
    if not machine.is_status_stale:
        return False  # its status is current, so the outage hides nothing
    if machine.node_name and was_last_seen_available(machine, run_state):
        return True
    return _was_starting_before_outage(machine, run_state)


def was_last_seen_available(machine: Machine, run_state: RunState) -> bool:
    """Return whether the machine was available when this run last saw its status, in this pod or an earlier one.

    If the run started during an outage, the machine is assumed to have been available, and the run waits for
    connectivity.
    """
    if machine.uid in run_state.last_known_ready_by_uid:
        return run_state.last_known_ready_by_uid[machine.uid]
    if run_state.last_reachable_at is None:
        # A run that has lost an earlier pod's state cannot assume that the machine was available.
        return not run_state.has_lost_state
    return machine.created_at <= run_state.last_reachable_at and machine.uid not in run_state.unavailable_uids


def _was_handed_over(machine: Machine, run_state: RunState) -> bool:
    """Return whether this new control-plane machine was starting when the outage began, and has no newer status.

    A provider may delete the next old machine just before the new one is reported Ready (see `handover`). If that
    deletion interrupts the workload API, Cluster API cannot update the new machine's status until the outage ends.
    """
    if run_state.handover is None or run_state.handover.starting_uid != machine.uid:
        return False
    if run_state.handover.is_inferred:  # the outage hid the handover, so the run has only assumed it
        return is_state_unknown(machine) or machine.uid not in run_state.ever_ready_uids

    reported_at = machine.ready_since
    reachable_at = run_state.last_reachable_at
    status_predates_outage = reported_at is not None and reachable_at is not None and reported_at <= reachable_at
    return is_state_unknown(machine) or status_predates_outage


def _was_starting_before_outage(machine: Machine, run_state: RunState) -> bool:
    """Return whether the workload API has just recovered from an outage that began while this machine was starting.

    The machine may be Ready by now although its status does not show it, and Cluster API may already be replacing
    another. Its milestone is the furthest stage of its life that the run has seen.
    """
    milestone = run_state.milestones.get(machine.uid)
    is_starting = not machine.outdated_reasons and milestone is not None and not milestone.was_ready
    existed_before = run_state.last_reachable_at is not None and machine.created_at <= run_state.last_reachable_at
    is_reachable_again = run_state.reachable_streak is not None
    return is_reachable_again and existed_before and is_starting
