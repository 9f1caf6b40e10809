"""Predict which machines a pool's controller will try to remove next, and which permit it needs.

If the prediction is wrong, the admission policy rejects the controller's write, and nothing is removed.

For example, a MachineDeployment has 3 replicas, all healthy and in one old MachineSet. Its controller will lower that
set to 2, so the permit has `min_replicas=2` and the loss is `HEALTHY`. If one of the three is broken and goes first,
`min_replicas` is the same, but the loss is `BROKEN`.

A *spare* removal is expected to take only machines that the pool does not rely on: unavailable or surplus ones.
"""

from guards.core.gate.machines.accounting import (
    count_stable_machines,
    living_machines_in_set,
    machines_in_set,
    scale_down_needs_permit,
)
from guards.core.gate.machines.health import is_stable
from guards.core.gate.machines.order import (
    count_deleted_first,
    exclude_deleting,
    sort_by_deletion_order,
)
from guards.core.gate.machines.removals import Loss, Removal, classify_loss
from guards.core.gate.machines.requests import predict_scale_downs
from guards.core.model import Machine, MachineSet, Pool
from guards.core.permits import MACHINE, MACHINE_SET, Permit
from guards.core.poll import Poll, is_available
from guards.parameters import Scope
from guards.shared.runs import RunKind
from guards.shared.values import Ready


def predict_removals(poll: Poll, pool: Pool) -> tuple[Removal, ...]:
    """Return the removals that the pool's controller will try next, whether or not they are safe now.

    There can be several, because Cluster API removes unavailable workers from every old MachineSet. At most one of them
    lowers the number of available machines.
    """
    if pool.scope is Scope.CONTROL_PLANE:
        return poll.memoize_for(pool, _predict_for_control_plane)
    return poll.memoize_for(pool, predict_repairs if poll.parameters.kind is RunKind.REPAIR else _predict_for_workers)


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
    if scale_down := _find_gated_scale_down(poll, pool):
        return (_build_spare_removal(poll, pool, *scale_down),)
    return _predict_for_rollout(poll, pool, old_sets) if old_sets else ()


def predict_repairs(poll: Poll, pool: Pool) -> tuple[Removal, ...]:
    """Return the one removal of workers that the controller will try next while machines are down, if it has any."""
    old_sets = [machine_set for machine_set in pool.machine_sets if machine_set.is_outdated and machine_set.replicas]
    scale_down = _find_gated_scale_down(poll, pool)
    if scale_down and not scale_down[0].is_outdated:
        return (_build_spare_removal(poll, pool, *scale_down),)
    return (_predict_for_repair(poll, pool, old_sets),) if old_sets else ()


def _predict_for_rollout(poll: Poll, pool: Pool, old_sets: list[MachineSet]) -> tuple[Removal, ...]:
    """Return at most one removal for each old MachineSet. Only the oldest can lose available machines."""
    predicted = []
    for machine_set in old_sets:
        available_to_take = _count_available_to_take(poll, pool) if machine_set is old_sets[0] else 0
        removal = _predict_for_old_set(poll, pool, machine_set, available_to_take)
        if removal is not None:
            predicted.append(removal)

    if not predicted:  # the controller waits for a successor now, and this is what it asks for afterwards
        oldest = old_sets[0]
        predicted.append(_build_removal(poll, pool, oldest, min_replicas=oldest.replicas - 1, loss=Loss.HEALTHY))
    return tuple(predicted)


def _predict_for_old_set(poll: Poll, pool: Pool, machine_set: MachineSet, available_to_take: int) -> Removal | None:
    """Return the removal of the MachineSet's unavailable machines plus `available_to_take` more, or None."""
    machines = living_machines_in_set(poll.snapshot, pool, machine_set)
    working_count = len(machines) - _count_down_deleted_first(poll, pool, machines)
    wanted_replicas = max(0, working_count - available_to_take)
    min_replicas = max(wanted_replicas, machine_set.replicas - _max_removals_per_write(pool))
    if min_replicas >= machine_set.replicas:
        return None

    # Only the last machine to take is one that the pool needs. A set with fewer machines loses only surplus ones.
    takes_needed_machine = available_to_take > 0 and working_count >= available_to_take
    if takes_needed_machine:
        return _build_removal(poll, pool, machine_set, min_replicas, Loss.HEALTHY)
    return _build_spare_removal(poll, pool, machine_set, min_replicas)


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
    return _build_spare_removal(poll, pool, next_set, min_replicas=next_set.replicas - removed_count)


def _find_gated_scale_down(poll: Poll, pool: Pool) -> tuple[MachineSet, int] | None:
    """Return the first MachineSet that is lowered only because `replicas` fell, and its new size.

    None if there is none, or if such a write needs no permit. For the current MachineSet, this follows Cluster
    API's `reconcileNewMachineSet`.

    With `protect: true`, such a scale-down is gated: it needs a permit, just as a step of a rollout does.
    """
    if not scale_down_needs_permit(poll.snapshot, pool):
        return None

    # With OnDelete, several MachineSets are current.
    current = [machine_set for machine_set in pool.machine_sets if machine_set.replicas and not machine_set.is_outdated]
    excess = sum(machine_set.replicas for machine_set in current) - pool.replicas
    if excess > 0:
        # With current sets of 1 and 4 replicas in a pool of 3, the newest alone is too large, and is lowered to 3. With
        # sets of 2 and 2, the excess comes off the oldest, which is lowered to 1.
        oldest = current[0]
        newest = current[-1]
        if newest is not oldest and newest.replicas > pool.replicas:
            return newest, pool.replicas
        return oldest, max(0, oldest.replicas - excess)
    return _find_surplus_in_old_set(poll, pool)


