"""Decide whether a machine counts against the budget while its status is stale or the workload cluster is unreachable.

Cluster API learns the state of the Nodes from the workload cluster's API. That API is often briefly unreachable while a
control-plane machine is replaced. Every Machine then stops being Ready, although nothing is wrong with it. So that a
run does not fail for that, the budget falls back on each machine's last known state: a machine that was available is
assumed to be available still, and one that was down still counts as down.

At each poll, `advance` records that state with the three `note_*` functions, in the order in which they appear here.
`last_known_ready_by_uid` is lost when the pod restarts. A new pod uses `unavailable_uids` and `last_reachable_at`.

Whether a rollout is complete, or a machine needs remediation, is decided from the current poll alone.
"""

from collections.abc import Iterable, Iterator
from dataclasses import replace
from datetime import timedelta

from guards.core.gate.machines.order import exclude_deleting
from guards.core.model import Machine, Snapshot
from guards.core.observations import extend_streak
from guards.core.poll import (
    Poll,
    find_available_uids,
    find_unavailable_machines,
    is_available,
    is_available_once_ready,
    is_ready,
    is_recently_created,
    is_state_unknown,
)
from guards.core.run_state import RunState
from guards.parameters import SCOPES
from guards.shared.values import Ready

STALE_LIMIT = timedelta(seconds=60)
"""How long a machine keeps its last known Ready value once its Ready condition is out of date."""
WORKLOAD_OUTAGE_LIMIT = timedelta(minutes=10)  # the longest outage of the workload API that a run waits for

RECOVERY_PERIOD = timedelta(seconds=60)
"""How long the workload cluster must be reachable again before an outage counts as over.

The delay is needed because Cluster API refreshes the status of its Machines one by one.
"""


def counts_as_ready(machine: Machine, poll: Poll) -> bool:
    """Return whether the machine counts as Ready for the unavailability budget.

    A machine whose status is stale keeps its last Ready value for one minute (STALE_LIMIT). A machine that is annotated
    for an in-place update counts as not Ready, even if its Ready condition is still True.
    """
    if machine.in_place_update_message or machine.has_only_legacy_conditions:
        return False
    if not machine.is_status_stale:
        return machine.ready_status is Ready.TRUE

    run_state = poll.run_state
    was_ready = run_state.connectivity.last_known_ready_by_uid.get(
        machine.uid, _is_ready_without_observation(machine, run_state)
    )
    stale_since = run_state.connectivity.stale_since.get(machine.uid, poll.now)
    return was_ready and poll.now - stale_since <= STALE_LIMIT


def counts_as_available(machine: Machine, poll: Poll) -> bool:
    """Return whether the machine is available, using its last known state if its status is stale.

    This is meant only for the rule that fails a run if too many replicas are missing or unavailable.
    """
    return counts_as_ready(machine, poll) and is_available_once_ready(machine)


def counts_as_down(machine: Machine, poll: Poll) -> bool:
    """Return whether the machine counts as down when deciding to fail a run or to refuse a new one."""
    return not counts_as_ready(machine, poll) and not is_explained_by_outage(machine, poll.run_state)


def _is_ready_without_observation(machine: Machine, run_state: RunState) -> bool:
    """Return whether to treat a machine as Ready although this pod has never seen an up-to-date status for it.

    It counts as Ready if its stale status is Ready, or if the run's earlier pod last saw it available. The earlier
    pod's observation is not used while the workload cluster is unreachable, which `is_explained_by_outage` handles.
    """
    can_use_history = (
        run_state.connectivity.outage_since is None and run_state.connectivity.last_reachable_at is not None
    )
    was_available = can_use_history and _was_last_seen_available(machine, run_state)
    return machine.ready_status is Ready.TRUE or was_available


def is_cluster_unreachable(snapshot: Snapshot) -> bool:
    """Return whether the status of the workload cluster's Nodes is unknown.

    This happens if Cluster API cannot reach that cluster, or while Cluster API itself is being upgraded.
    """
    return snapshot.memoize(_is_unreachable)


def _is_unreachable(snapshot: Snapshot) -> bool:
    if snapshot.cluster.remote_connection_status is Ready.FALSE:
        return True
    with_node = [machine for machine in exclude_deleting(snapshot.machines) if machine.node_name]
    all_disconnected = bool(with_node) and all(machine.is_connection_down for machine in with_node)
    return all_disconnected or any(machine.has_only_legacy_conditions for machine in snapshot.machines)


def is_explained_by_outage(machine: Machine, run_state: RunState) -> bool:
    """Return whether the machine appears not Ready only because the workload cluster is unreachable.

    The only effect is that the machine does not count against the unavailability budget. The result is False once the
    machine reports a current status, and for a machine created after the cluster was last seen reachable.
    """
    if run_state.connectivity.outage_since is None or not is_available_once_ready(machine):
        return False
    if _was_handed_over(machine, run_state):
        return True
    if machine.has_only_legacy_conditions:
        return True  # its state is unknown, which itself counts as an outage
    if not machine.is_status_stale:
        return False  # its status is current, so the outage hides nothing
    if machine.node_name and _was_last_seen_available(machine, run_state):
        return True
    return _was_starting_before_outage(machine, run_state)


def _was_last_seen_available(machine: Machine, run_state: RunState) -> bool:
    """Return whether the machine was available when this run last saw its status, in this pod or an earlier one.

    If the run started during an outage, the machine is assumed to have been available, and the run waits for
    connectivity.
    """
    if machine.uid in run_state.connectivity.last_known_ready_by_uid:
        return run_state.connectivity.last_known_ready_by_uid[machine.uid]
    if run_state.connectivity.last_reachable_at is None:
        # A run that has lost an earlier pod's state cannot assume that the machine was available.
        return not run_state.has_lost_state
    return (
        machine.created_at <= run_state.connectivity.last_reachable_at
        and machine.uid not in run_state.connectivity.unavailable_uids
    )


