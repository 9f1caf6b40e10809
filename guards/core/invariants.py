"""What must be true of every new permit, checked just before it is written. docs/design/safety.md explains why.

This is a second opinion. It reads only the listed objects and the parameters, and shares no logic with the gate's
holds, which are stricter. So a violation is a bug in the holds, and never a reason to wait.

Each `_check_*` function states its rule in its docstring, and returns how it is violated or "" if it holds. A
permit "takes" the available machines that it would remove. Its "cost" is the number of replicas that are then left
without an available machine, so taking a surplus machine costs nothing.

A permit names either a control-plane Machine, or a MachineSet and a *floor*: the replica count down to which it may be
scaled. The MachineSet picks the machines itself, so all that it could pick are *at risk*. For example, a pool of 3
replicas has 3 old machines and 1 new one, all available. A permit with floor 2 for the old MachineSet takes 1 machine
and costs 0. If the new machine were not available yet, it would cost 1.

The checks assume the worst case, in which every *usable* permit is used. That includes the new permit, those revoked so
recently that a write may still arrive, and *overrides*, with which an operator allows a removal by hand.

`find_permit_violations` is the only entry point. It checks these invariants in order:

- target, always: the permit's Machine or MachineSet exists.
- quorum, for the control plane: all its other machines stay available.
- cost, always: the permit costs at most 1, and in a repair run takes nothing.
- budget, if the permit has a cost: not too many replicas are missing.
- order, if it has a cost among the workers: the control plane is done.
- replacement, if it takes a machine, except in a retry: not too many replacements are open.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import NamedTuple

from guards.core.model import Machine, MachineSet, Pool, Ready, Snapshot
from guards.core.permits import MACHINE, MACHINE_SET, Gate, Permit
from guards.core.replacements import Replacement
from guards.parameters import BudgetScope, Parameters, Scope
from guards.shared.canary import parse_canary, pool_key
from guards.shared.check_specs import decode_checks
from guards.shared.hooks import Phase, select_hook_names
from guards.shared.naming import STABLE_CONTROL_PLANE

LATE_WRITE = timedelta(seconds=34)
"""How long the API server can take to store a write that it has admitted."""
LATE_REVOCATION = LATE_WRITE + timedelta(seconds=6)
"""How long a revocation can take to be stored, and to reach the policy's cache."""
MAX_REBOOT_DELAY = timedelta(seconds=90)
"""How long a Machine can still be Ready after an in-place update that reboots its host."""
EQUAL_PRIORITY_AGE = timedelta(days=380)
"""The age from which Cluster API's deletion priorities are equal, because they approach a limit."""
_EVERY_POOL = ""
"""The pool key of a setting that applies to all pools."""


class _DeletionRank(NamedTuple):
    """A sort key. A MachineSet deletes the machine with the highest rank first."""

    priority: int
    tie_breaker: float


@dataclass(frozen=True, slots=True)
class Violation:
    """The name of an invariant that a permit would violate, and a description of how."""

    invariant: str
    message: str


def find_permit_violations(snapshot: Snapshot, parameters: Parameters, gate: Gate, permit: Permit) -> list[Violation]:
    """Return what `permit` violates. `gate` is the RolloutPermit as it is about to be written, with that permit."""
    pool = _find_pool(snapshot, permit)
    if pool is None:
        return [Violation("target", "no pool has that Machine, or that generation of the MachineSet")]

    usable = _usable_permits(snapshot, gate)
    taken_count = _count_taken(snapshot, pool, [permit])
    cost = _worst_cost(snapshot, pool, permit, usable)

    # In a retry, an operator has named a failed successor. It is the only available machine that may go out of turn,
    # and while its own replacement is open.
    all_records = gate.records.replacements
    successors = {record.successor_name for record in all_records}
    named_successors = successors.intersection(parameters.repair_machines)
    at_risk = _names_at_risk(snapshot, pool, permit)
    is_retry = taken_count == 1 and any(name in named_successors for name in at_risk)

    # Removing a successor that has not become available continues its replacement. Leave that record out, or the
    # replacement would count twice: as a record, and as a machine that the permit takes.
    continued = [record for record in all_records if record.successor_name in at_risk and not record.available_at]
    records = [record for record in all_records if record not in continued[:taken_count]]

    worst_case = _assume_reboots(snapshot, parameters)
    problems = {}
    if pool.scope is Scope.CONTROL_PLANE:
        problems["quorum"] = _check_quorum(worst_case, pool, permit, usable)
    if cost > 1 or (taken_count > 0 and parameters.repair):
        problems["cost"] = f"it takes {taken_count} available machines"
    if cost > 0:
        problems["budget"] = _check_budget(worst_case, parameters, pool, usable)
    if cost > 0 and pool.scope is Scope.WORKERS:
        problems["order"] = _check_order(worst_case, usable, is_retry=is_retry)
    if taken_count > 0 and not is_retry:
        problems["replacement"] = _check_replacements(snapshot, parameters, pool, usable, records)
    return [Violation(invariant, text) for invariant, text in problems.items() if text]


