"""Machine health predicates for the gate, based on the current conditions and how long they have held.

A machine is "stable" once it has been available for a few seconds, and "down" once it has been unavailable for half a
minute. A machine that is down is "broken" if its Node has failed for longer than a reboot takes (`repairAfter`), and
"degraded" if its Node may still be running workloads. A person who names a machine that is down spares it that wait.
"""

from datetime import datetime, timedelta

from guards.core.gate.machines.consent import asked_at
from guards.core.heartbeats import HeartbeatStatus
from guards.core.model import Machine, Pool, Snapshot
from guards.core.poll import (
    UPDATE_SETTLE_TIME,
    Poll,
    is_available,
    is_past_min_ready,
    is_ready,
    is_settling_after_update,
    is_state_unknown,
    timestamp_age,
    update_end_time,
)
from guards.parameters import Scope
from guards.shared.values import Ready

_STABLE_AFTER = timedelta(seconds=5)
"""The time for which a machine must be Ready to count as stable: one that just became Ready may be flapping."""
DOWN_AFTER = timedelta(seconds=30)
"""The time for which a machine must be unavailable to count as down. Until then the gate only waits."""
SAME_AGE_TOLERANCE = timedelta(seconds=30)
"""The largest age difference at which two Machines count as created together, when their Cluster was set up.

A Machine that is newer by more than this is assumed to come from a later rollout.
"""


def is_stable(machine: Machine, poll: Poll) -> bool:
    """Return whether the machine has been available for long enough to be relied on when granting a permit."""
    if is_settling_after_update(machine, poll):
        return False
    return is_available(machine) and is_past_min_ready(machine) and ready_condition_age(machine, poll) >= _STABLE_AFTER


def unstable_machines(poll: Poll) -> tuple[Machine, ...]:
    """Return the snapshot's machines that are not stable. No other machine is leaving, updating, starting or down."""
    return poll.memoize(_find_unstable_machines)


def _find_unstable_machines(poll: Poll) -> tuple[Machine, ...]:
    return tuple(machine for machine in poll.snapshot.machines if not is_stable(machine, poll))


def unstable_uids(poll: Poll) -> frozenset[str]:
    return frozenset(machine.uid for machine in unstable_machines(poll))


def is_named(machine: Machine, poll: Poll) -> bool:
    """Return whether `--replace` names the machine."""
    return machine.name == poll.parameters.replace_machine


def is_down(machine: Machine, poll: Poll) -> bool:
    """Return whether the machine has been unavailable for DOWN_AFTER.

    An in-place update excuses that, except in the named machine, whose update may never end.
    """
    if is_state_unknown(machine):
        return False
    update_ended_at = update_end_time(machine)
    may_reboot = update_ended_at is not None and timestamp_age(update_ended_at, poll) < UPDATE_SETTLE_TIME
    if (machine.in_place_update_message or may_reboot) and not is_named(machine, poll):
        return False
    is_unavailable = not is_ready(machine) or bool(machine.unmet_condition_messages)
    return is_unavailable and ready_condition_age(machine, poll) >= DOWN_AFTER


def is_broken(machine: Machine, poll: Poll) -> bool:
    """Return whether the machine's Node has not been Ready for `repairAfter`, or is given up before that."""
    if not is_down(machine, poll):
        return False
    downtime = _node_downtime(machine, poll)
    return downtime >= poll.parameters.repair_after or (bool(downtime) and needs_no_wait(machine, poll))


def needs_no_wait(machine: Machine, poll: Poll) -> bool:
    """Return whether a MachineHealthCheck or a person has found the machine down, and does not expect it back.

    A person's verdict counts only while the other Nodes' heartbeats rule out an outage that is not the machine's own.
    """
    return is_due(machine) or (was_named_when_down(machine, poll) and _have_others_heartbeats(machine, poll))


def was_named_when_down(machine: Machine, poll: Poll) -> bool:
    """Return whether `--replace` names the machine, and it has been down ever since that command asked."""
    if not (is_named(machine, poll) and is_down(machine, poll)):
        return False
    named_at = asked_at(poll)
    changes = [machine.ready_since or machine.created_at, machine.node_ready_since]
    return named_at is None or all(changed_at <= named_at for changed_at in changes if changed_at)


