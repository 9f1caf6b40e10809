"""Decide whether a machine counts against the budget while its status is stale or the workload cluster is unreachable.

Cluster API learns the state of the Nodes from the workload cluster's API. That API is often briefly unreachable while a
control-plane machine is replaced. Every Machine then stops being Ready, although nothing is wrong with it. So that a
run does not fail for that, the budget falls back on each machine's last known state.

Whether a rollout is complete, or a machine needs remediation, is decided from the current poll alone.
"""

from datetime import timedelta

from guards.core.model import Machine, Ready, Snapshot
from guards.core.poll import (
    Poll,
    is_available_once_ready,
)
from guards.core.rollout.tracking.outage_attribution import is_explained_by_outage, was_last_seen_available
from guards.core.run_state import RunState

STALE_LIMIT = timedelta(seconds=60)
"""How long a machine keeps its last known Ready value once its Ready condition is out of date.

After that, the machine counts as not Ready.
"""
WORKLOAD_OUTAGE_LIMIT = timedelta(minutes=10)
"""The longest outage of the workload API that a run waits for."""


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
    was_ready = run_state.last_known_ready_by_uid.get(machine.uid, _is_ready_without_observation(machine, run_state))
    stale_since = run_state.stale_since.get(machine.uid, poll.now)
    return was_ready and poll.now - stale_since <= STALE_LIMIT


def counts_as_available(machine: Machine, poll: Poll) -> bool:
    """Return whether the machine is available, using its last known state if its status is stale.

    This is meant only for the rule that fails a run if too many replicas are missing or unavailable.
    """
    return counts_as_ready(machine, poll) and is_available_once_ready(machine)


def counts_as_down(machine: Machine, poll: Poll) -> bool:
    """Return whether the machine counts as down when deciding to fail a run or to refuse a new one.

    A machine counts as down if it is not Ready, unless that status can be explained by an outage of the workload
    cluster's API.
    """
    return not counts_as_ready(machine, poll) and not is_explained_by_outage(machine, poll.run_state)


def _is_ready_without_observation(machine: Machine, run_state: RunState) -> bool:
    """Return whether to treat a machine as Ready although this pod has never seen an up-to-date status for it.

    It counts as Ready if its stale status is Ready, or if the run's earlier pod last saw it available. The earlier
    pod's observation is not used while the workload cluster is unreachable, which `is_explained_by_outage` handles.
    """
    can_use_history = run_state.outage_since is None and run_state.last_reachable_at is not None
    was_available = can_use_history and was_last_seen_available(machine, run_state)
    return machine.ready_status is Ready.TRUE or was_available


def is_cluster_unreachable(snapshot: Snapshot) -> bool:
    """Return whether the status of the workload cluster's Nodes is unknown.

    This happens if Cluster API cannot reach that cluster, or while Cluster API itself is being upgraded.
    """
    return snapshot.memoize(_is_unreachable)


def _is_unreachable(snapshot: Snapshot) -> bool:
    if snapshot.cluster.remote_connection_status is Ready.FALSE:
        return True
    with_node = [machine for machine in snapshot.machines if machine.node_name and machine.deleting_since is None]
    all_disconnected = bool(with_node) and all(machine.is_connection_down for machine in with_node)
    return all_disconnected or any(machine.has_only_legacy_conditions for machine in snapshot.machines)
