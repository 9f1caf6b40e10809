"""Search for the repair runs that would get a permit, by simulating each against the gate's own rules.

A `RepairAttempt` is a repair run together with the steps that the operator takes before it. For example, if the host of
worker w-1 is dead, an attempt may be: mark w-1 for deletion, lower `replicas` by one, and start a repair run.

In each pool, the search starts with the attempts that need the least effort, and stops as soon as some of them work.

Machines without data are targeted together, and apart from those with data. Among the latter, the ones that the
operator has already named with `--machine` (`named_machines`) are preferred.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from guards.core.gate.machines.accounting import gate_of, scale_down_needs_permit
from guards.core.gate.machines.health import DOWN_AFTER, is_down
from guards.core.gate.machines.order import exclude_deleting, pools_in_order
from guards.core.gate.machines.removals import holds_no_data
from guards.core.gate.replacements.records import max_open_replacements, open_replacements
from guards.core.model import Machine, Pool
from guards.core.poll import Poll
from guards.core.replacements import Replacement
from guards.core.wording.diagnoses.new_machines import is_starting
from guards.core.wording.remedies.other_runs import simulate_next_run, would_get_permit
from guards.core.wording.remedies.repair_attempts import (
    RepairAttempt,
    attempt_as_remedy,
    count_surplus,
    has_reusable_host,
    machines_awaiting_host,
    simulate_attempt,
)
from guards.core.wording.remedies.replace_runs import find_replace_run
from guards.parameters import Scope
from guards.shared.messages.remedies import Remedy
from guards.shared.runs import RunKind

_MAX_OFFERS = 3  # how many alternative repair runs the operator is shown
_Targets = tuple[Machine, ...]  # the failed machines of one attempt: either all may have data, or none has


def suggest_repair_runs(poll: Poll) -> Iterator[Remedy]:
    """Yield a remedy for each repair run that would get a permit.

    An unfinished replacement can block the repair. The operator can close it by hand, but that skips its remaining
    checks and hooks, so it is tried only if nothing else works.
    """
    simulated_poll = simulate_next_run(poll, RunKind.REPAIR, repair_after=DOWN_AFTER)
    named_machines = poll.parameters.repair_machines
    failed_replacements = _failed_replacements(simulated_poll)
    attempts = _search_pools(simulated_poll, named_machines, to_close=())
    if not attempts and failed_replacements:
        attempts = _search_pools(simulated_poll, named_machines, to_close=failed_replacements)
    for attempt in attempts:
        yield attempt_as_remedy(simulated_poll, attempt)


def _failed_replacements(poll: Poll) -> tuple[Replacement, ...]:
    """Return the replacements of workers whose successor has failed, and that an operator can close.

    A replacement can be closed once it is stored in the RolloutPermit and its old machine is gone.
    """
    failed_worker_names = set()
    for worker in poll.snapshot.machines_in_scope(Scope.WORKERS):
        if is_down(worker, poll) and not is_starting(poll, worker):
            failed_worker_names.add(worker.name)

    stored_names = {replacement.name for replacement in gate_of(poll.snapshot).records.replacements}
    replacements = []
    for replacement in open_replacements(poll):
        is_closable = replacement.name in stored_names and replacement.gone_at is not None
        if is_closable and replacement.successor_name in failed_worker_names:
            replacements.append(replacement)
    return tuple(replacements)


def _search_pools(poll: Poll, named_machines: Sequence[str], to_close: tuple[Replacement, ...]) -> list[RepairAttempt]:
    """Return the first attempts that work once the replacements in `to_close` are closed, in the order of the pools."""
    attempts: list[RepairAttempt] = []
    for pool in pools_in_order(poll):
        attempts += _search_pool(poll, RepairAttempt(pool, records_to_close=to_close), named_machines)
        if len(attempts) >= _MAX_OFFERS:
            break
    return attempts[:_MAX_OFFERS]


def _search_pool(poll: Poll, attempt: RepairAttempt, named_machines: Sequence[str]) -> list[RepairAttempt]:
    """Return the attempts that work in one pool with the least preparation."""
    down = _repairable_machines(poll, attempt.pool)
    for variant in _spec_change_variants(poll, attempt, down):
        for candidates in _target_variants(poll, variant, down, named_machines):
            if viable_attempts := _select_viable_attempts(poll, candidates):
                return _without_needless_scaling(poll, viable_attempts)
    return []


def _repairable_machines(poll: Poll, pool: Pool) -> list[Machine]:
    """Return the machines that are down, and are neither leaving, starting nor under maintenance."""
    machines = []
    for machine in exclude_deleting(poll.snapshot.machines_in_pool(pool)):
        if not is_down(machine, poll) or machine.is_leaving_etcd:
            continue
        if not is_starting(poll, machine) and not machine.maintenance_annotations:
            machines.append(machine)
    return machines


def _spec_change_variants(poll: Poll, attempt: RepairAttempt, down: list[Machine]) -> Iterator[RepairAttempt]:
    """Yield `attempt`, and then the variants that need a commit: a new template, an undone scale-down, or both."""
    pool = attempt.pool
    is_rolling_out = any(machine_set.is_outdated and machine_set.replicas for machine_set in pool.machine_sets)
    # While an up-to-date machine is down, Cluster API replaces no other. A new template outdates that machine too.
    # One that has been in service needs no new template if `--replace` can take it.
    new_template_may_help = is_rolling_out and any(
        holds_no_data(poll, machine) or not find_replace_run(poll, machine)
        for machine in down
        if not machine.outdated_reasons
    )
    yield attempt
    if new_template_may_help:
        yield replace(attempt, changes_template=True)
    surplus = count_surplus(poll, pool)
    if pool.scope is Scope.WORKERS and surplus > 0:  # `replicas` was lowered, but the machines have not left yet
        yield replace(attempt, replica_delta=surplus)
        if new_template_may_help:
            yield replace(attempt, replica_delta=surplus, changes_template=True)


def _select_viable_attempts(poll: Poll, candidates: list[RepairAttempt]) -> list[RepairAttempt]:
    """Return the candidates that would get a permit, with marks on their targets only where they need them."""
    viable_attempts = []
    for candidate in candidates:
        for attempt in (candidate, replace(candidate, marks_targets=True)):
            simulated_poll, pool = simulate_attempt(poll, attempt)
            if would_get_permit(simulated_poll, pool, attempt.target_names):
                viable_attempts.append(attempt)
                break
    return viable_attempts


def _without_needless_scaling(poll: Poll, attempts: list[RepairAttempt]) -> list[RepairAttempt]:
    """Drop the temporary scale-downs if a worker without data can be removed without lowering `replicas`."""
    # Machines with and without data are never targeted together, so an attempt's first target stands for all.
    direct_attempts = [attempt for attempt in attempts if not attempt.scales_down]
    if not any(holds_no_data(poll, attempt.targets[0]) for attempt in direct_attempts):
        return attempts

    useful_attempts = []
    for attempt in attempts:
        is_temporary_scale_down = attempt.scales_down and has_reusable_host(poll, attempt.targets[0])
        if not is_temporary_scale_down:
            useful_attempts.append(attempt)
    return useful_attempts


def _target_variants(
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
    # The named machines come first, and then those with the `delete-machine` annotation.
    with_data.sort(key=lambda machine: (machine.name not in named_machines, not machine.has_delete_annotation))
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


def _new_scale_downs(
    poll: Poll, attempt: RepairAttempt, without_data: _Targets, with_data: list[Machine]
) -> list[RepairAttempt]:
    """Return attempts that lower `replicas` by one: one for all machines without data, and one per other machine."""
    if attempt.replica_delta or not _may_shrink(poll, attempt.pool):
        return []

    # A scale-down makes sense if a host seems dead, or if another machine is waiting for a free host.
    is_host_awaited = bool(machines_awaiting_host(poll, attempt.pool))
    groups = [without_data]
    for machine in with_data[:_MAX_OFFERS]:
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
    for machine in with_data[:_MAX_OFFERS]:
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
