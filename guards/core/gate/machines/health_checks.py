"""The machines that a MachineHealthCheck has marked, and those of them that only a person may give up.

A health check only *marks* a Machine. Once its owner tries to delete it, it is *due*, and the admission policy rejects
that until a permit names it. `conditions.health_checks` chooses the one that may get the permit.

The policy cannot see that a pool or the Cluster is being deleted, and those DELETEs look the same. So the RolloutPermit
lists the due workers of such pools as *released*.

Of the control planes, only that of Sidero Labs' 0.6 needs such permits. The quorum hold then asks its other members.
"""

from collections.abc import Mapping
from datetime import timedelta

from guards.core.gate.machines.accounting import (
    active_overrides,
    gate_of,
    is_gate_open,
    is_permit_for,
    outstanding_permits,
)
from guards.core.gate.machines.etcd_evidence import MIN_CONTROL_PLANE_REPLICAS
from guards.core.gate.machines.health import is_down, is_due
from guards.core.gate.machines.last_copies import name_required_reason
from guards.core.gate.machines.order import exclude_deleting
from guards.core.gate.machines.outdated import outdated_machines_in
from guards.core.gate.machines.removals import holds_no_data
from guards.core.gate.machines.tracking import tracked_records
from guards.core.model import Machine, Pool
from guards.core.poll import Poll, is_available
from guards.core.replacements import FailureStreak
from guards.core.wording.phrases import join_machine_names
from guards.parameters import Scope
from guards.shared.canary import pool_key
from guards.shared.runs import RunKind

MAX_FAILED_SUCCESSORS = 2
"""After so many in a row, the host or the spec is at fault, and another wipe would not help."""
_PROBATION = timedelta(days=1)
"""A successor that has worked for longer than this has not failed as a successor."""
_REPORT_DELAY = timedelta(seconds=90)
"""How long after a power cut its Node may still count as Ready. The controller manager's grace period is 50 s."""


def released_worker_uids(poll: Poll) -> frozenset[str]:
    """Return the due workers that go because their pool or the Cluster is being deleted."""
    snapshot = poll.snapshot
    if snapshot.cluster.deleting:
        doomed = list(snapshot.machines)
    else:
        doomed = [machine for pool in snapshot.pools if pool.deleting for machine in snapshot.machines_in_pool(pool)]
    return frozenset(each.uid for each in doomed if each.is_remediation_due and each.scope is Scope.WORKERS)


def needs_permit(poll: Poll, pool: Pool | None, machine: Machine) -> bool:
    """Return whether the gate would reject a health check's deletion of the machine, unless a run permits it."""
    cluster = poll.snapshot.cluster
    if not poll.parameters.enforce or cluster.deleting or machine.deleting_since:
        return False
    if pool and (pool.is_exempt or pool.deleting):
        return False
    if machine.scope is Scope.CONTROL_PLANE:
        return pool is not None and pool.gates_remediation and not _is_member_overridden(poll, pool, machine)
    if not machine.node_name:
        return False

    owners = [("Cluster", cluster.name), *([(pool.kind, pool.name)] if pool else [])]
    for override in active_overrides(poll.snapshot):
        admits_deletes = override.expires_at is None or override.lasts_until_removed
        if admits_deletes and ((override.kind, override.name) in owners or is_permit_for(override.as_permit, machine)):
            return False
    return True


def _is_member_overridden(poll: Poll, pool: Pool, machine: Machine) -> bool:
    """Return whether an override admits `etcd-leaving`. Unlike at a DELETE, one with an expiry counts until then."""
    overrides = gate_of(poll.snapshot).overrides
    return is_gate_open(poll.snapshot, pool) or any(is_permit_for(each.as_permit, machine) for each in overrides)


def reason_to_keep(poll: Poll, pool: Pool, machine: Machine) -> str:
    """Return why only a person may give up this machine, or "" if a run may permit its deletion."""
    is_persons_rollout = poll.parameters.kind is RunKind.ORDINARY and not poll.run_state.workflow.is_automatic
    if not (is_persons_rollout and poll.covers(pool)) and (reason := stop_reason(poll, pool, machine)):
        return reason
    if not is_available(machine) and (reason := name_required_reason(poll, machine) or _shared_outage(poll, machine)):
        return reason
    if (count := _streak_with(poll, pool, machine).successor_count) >= MAX_FAILED_SUCCESSORS:
        return f"{count} successors in a row have failed in {pool}"
    return _reason_to_keep_member(poll, pool) if pool.scope is Scope.CONTROL_PLANE else ""