def _have_others_heartbeats(machine: Machine, poll: Poll) -> bool:
    heartbeats = poll.snapshot.heartbeats
    if heartbeats is None or heartbeats.error or heartbeats.is_outdated(poll.now):
        return False
    others = [other for other in poll.snapshot.machines if other.uid != machine.uid and not other.deleting_since]
    return {heartbeats.status_of(other.node_name) for other in others if other.node_name} == {HeartbeatStatus.FRESH}


def is_due(machine: Machine) -> bool:
    """Return whether Cluster API tries to delete the machine for a MachineHealthCheck, and would keep its spec."""
    is_marked = machine.is_remediation_due and machine.remediation_requested_at is not None
    return is_marked and not (machine.outdated_reasons or machine.deleting_since)


def due_machines(snapshot: Snapshot) -> tuple[tuple[Pool, Machine], ...]:
    """Return the machines that are due, each with its pool."""
    return snapshot.memoize(_find_due_machines)


def _find_due_machines(snapshot: Snapshot) -> tuple[tuple[Pool, Machine], ...]:
    return tuple((pool, each) for pool in snapshot.pools for each in snapshot.machines_in_pool(pool) if is_due(each))


def is_degraded(machine: Machine, poll: Poll) -> bool:
    """Return whether the machine is unavailable although its Node may still be running workloads.

    Examples are a Node under memory or disk pressure, an unmet readiness gate, a failing infrastructure condition, and
    a Node that Cluster API cannot find.
    """
    if not is_down(machine, poll):
        return False
    if machine.node_name:
        return is_ready(machine) or machine.node_ready_status is Ready.TRUE
    # Cluster API has found no Node, but one may be running all the same.
    is_given_up = is_named(machine, poll) and needs_no_wait(machine, poll)
    return is_given_up or ready_condition_age(machine, poll) >= poll.parameters.repair_after


def never_had_a_node(machine: Machine) -> bool:
    """Return whether the machine is a worker that has never had a Node.

    It must lack both a nodeRef and a host, because a missing nodeRef alone is not proof.
    """
    return machine.scope is Scope.WORKERS and not (machine.node_name or machine.has_host)


def _node_downtime(machine: Machine, poll: Poll) -> timedelta:
    """Return how long the Node has not been Ready, counting only time in which Cluster API could reach the cluster."""
    cluster = poll.snapshot.cluster
    down_since = machine.node_ready_since
    if not machine.node_name or machine.node_ready_status is Ready.TRUE:
        return timedelta(0)
    if down_since is None or cluster.remote_connection_status is not Ready.TRUE:
        return timedelta(0)  # the downtime is unknown
    if cluster.remote_connection_since:
        down_since = max(down_since, cluster.remote_connection_since)
    return timestamp_age(down_since, poll)


def available_since(machine: Machine, pool: Pool | None) -> datetime:
    """Return when an available machine became so, by the API server's clock.

    It must have been Ready for the pool's `minReadySeconds`, and any in-place update must have had time to settle.
    """
    ready_at = machine.ready_since or machine.created_at
    update_ended_at = update_end_time(machine)
    available_at = ready_at
    if pool:
        available_at += pool.min_ready_duration

    settled_at = ready_at
    if update_ended_at:
        settled_at = max(ready_at, update_ended_at) + UPDATE_SETTLE_TIME
    return max(available_at, settled_at)


def spec_applied_at(machine: Machine) -> datetime:
    """Return when the machine got its spec: by an in-place update, or at its creation."""
    return update_end_time(machine) or machine.created_at


def time_until_health_change(poll: Poll) -> timedelta:
    """Return the time until the next machine is reclassified as stable, down or broken just by time passing."""
    times_left = []
    for machine in unstable_machines(poll):
        threshold = _STABLE_AFTER if is_available(machine) else DOWN_AFTER
        times_left.append(threshold - ready_condition_age(machine, poll))
        if is_settling_after_update(machine, poll):
            times_left.append(UPDATE_SETTLE_TIME - ready_condition_age(machine, poll))
        if not is_ready(machine):
            times_left.append(poll.parameters.repair_after - _node_downtime(machine, poll))
    return min((time_left for time_left in times_left if time_left > timedelta(0)), default=timedelta.max)


def ready_condition_age(machine: Machine, poll: Poll) -> timedelta:
    """Return the age of the machine's Ready condition."""
    return timestamp_age(machine.ready_since or machine.created_at, poll)