def _check_quorum(snapshot: Snapshot, pool: Pool, permit: Permit, usable: Sequence[Permit]) -> str:
    """A control-plane machine goes only while all the others exist, are available, and have no permit."""
    machines = snapshot.machines_in_pool(pool)
    if len(machines) < pool.replicas:
        return f"only {len(machines)} of {pool.replicas} control-plane machines exist"

    for other in snapshot.machines_in_scope(Scope.CONTROL_PLANE):
        if other.name == permit.name:
            continue
        if not _is_available(other):
            return f"{other.name} is not available"
        if _has_permit(other, usable):
            return f"{other.name} may go too"
    return ""


def _check_budget(snapshot: Snapshot, parameters: Parameters, pool: Pool, usable: Sequence[Permit]) -> str:
    """If every usable permit were used, no more replicas would be missing than the budget allows."""
    missing = 0
    for peer in snapshot.pools:
        if peer.scope is pool.scope or parameters.budget_scope is BudgetScope.CLUSTER:
            missing += _count_missing(snapshot, peer, usable)
    if missing > parameters.max_concurrent_unavailable:
        return f"{missing} machines would be unavailable, and the budget is {parameters.max_concurrent_unavailable}"
    return ""


def _check_order(snapshot: Snapshot, usable: Sequence[Permit], *, is_retry: bool) -> str:
    """A worker that the pool needs goes only once the control plane is complete, up to date and at rest."""
    for pool in snapshot.pools_in_scope(Scope.CONTROL_PLANE):
        if _count_missing(snapshot, pool, usable) > 0:
            return f"{pool} lacks an available machine"
        for machine in snapshot.machines_in_pool(pool):
            if not _is_available(machine) or _has_permit(machine, usable):  # a surplus hides it from the count above
                return f"{machine.name} is not available, or may go"
            if machine.outdated_reasons and not is_retry:
                return f"{machine.name} is still outdated"
    return ""


def _check_replacements(
    snapshot: Snapshot, parameters: Parameters, pool: Pool, usable: Sequence[Permit], records: Sequence[Replacement]
) -> str:
    """Where data is guarded, an available machine goes only if fewer replacements are open than the budget allows.

    A pool is *guarded* if it has a soak time, a check or a machine hook. Suppose that a successor is Ready, but the
    check "Ceph is healthy" still fails. No replica is missing, so `_check_budget` passes, yet another removal could
    lose data.
    """
    open_count = _count_departed(snapshot, parameters, pool, records)
    open_count += _count_upcoming(snapshot, parameters, pool, usable, records)
    if open_count > parameters.max_concurrent_unavailable:
        return f"{open_count} replacements would be open, and the budget is {parameters.max_concurrent_unavailable}"
    return ""


def _count_departed(snapshot: Snapshot, parameters: Parameters, pool: Pool, records: Sequence[Replacement]) -> int:
    """Count the open replacements whose machine has departed, if their own pool or `pool` is guarded."""
    is_guarded = _has_data_safeguards(parameters, pool_key(pool.scope, pool.name))
    open_count = 0
    for record in records:
        if not _counts_as_open(snapshot, pool, record):
            continue
        if is_guarded or _has_data_safeguards(parameters, record.pool_key):
            open_count += 1
    return open_count


