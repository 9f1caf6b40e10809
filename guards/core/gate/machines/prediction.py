"""Predict which machines a pool's controller will try to remove next, and which permit it needs.

If the prediction is wrong, the admission policy rejects the controller's write, and nothing is removed.

For example, a MachineDeployment has 3 replicas, all healthy and in one old MachineSet. Its controller will lower that
set to 2, so the permit has `min_replicas=2` and the loss is `HEALTHY`. If one of the three is broken and goes first,
`min_replicas` is the same, but the loss is `BROKEN`.

A *spare* removal is expected to take only machines that the pool does not rely on: unavailable or surplus ones.
"""

from guards.core.gate.machines.accounting import machines_in_set
from guards.core.gate.machines.order import (
    exclude_deleting,
    sort_by_deletion_order,
)
from guards.core.gate.machines.removals import Loss, Removal, classify_loss
from guards.core.gate.machines.requests import predict_scale_downs
from guards.core.gate.machines.surplus import count_available_to_take, find_gated_scale_down
from guards.core.gate.machines.worker_removals import build_removal, build_spare_removal, count_down_deleted_first
from guards.core.model import MachineSet, Pool
from guards.core.permits import MACHINE, Permit
from guards.core.poll import Poll, is_available
from guards.parameters import Scope


def predict_removals(poll: Poll, pool: Pool) -> tuple[Removal, ...]:
    """Return the removals that the pool's controller will try next, whether or not they are safe now.

    There can be several, because Cluster API removes unavailable workers from every old MachineSet. At most one of them
    lowers the number of available machines.
    """
    if pool.scope is Scope.CONTROL_PLANE:
        return _predict_for_control_plane(poll, pool)
    return _predict_for_workers(poll, pool)


def _predict_for_control_plane(poll: Poll, pool: Pool) -> tuple[Removal, ...]:
    """Return the control plane's next removal, if it has one.

    A provider removes one machine at a time, if it has a surplus or any machine is outdated.

    `sort_by_deletion_order` predicts which machine it chooses.
    """
    members = exclude_deleting(poll.snapshot.machines_in_pool(pool))
    machines = [machine for machine in members if not machine.is_leaving_etcd]
    has_surplus = len(machines) > pool.replicas
    if not has_surplus and not any(machine.outdated_reasons for machine in machines):
        return ()

    next_machine = sort_by_deletion_order(poll.snapshot, pool, machines)[0]
    loss = classify_loss(poll, next_machine)
    if has_surplus and loss is Loss.HEALTHY:
        loss = Loss.SURPLUS
    permit = Permit(MACHINE, next_machine.name, next_machine.uid)
    return (Removal(permit, machines=(next_machine,), loss=loss),)


def _predict_for_workers(poll: Poll, pool: Pool) -> tuple[Removal, ...]:
    """Predict `rolloutRollingUpdate` in machinedeployment_rollout_rollingupdate.go of Cluster API 1.14.

    Its `reconcileOldMachineSetsRollingUpdate` first takes the unavailable machines of all old MachineSets. It then
    takes available ones, beginning with the oldest MachineSet, for as long as `maxUnavailable` allows.
    """
    old_sets = [machine_set for machine_set in pool.machine_sets if machine_set.is_outdated and machine_set.replicas]
    scale_down = find_gated_scale_down(poll, pool)
    if scale_down is not None:
        machine_set, min_replicas = scale_down
        needs_repair_prediction = poll.parameters.repair and machine_set.is_outdated
        if not needs_repair_prediction:
            return (build_spare_removal(poll, pool, machine_set, min_replicas),)
    if not old_sets:
        return ()
    if poll.parameters.repair:
        return (_predict_for_repair(poll, pool, old_sets),)
    return _predict_for_rollout(poll, pool, old_sets)


def _predict_for_rollout(poll: Poll, pool: Pool, old_sets: list[MachineSet]) -> tuple[Removal, ...]:
    """Return at most one removal for each old MachineSet. Only the oldest can lose available machines."""
    predicted = []
    for machine_set in old_sets:
        available_to_take = count_available_to_take(poll, pool) if machine_set is old_sets[0] else 0
        removal = _predict_for_old_set(poll, pool, machine_set, available_to_take)
        if removal is not None:
            predicted.append(removal)

    if not predicted:  # the controller waits for a successor now, and this is what it asks for afterwards
        oldest = old_sets[0]
        predicted.append(build_removal(poll, pool, oldest, min_replicas=oldest.replicas - 1, loss=Loss.HEALTHY))
    return tuple(predicted)


def _predict_for_old_set(poll: Poll, pool: Pool, machine_set: MachineSet, available_to_take: int) -> Removal | None:
    """Return the removal of the MachineSet's unavailable machines plus `available_to_take` more, or None."""
    machines = exclude_deleting(machines_in_set(poll.snapshot, pool, machine_set))
    working_count = len(machines) - count_down_deleted_first(poll, pool, machines)
    wanted_replicas = max(0, working_count - available_to_take)
    min_replicas = max(wanted_replicas, machine_set.replicas - _max_removals_per_write(pool))
    if min_replicas >= machine_set.replicas:
        return None

    # Only the last machine to take is one that the pool needs. A set with fewer machines loses only surplus ones.
    takes_needed_machine = available_to_take > 0 and working_count >= available_to_take
    if takes_needed_machine:
        return build_removal(poll, pool, machine_set, min_replicas, Loss.HEALTHY)
    return build_spare_removal(poll, pool, machine_set, min_replicas)


def _max_removals_per_write(pool: Pool) -> int:
    """Return what `maxUnavailable` allows: a single machine, plus any replicas beyond those of the pool."""
    total_replicas = sum(machine_set.replicas for machine_set in pool.machine_sets)
    return 1 + max(0, total_replicas - pool.replicas)


def _predict_for_repair(poll: Poll, pool: Pool, old_sets: list[MachineSet]) -> Removal:
    """Return the controller's next scale-down.

    If it plans none, assume that it takes one machine, preferably from a MachineSet that has an unavailable one.
    """
    scale_downs = predict_scale_downs(poll.snapshot, pool)
    requested_sets = [machine_set for machine_set in old_sets if machine_set.uid in scale_downs]
    sets_with_unavailable = []
    for machine_set in old_sets:
        machines = machines_in_set(poll.snapshot, pool, machine_set)
        if not all(is_available(machine) for machine in machines):
            sets_with_unavailable.append(machine_set)

    candidates = requested_sets or sets_with_unavailable or old_sets
    next_set = candidates[0]
    removed_count = scale_downs.get(next_set.uid, 1)
    return build_spare_removal(poll, pool, next_set, min_replicas=next_set.replicas - removed_count)