def _find_surplus_in_old_set(poll: Poll, pool: Pool) -> tuple[MachineSet, int] | None:
    """Return the first old MachineSet whose next write removes only surplus replicas, and its new size.

    Suppose that a pool of 3 has one old MachineSet of 5. If all 5 machines are stable, the controller takes the surplus
    and the rollout's first machine in one write, down to 2. That is a step of the rollout, so the result is None. If
    only 4 are stable, the write ends at 3, and the pool keeps all its replicas.
    """
    for machine_set in pool.machine_sets:
        if not machine_set.is_outdated or machine_set.replicas <= pool.replicas:
            continue
        machines = living_machines_in_set(poll.snapshot, pool, machine_set)
        # An unavailable machine keeps the controller from adding the rollout's machine to the write.
        min_replicas = len(machines) - max(1, _count_available_to_take(poll, pool))
        takes_only_surplus = pool.replicas <= min_replicas < machine_set.replicas
        if takes_only_surplus and any(is_stable(machine, poll) for machine in machines):
            return machine_set, min_replicas
    return None


def _count_available_to_take(poll: Poll, pool: Pool) -> int:
    """Count the available machines that the controller removes in one write: any surplus, and one for the rollout."""
    return max(0, count_stable_machines(poll, pool) - pool.replicas + 1)


def _build_removal(poll: Poll, pool: Pool, machine_set: MachineSet, min_replicas: int, loss: Loss) -> Removal:
    """Return the removal that lowers the MachineSet to `min_replicas` replicas, with its permit.

    For example, a set has four Machines, but an earlier write has already lowered it to 3 replicas. Lowering it to 2
    then removes the second Machine in deletion order, because the first goes anyway.
    """
    set_machines = living_machines_in_set(poll.snapshot, pool, machine_set)
    machines = sort_by_deletion_order(poll.snapshot, pool, set_machines)
    already_removed = max(0, len(machines) - machine_set.replicas)  # an earlier write has lowered the replicas
    total_removed = max(0, len(machines) - min_replicas)
    to_remove = machines[already_removed:total_removed]

    permit = Permit(
        MACHINE_SET,
        machine_set.name,
        machine_set.uid,
        generation=machine_set.generation,
        min_replicas=min_replicas,
        required_ready_replicas=_ready_replicas(machine_set, machines),
    )
    return Removal(permit, to_remove, loss)


def _ready_replicas(machine_set: MachineSet, machines: tuple[Machine, ...]) -> int | None:
    """Return the Ready count at which the permit is valid.

    The MachineSet's status can lag, and still include a machine that has just left or failed.
    """
    if machine_set.ready_replicas is None:
        return None
    ready_now = sum(machine.ready_status is Ready.TRUE for machine in machines)
    return min(machine_set.ready_replicas, ready_now)


def _build_spare_removal(poll: Poll, pool: Pool, machine_set: MachineSet, min_replicas: int) -> Removal:
    """Return a removal of machines that the pool can spare, because they are unavailable or surplus.

    Its loss is the highest among the machines that the MachineSet might pick.
    """
    machines = living_machines_in_set(poll.snapshot, pool, machine_set)
    count = len(machines) - min_replicas
    if count <= 0:  # it only drops replicas that have no Machine
        return _build_removal(poll, pool, machine_set, min_replicas, Loss.NOTHING)

    at_risk = _machines_at_risk(poll, pool, machines, count)
    worst = max(classify_loss(poll, machine) for machine in at_risk)
    loss = Loss.SURPLUS if worst is Loss.HEALTHY else worst
    return _build_removal(poll, pool, machine_set, min_replicas, loss)


def _machines_at_risk(poll: Poll, pool: Pool, machines: tuple[Machine, ...], count: int) -> tuple[Machine, ...]:
    """Return the machines that a MachineSet might pick when it deletes `count` of them."""
    ranked = sort_by_deletion_order(poll.snapshot, pool, machines)
    # Unavailable machines can tie in the deletion order, so any of them may be the one that goes.
    down_count = _count_down_deleted_first(poll, pool, machines)
    at_risk = ranked[: max(count, down_count)]
    if all(machine.has_delete_annotation for machine in ranked[:count]):  # but none ties with an annotated one
        return tuple(machine for machine in at_risk if machine.has_delete_annotation)
    return at_risk


def _count_down_deleted_first(poll: Poll, pool: Pool, machines: tuple[Machine, ...]) -> int:
    """Count the machines that are unavailable for good, and that the MachineSet is certain to remove first."""
    down = {machine.uid for machine in machines if classify_loss(poll, machine) is not Loss.HEALTHY}
    return count_deleted_first(poll.snapshot, pool, machines, down)