def _count_upcoming(
    snapshot: Snapshot, parameters: Parameters, pool: Pool, usable: Sequence[Permit], records: Sequence[Replacement]
) -> int:
    """Count the upcoming removals in `pool`, and those in each other pool if either of the two is guarded.

    A removal can show as a permit, as a record or as both, so the larger of the two counts is used.
    """
    is_guarded = _has_data_safeguards(parameters, pool_key(pool.scope, pool.name))
    open_count = 0
    successors = {record.successor_name for record in records}
    for any_pool in snapshot.pools:
        recorded_count = _count_recorded_removals(snapshot, any_pool, records)
        if any_pool is pool:
            removal_count = max(_count_taken(snapshot, any_pool, usable), recorded_count)
            if not is_guarded:  # a scale-down may then take several machines in one write
                removal_count = min(removal_count, 1)
            open_count += removal_count
        elif is_guarded or _has_data_safeguards(parameters, pool_key(any_pool.scope, any_pool.name)):
            opened_count = _count_opened(snapshot, any_pool, usable, successors)
            open_count += max(opened_count, recorded_count)
    return open_count


def _counts_as_open(snapshot: Snapshot, pool: Pool, record: Replacement) -> bool:
    """Return whether the record is an open replacement that a removal from `pool` may have to wait for."""
    if record.removal_started_at is None:
        return False  # `_count_recorded_removals` counts its machine
    if record.has_passed_checks and record.available_at:
        return False  # its data is safe, and it waits only for workloads
    if pool.scope is Scope.CONTROL_PLANE and _lacks_worker(record):
        # The control plane cannot wait for a worker that is created only after its own upgrade.
        return not _awaits_upgrade(snapshot, pool, record)
    return True


def _lacks_worker(record: Replacement) -> bool:
    """Return whether the record's worker is gone, and still needs a successor to become Ready."""
    if record.scope is not Scope.WORKERS or record.gone_at is None or record.is_scale_down:
        return False
    return not record.successor_name or not record.successor_was_ready


def _count_recorded_removals(snapshot: Snapshot, pool: Pool, records: Sequence[Replacement]) -> int:
    """Count the available machines whose upcoming removal has a record.

    After the controller has used a permit, and until the Machine is deleted, the record is the only sign of it.
    """
    names = {record.name for record in records if record.removal_started_at is None}
    return sum(_is_available(machine) and machine.name in names for machine in snapshot.machines_in_pool(pool))


def _count_opened(snapshot: Snapshot, pool: Pool, usable: Sequence[Permit], successors: set[str]) -> int:
    """Count the replacements that these permits would open. A successor's replacement is open already."""
    successors_at_risk: set[str] = set()
    unrelated_permits = []  # those that cannot take a successor
    for permit in usable:
        names = successors.intersection(_names_at_risk(snapshot, pool, permit))
        if names:
            successors_at_risk.update(names)
        else:
            unrelated_permits.append(permit)

    opened_count = _count_taken(snapshot, pool, usable) - len(successors_at_risk)
    # A permit can put more successors at risk than it takes. They must not offset the machines of another permit.
    minimum_count = _count_taken(snapshot, pool, unrelated_permits)
    return max(opened_count, minimum_count)


def _has_data_safeguards(parameters: Parameters, key: str) -> bool:
    """Return whether the pool has a soak time, a check, or a hook for each machine."""
    canaries = parse_canary(parameters.canary)
    canary = canaries.get(key) or canaries.get(_EVERY_POOL)
    if canary and canary.soak:
        return True
    if any(check.pool in (_EVERY_POOL, key) for check in decode_checks(parameters.checks)):
        return True
    if key in parameters.exempt:
        return False
    phases = (Phase.BEFORE_MACHINE, Phase.AFTER_MACHINE)
    return any(select_hook_names(parameters.hooks, phase, [key]) for phase in phases)


def _awaits_upgrade(snapshot: Snapshot, control_plane: Pool, record: Replacement) -> bool:
    """Return whether Cluster API creates the record's new worker only after the control plane's upgrade."""
    for pool in snapshot.pools:
        skips_the_wait = STABLE_CONTROL_PLANE in pool.skipped_preflight_checks or "All" in pool.skipped_preflight_checks
        if pool_key(pool.scope, pool.name) == record.pool_key and skips_the_wait:
            return False
    return any(machine.version != control_plane.version for machine in snapshot.machines_in_pool(control_plane))