def _was_handed_over(machine: Machine, run_state: RunState) -> bool:
    """Return whether this new control-plane machine was starting when the outage began, and has no newer status.

    A provider may delete the next old machine just before the new one is reported Ready (see `handover`). If that
    deletion interrupts the workload API, Cluster API cannot update the new machine's status until the outage ends.
    """
    if run_state.handovers.handover is None or run_state.handovers.handover.starting_uid != machine.uid:
        return False
    if run_state.handovers.handover.is_inferred:  # the outage hid the handover, so the run has only assumed it
        return is_state_unknown(machine) or machine.uid not in run_state.handovers.ever_ready_uids

    reported_at = machine.ready_since
    reachable_at = run_state.connectivity.last_reachable_at
    status_predates_outage = reported_at is not None and reachable_at is not None and reported_at <= reachable_at
    return is_state_unknown(machine) or status_predates_outage


def _was_starting_before_outage(machine: Machine, run_state: RunState) -> bool:
    """Return whether the workload API has just recovered from an outage that began while this machine was starting.

    The machine may be Ready by now although its status does not show it, and Cluster API may already be replacing
    another. Its milestone is the furthest stage of its life that the run has seen.
    """
    milestone = run_state.progress.milestones.get(machine.uid)
    is_starting = not machine.outdated_reasons and milestone is not None and not milestone.was_ready
    existed_before = (
        run_state.connectivity.last_reachable_at is not None
        and machine.created_at <= run_state.connectivity.last_reachable_at
    )
    is_reachable_again = run_state.connectivity.reachable_streak is not None
    return is_reachable_again and existed_before and is_starting


def note_stale_machines(poll: Poll) -> RunState:
    """Record since when each machine's status has been stale."""
    stale_since = {}
    for machine in find_unavailable_machines(poll.snapshot):
        if machine.is_status_stale:
            stale_since[machine.uid] = poll.run_state.connectivity.stale_since.get(machine.uid, poll.now)
    return replace(poll.run_state, connectivity=replace(poll.run_state.connectivity, stale_since=stale_since))


def note_outage(poll: Poll) -> RunState:
    """Record the start or the end of an outage. It ends after `RECOVERY_PERIOD` without interruption."""
    state = poll.run_state.connectivity
    if is_cluster_unreachable(poll.snapshot):
        state = replace(state, outage_since=state.outage_since or poll.now, reachable_streak=None)
    elif state.outage_since is None:
        return poll.run_state
    else:
        reachable_polls = extend_streak(state.reachable_streak, poll.now)
        state = replace(state, reachable_streak=reachable_polls)
        if poll.now - reachable_polls.since >= RECOVERY_PERIOD:
            state = replace(state, outage_since=None)
    return replace(poll.run_state, connectivity=state)


def note_last_known_state(poll: Poll) -> RunState:
    """Record each machine's last known readiness and availability. Call this after `note_outage`."""
    not_available = find_unavailable_machines(poll.snapshot)
    readiness = dict.fromkeys(find_available_uids(poll.snapshot), True)
    readiness.update(_last_known_readiness(not_available, poll))

    watched_scopes = [scope for scope in SCOPES if poll.parameters.covers(scope) or poll.snapshot.pools_in_scope(scope)]
    down_uids = set()
    for machine in not_available:
        if machine.scope in watched_scopes and not _is_or_was_available(machine, poll):
            down_uids.add(machine.uid)

    state = poll.run_state.connectivity
    if state.outage_since is None:
        state = replace(state, last_reachable_at=poll.snapshot.server_time)
    state = replace(state, last_known_ready_by_uid=readiness, unavailable_uids=frozenset(down_uids))
    return replace(poll.run_state, connectivity=state)


def _last_known_readiness(machines: Iterable[Machine], poll: Poll) -> Iterator[tuple[str, bool]]:
    """Yield each machine's UID and last known Ready value.

    If a machine's status stays out of date while the workload cluster is reachable, the value becomes False. A later
    outage of the cluster does not reset it.
    """
    run_state = poll.run_state
    for machine in machines:
        if not is_state_unknown(machine):
            yield machine.uid, is_ready(machine)
        elif run_state.connectivity.outage_since is None:
            yield machine.uid, counts_as_ready(machine, poll)
        elif machine.uid in run_state.connectivity.last_known_ready_by_uid:
            yield machine.uid, run_state.connectivity.last_known_ready_by_uid[machine.uid]
        elif _may_have_come_up_between_pods(machine, poll):
            yield machine.uid, True


def _may_have_come_up_between_pods(machine: Machine, poll: Poll) -> bool:
    """Return whether a new machine that has a Node may have become Ready while no pod of the run was watching.

    This can be true only at the first poll after a step's pod starts.
    """
    run_state = poll.run_state
    milestone = poll.run_state.progress.milestones.get(machine.uid)
    was_ready = milestone is not None and milestone.was_ready
    starting = bool(machine.node_name) and is_recently_created(machine, poll) and not was_ready
    is_first_poll = run_state.polls.last_polled_at is None
    return starting and is_first_poll and not run_state.has_lost_state


def _is_or_was_available(machine: Machine, poll: Poll) -> bool:
    """Return whether the machine is available, or was last known to be if its state is hidden."""
    if not is_state_unknown(machine):
        return is_available(machine)
    if poll.run_state.connectivity.outage_since is None:
        return counts_as_available(machine, poll)
    return _was_last_seen_available(machine, poll.run_state)
