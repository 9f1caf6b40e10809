"""Decide when a machine that was down no longer counts as holding a last copy.

Such a machine is removed only if an operator names it (see `last_copies`). Becoming Ready does not end this protection
at once, because a failing host can come back briefly. The machine must stay available for `RECOVERY_PERIOD`.
"""

from datetime import timedelta

from guards.core.gate.machines.health import ready_condition_age
from guards.core.gate.machines.roster import is_in_service
from guards.core.heartbeats import HeartbeatStatus
from guards.core.model import Machine, Ready
from guards.core.poll import Poll, timestamp_age

RECOVERY_PERIOD = timedelta(minutes=5)
"""How long a machine that may hold a last copy must stay available to count as recovered."""


def is_recovery_confirmed(poll: Poll, machine: Machine) -> bool:
    """Return whether the machine can be dropped from the record of last copies.

    A stalled controller keeps reporting Ready, so on a connected cluster the Node must also have a heartbeat.
    """
    if not has_recovered(poll, machine):
        return False

    heartbeats = poll.snapshot.heartbeats
    if heartbeats is None:
        # A run that has lost its connection cannot confirm the recovery.
        return not poll.run_state.was_cluster_connected
    if heartbeats.error or heartbeats.is_outdated(poll.now):
        return False
    return heartbeats.status_of(machine.node_name) is HeartbeatStatus.FRESH


def has_recovered(poll: Poll, machine: Machine) -> bool:
    """Return whether Cluster API has reported the machine as available for long enough."""
    return is_in_service(machine, poll) and not remaining_recovery_time(poll, machine)


def remaining_recovery_time(poll: Poll, machine: Machine) -> timedelta:
    """Return how much longer the machine must stay available.

    The result is zero for a machine created during this run, which was unavailable only because it was booting.
    """
    machine_age = poll.snapshot.server_time - machine.created_at
    run_age = poll.now - poll.run_state.started_at
    if machine_age < run_age:
        return timedelta(0)
    return max(RECOVERY_PERIOD - _observed_stable_time(poll, machine), timedelta(0))


def _observed_stable_time(poll: Poll, machine: Machine) -> timedelta:
    """Return for how long Cluster API has observed the machine without a change of its conditions.

    Count no time in which Cluster API was paused or disconnected: Ready then keeps its last value.
    """
    cluster = poll.snapshot.cluster
    is_paused = cluster.paused or machine.paused or machine.has_paused_condition
    if is_paused or cluster.remote_connection_status is Ready.FALSE:
        return timedelta(0)

    ages = [ready_condition_age(machine, poll)]
    for changed_at in (cluster.remote_connection_since, machine.conditions_changed_at):
        if changed_at:
            ages.append(timestamp_age(changed_at, poll))
    return min(ages)