def _assume_reboots(snapshot: Snapshot, parameters: Parameters) -> Snapshot:
    """Return the snapshot as if each machine that has just been updated in place had begun to reboot."""
    # A run attributes nothing to an update that is older than its timeout.
    limit = min(MAX_REBOOT_DELAY, parameters.control_plane_timeout, parameters.workers_timeout)
    machines = []
    for machine in snapshot.machines:
        updated_at = machine.update_changed_at
        if updated_at and abs(snapshot.server_time - updated_at) < limit:
            machines.append(replace(machine, ready_status=Ready.UNKNOWN))
        else:
            machines.append(machine)
    return replace(snapshot, machines=tuple(machines))


def _is_available(machine: Machine) -> bool:
    is_going = machine.deleting_since is not None or machine.is_leaving_etcd or bool(machine.in_place_update_message)
    return machine.ready_status is Ready.TRUE and not machine.unmet_condition_messages and not is_going


def _find_pool(snapshot: Snapshot, permit: Permit) -> Pool | None:
    """Return the pool that has the permit's Machine or MachineSet, or None."""
    for pool in snapshot.pools:
        # A permit for a later generation would seem to take nothing now, and become usable afterwards.
        sets = [machine_set for machine_set in pool.machine_sets if machine_set.generation == permit.generation]
        targets = snapshot.machines_in_pool(pool) if pool.scope is Scope.CONTROL_PLANE else sets
        if any(target.uid == permit.uid and _is_permit_for(permit, target) for target in targets):
            return pool
    return None


def _usable_permits(snapshot: Snapshot, gate: Gate) -> list[Permit]:
    """Return the permits and the overrides of single machines under which a write may still be stored."""
    admitted_since = snapshot.server_time - LATE_WRITE
    revoked_since = admitted_since - LATE_REVOCATION
    # A write that drops a stored permit does not end it at once, so that permit still counts.
    stored_gate = snapshot.gate or gate
    dropped = [permit for permit in stored_gate.permits if permit not in gate.permits]

    usable = []
    for permit in (*gate.permits, *dropped):
        if permit.revoked_at is None or permit.revoked_at > revoked_since:
            usable.append(permit)

    return usable + _usable_overrides(snapshot, gate, admitted_since)


def _usable_overrides(snapshot: Snapshot, gate: Gate, admitted_since: datetime) -> list[Permit]:
    # An override can outlive a revert. No controller lowers a current MachineSet, except in a scale-down.
    current_sets = []
    for pool in snapshot.pools:
        if pool.name not in gate.held_pools:
            current_sets += [machine_set for machine_set in pool.machine_sets if not machine_set.is_outdated]

    usable = []
    for override in gate.overrides:
        if override.expires_at is not None and override.expires_at <= admitted_since:
            continue
        if not any(_is_permit_for(override.as_permit, machine_set) for machine_set in current_sets):
            usable.append(override.as_permit)
    return usable


def _is_permit_for(permit: Permit, target: Machine | MachineSet) -> bool:
    kind = MACHINE if isinstance(target, Machine) else MACHINE_SET
    if permit.kind != kind or permit.name != target.name:
        return False
    return not permit.uid or permit.uid == target.uid  # an override may have no UID


def _has_permit(machine: Machine, permits: Sequence[Permit]) -> bool:
    """Return whether one of the permits names this machine and is still unused."""
    for permit in permits:
        updated_at = machine.update_changed_at
        if updated_at and permit.granted_at and updated_at >= permit.granted_at:
            continue  # a Machine outlives its in-place update, which spends the permit
        if _is_permit_for(permit, machine):
            return True
    return False


def _worst_cost(snapshot: Snapshot, pool: Pool, permit: Permit, usable: Sequence[Permit]) -> int:
    # Two permits can each take a surplus machine, and together one that the pool needs.
    other_permits = [other for other in usable if other != permit]
    cost_alone = _count_cost(snapshot, pool, permit, earlier=[])
    cost_after_others = _count_cost(snapshot, pool, permit, earlier=other_permits)
    return max(cost_alone, cost_after_others)


def _count_cost(snapshot: Snapshot, pool: Pool, permit: Permit, earlier: Sequence[Permit]) -> int:
    """Count the pool's replicas that would lose their available machine if `permit` were used after the `earlier`."""
    return _count_missing(snapshot, pool, [*earlier, permit]) - _count_missing(snapshot, pool, earlier)