def stop_reason(poll: Poll, pool: Pool, machine: Machine) -> str:
    """Return why the recorded stop holds this machine's deletion, or "". One that fails after a stop may go."""
    workflow, marked_at = poll.run_state.workflow, machine.remediation_requested_at
    if workflow.recorded_stop.is_lease_lost:
        return "the cluster's Lease was lost, which counts as a stop"
    if workflow.recorded_stop.holds(pool) and marked_at and workflow.stopped_at and marked_at <= workflow.stopped_at:
        return "a person has stopped the rollout since it was marked"
    return ""


def _reason_to_keep_member(poll: Poll, pool: Pool) -> str:
    """Return why a control plane loses no machine to its health check, whatever its members would answer."""
    members = exclude_deleting(poll.snapshot.machines_in_pool(pool))
    if len(members) > pool.replicas or any(member.outdated_reasons for member in members):
        return f"a change of {pool} has not been rolled out, and no health check may ship a part of it"
    if pool.replicas < MIN_CONTROL_PLANE_REPLICAS:
        return f"replicas is {pool.replicas}, so etcd has no quorum without it"
    if problem := poll.snapshot.talos_access_problem:
        return f"etcd cannot be asked whether it can lose it: {problem}"
    return ""


def _shared_outage(poll: Poll, machine: Machine) -> str:
    """Describe the signs that another machine was down with this one, which no run need have seen.

    One that has come back lacks this machine's last writes if it had failed first. One that was scaled away between two
    runs leaves no trace but the change of its pool.
    """
    failed_at = min(filter(None, (machine.node_ready_since, machine.remediation_requested_at)), default=None)
    if failed_at is None or holds_no_data(poll, machine) or not is_down(machine, poll):
        return ""
    older = [other for other in poll.snapshot.machines if other is not machine and other.created_at < failed_at]
    earliest = failed_at - _REPORT_DELAY
    returned = [other for other in older if other.node_ready_since and other.node_ready_since > earliest]
    if with_data := [other for other in returned if not holds_no_data(poll, other)]:
        return f"it may hold the last copy of some data, because it was down with {join_machine_names(with_data)}"
    for pool in poll.snapshot.pools_in_scope(Scope.WORKERS):
        # An edit from before the report is taken for a scale-down only if the pool shows no other change.
        since = failed_at if outdated_machines_in(poll.snapshot, pool) else earliest
        if pool.spec_changed_at and since < pool.spec_changed_at < poll.run_started_at:
            return f"it may hold the last copy of some data, because {pool} was edited, and may have lost a machine"
    return ""


def failure_streaks(poll: Poll) -> Mapping[str, FailureStreak]:
    """Return the streaks to store, by pool. A machine counts from the moment in which it has its permit."""
    stored = gate_of(poll.snapshot).records.failure_streaks
    permits = outstanding_permits(poll.snapshot)
    streaks = {}
    for pool in poll.snapshot.pools:
        key = pool_key(pool.scope, pool.name)
        if key in stored:
            streaks[key] = stored[key]
        for machine in filter(is_due, poll.snapshot.machines_in_pool(pool) if permits else ()):
            if any(is_permit_for(permit, machine) and not permit.go_ahead_of for permit in permits):
                streaks[key] = _streak_with(poll, pool, machine)
    return streaks


def _streak_with(poll: Poll, pool: Pool, failed: Machine) -> FailureStreak:
    """Return the pool's streak once this machine has failed. A new machine that works has ended any earlier one."""
    now = poll.snapshot.server_time
    if (failed.remediation_requested_at or now) - failed.created_at >= _PROBATION:
        return FailureStreak(failed.name, since=now)

    streak = gate_of(poll.snapshot).records.failure_streaks.get(pool_key(pool.scope, pool.name))
    others = [other for other in exclude_deleting(poll.snapshot.machines_in_pool(pool)) if other is not failed]
    if streak is None or any(is_available(other) and other.created_at >= streak.since for other in others):
        is_successor = any(record.successor_name == failed.name for record in tracked_records(poll).replacements)
        return FailureStreak(failed.name, since=now, successor_count=int(is_successor))

    is_next_successor = failed.name != streak.machine_name and failed.created_at >= streak.since
    return FailureStreak(failed.name, streak.since, streak.successor_count + is_next_successor)
