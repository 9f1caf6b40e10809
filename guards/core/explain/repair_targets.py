"""Choose the failed machines that a repair run could remove, with or without lowering the pool's `replicas`.

A `RepairAttempt` is a proposed repair run. Its `targets` are the machines to remove, and its `replica_delta` is the
change that the operator makes to `replicas` first.

Machines without data are targeted together, and apart from those with data. Among the latter, the ones that the
operator has already named with `--machine` (`named_machines`) are preferred.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from guards.core.explain.other_runs import simulate_next_run
from guards.core.explain.repair_attempts import RepairAttempt, count_surplus, machines_awaiting_host
from guards.core.gate.conditions.replacement_limit import max_open_replacements
from guards.core.gate.machines.accounting import scale_down_needs_permit
from guards.core.gate.machines.removals import holds_no_data
from guards.core.model import Machine, Pool
from guards.core.poll import Poll
from guards.parameters import Scope

MAX_OFFERS = 3
"""How many alternative repair runs the operator is shown at most."""
_Targets = tuple[Machine, ...]
"""The failed machines that one attempt is to remove. Either all of them may have data, or none has."""


def target_variants(
    poll: Poll, attempt: RepairAttempt, down: list[Machine], named_machines: Sequence[str]
) -> Iterator[list[RepairAttempt]]:
    """Yield lists of attempts that differ from `attempt` in their targets, the preferred list first.

    Suppose that w-1 and w-2 are down, and both have data. If a scale-down is pending, a machine has to go anyway, so
    the attempts are "remove w-1" and "remove w-2". Scaling down further is a last resort, tried only if a machine is
    waiting for a host. If none is pending, one attempt replaces both machines, and the new scale-downs are offered
    alongside it.
    """
    without_data = tuple(machine for machine in down if holds_no_data(poll, machine))
    with_data = [machine for machine in down if machine not in without_data]
    with_data.sort(key=lambda machine: _operator_preference(machine, named_machines))
    scale_downs = _new_scale_downs(poll, attempt, without_data, with_data)

    # A scale-down is pending if the pool has more machines than replicas, even after the attempt's change to them.
    if count_surplus(poll, attempt.pool) > attempt.replica_delta:
        yield _attempts_for_targets(attempt, [without_data, *_pending_scale_down_targets(with_data, named_machines)])
        if machines_awaiting_host(poll, attempt.pool):
            yield scale_downs
    else:
        outdated_without_data = tuple(machine for machine in without_data if machine.outdated_reasons)
        replaceable = _replacement_targets(attempt, with_data, named_machines)
        yield _attempts_for_targets(attempt, [outdated_without_data, replaceable]) + scale_downs


def _operator_preference(machine: Machine, named_machines: Sequence[str]) -> tuple[bool, bool]:
    """Return a sort key that puts named machines first, and then those with the `delete-machine` annotation."""
    return machine.name not in named_machines, not machine.has_delete_annotation


def _new_scale_downs(
    poll: Poll, attempt: RepairAttempt, without_data: _Targets, with_data: list[Machine]
) -> list[RepairAttempt]:
    """Return attempts that lower `replicas` by one: one for all machines without data, and one per other machine."""
    if attempt.replica_delta or not _may_shrink(poll, attempt.pool):
        return []

    # A scale-down makes sense if a host seems dead, or if another machine is waiting for a free host.
    is_host_awaited = bool(machines_awaiting_host(poll, attempt.pool))
    groups = [without_data]
    for machine in with_data[:MAX_OFFERS]:
        if machine.is_kubelet_unresponsive or is_host_awaited:
            groups.append((machine,))
    return _attempts_for_targets(replace(attempt, replica_delta=-1), groups)


def _may_shrink(poll: Poll, pool: Pool) -> bool:
    """Return whether the operator can safely lower the worker pool's `replicas` by one.

    The API server must admit the change, and the resulting removal must need a permit.
    """
    if pool.scope is not Scope.WORKERS or not pool.replicas:
        return False
    surplus = count_surplus(poll, pool)
    if surplus < 0:
        return False
    if scale_down_needs_permit(poll.snapshot, pool):
        return surplus < max_open_replacements(simulate_next_run(poll), Scope.WORKERS)
    # An up-to-date MachineSet that has all the pool's replicas would scale down without a permit.
    return all(machine_set.is_outdated or machine_set.replicas < pool.replicas for machine_set in pool.machine_sets)


def _pending_scale_down_targets(with_data: list[Machine], named_machines: Sequence[str]) -> list[_Targets]:
    """Return the alternative targets of a pending scale-down, for the operator to choose from.

    The machines that the operator has already named or annotated come first, followed by single machines.
    """
    chosen = tuple(machine for machine in with_data if machine.name in named_machines)
    if not chosen:
        chosen = tuple(machine for machine in with_data if machine.has_delete_annotation)

    alternatives = [chosen]
    for machine in with_data[:MAX_OFFERS]:
        single_target = (machine,)
        if single_target != chosen:
            alternatives.append(single_target)
    return alternatives


def _replacement_targets(attempt: RepairAttempt, with_data: list[Machine], named_machines: Sequence[str]) -> _Targets:
    """Return the machines with data that one run could replace, or the named ones among them if there are any."""
    replaceable = tuple(with_data)
    if attempt.pool.scope is not Scope.CONTROL_PLANE and not attempt.changes_template:
        # Cluster API does not ask to replace a worker that is up to date.
        replaceable = tuple(machine for machine in with_data if machine.outdated_reasons)
    chosen = tuple(machine for machine in replaceable if machine.name in named_machines)
    return chosen or replaceable


def _attempts_for_targets(attempt: RepairAttempt, groups: Sequence[_Targets]) -> list[RepairAttempt]:
    """Return a copy of `attempt` for each group that has any targets."""
    return [replace(attempt, targets=group) for group in groups if group]