def _count_missing(snapshot: Snapshot, pool: Pool, permits: Sequence[Permit]) -> int:
    """Count the pool's replicas that would have no available machine after these permits were used."""
    return max(pool.replicas - _count_remaining(snapshot, pool, permits), 0)


def _count_taken(snapshot: Snapshot, pool: Pool, permits: Sequence[Permit]) -> int:
    """Count the pool's available machines that these permits would remove."""
    return _count_remaining(snapshot, pool, []) - _count_remaining(snapshot, pool, permits)


def _count_remaining(snapshot: Snapshot, pool: Pool, permits: Sequence[Permit]) -> int:
    """Count the pool's available machines that would remain after these permits were used."""
    if pool.scope is Scope.CONTROL_PLANE:
        available = [machine for machine in snapshot.machines_in_pool(pool) if _is_available(machine)]
        return sum(not _has_permit(machine, permits) for machine in available)

    count = 0
    for machine_set in pool.machine_sets:
        floor = machine_set.replicas  # it may have been lowered already, although no machine is deleting yet
        for permit in permits:
            # The permitted write raises the generation, so a permit for another generation is spent.
            if _is_permit_for(permit, machine_set) and permit.generation == machine_set.generation:
                floor = min(floor, permit.min_replicas or 0)
        # Among machines of the same rank, assume that those that are available go first.
        machines = _machines_in_set(snapshot, pool, machine_set.uid)
        machines.sort(key=lambda machine: (_deletion_rank(snapshot, pool, machine), _is_available(machine)))
        count += sum(_is_available(machine) for machine in machines[:floor])
    return count


def _names_at_risk(snapshot: Snapshot, pool: Pool, permit: Permit) -> list[str]:
    """Return the names of the available machines that the controller could pick under this permit."""
    if pool.scope is Scope.CONTROL_PLANE:
        available = [machine for machine in snapshot.machines_in_pool(pool) if _is_available(machine)]
        return [machine.name for machine in available if _is_permit_for(permit, machine)]

    machine_set = next((candidate for candidate in pool.machine_sets if _is_permit_for(permit, candidate)), None)
    if machine_set is None:
        return []

    members = _machines_in_set(snapshot, pool, machine_set.uid)
    ranks = sorted(_deletion_rank(snapshot, pool, machine) for machine in members)
    # The machines beyond `replicas` are deleted even without this permit, which adds those down to its floor. Any
    # machine of the same rank may be picked in their place.
    removed_ranks = set(ranks[permit.min_replicas : machine_set.replicas])
    available = [machine for machine in members if _is_available(machine)]
    return [machine.name for machine in available if _deletion_rank(snapshot, pool, machine) in removed_ranks]


def _machines_in_set(snapshot: Snapshot, pool: Pool, set_uid: str) -> list[Machine]:
    """Return the MachineSet's machines that are not being deleted."""
    machines = snapshot.machines_in_pool(pool)
    return [machine for machine in machines if machine.machine_set_uid == set_uid and not machine.deleting_since]


def _deletion_rank(snapshot: Snapshot, pool: Pool, machine: Machine) -> _DeletionRank:
    """Return the machine's place in its MachineSet's deletion order.

    Source: machineset_deletion_order.go in Cluster API 1.14.
    """
    updates_in_place = any(
        machine_set.updates_in_place and machine_set.uid == machine.machine_set_uid for machine_set in pool.machine_sets
    )
    if updates_in_place and (machine.in_place_update_message or not machine.node_name):
        return _DeletionRank(priority=-1, tie_breaker=0)  # an in-place update passes it over
    if machine.has_delete_annotation:  # these go by name, and no change of health can alter that
        later_name_count = sum(other.name > machine.name for other in snapshot.machines_in_pool(pool))
        return _DeletionRank(priority=2, tie_breaker=later_name_count)
    if machine.has_failed_health_condition or machine.in_place_update_message or not machine.node_name:
        return _DeletionRank(priority=1, tie_breaker=0)

    age = min(snapshot.server_time - machine.created_at, EQUAL_PRIORITY_AGE).total_seconds()
    tie_breakers = {"Oldest": age, "Newest": -age}
    return _DeletionRank(priority=0, tie_breaker=tie_breakers.get(pool.deletion_order, 0))
