"""Search for the repair runs that would get a permit, by asking the gate's own holds about each attempt.

An `Attempt` is a repair run together with the steps that the operator takes before it. In each pool, the search starts
with the least effort and stops at the first level that works:

1. `_with_commits` tries no commit, then a new template, then undoing a pending scale-down.
2. For each of those, `_with_targets` chooses the failed machines to remove, with or without a scale-down.
3. `_attempts_with_a_permit` simulates each attempt, first without and then with `delete-machine` annotations.

`named` lists the machines that the operator has already named with `--machine`. They are preferred as targets.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from guards.core.explain.other_runs import gets_a_permit, is_starting, next_run
from guards.core.explain.repair_attempts import Attempt, is_reusable, lacking_a_host, prepared, surplus_of
from guards.core.explain.repair_offers import offer
from guards.core.gate.conditions.data_safety import most_open
from guards.core.gate.conditions.records import open_replacements
from guards.core.gate.machines.accounting import gate_of, holds_scale_down
from guards.core.gate.machines.health import DOWN_AFTER, is_down
from guards.core.gate.machines.order import living, pools_in_order
from guards.core.gate.machines.removals import is_empty
from guards.core.model import Machine, Pool
from guards.core.poll import Poll
from guards.core.replacements import Replacement
from guards.parameters import Scope
from guards.shared.remedies import Remedy

MOST_OFFERS = 3

_Targets = tuple[Machine, ...]


def repair_runs(poll: Poll) -> Iterator[Remedy]:
    """Yield the repair runs that would get a permit. One that closes a replacement is offered only if no other is."""
    run = next_run(poll, repair=True, repair_after=DOWN_AFTER)
    named = poll.parameters.repair_machines
    failed = _failed_replacements(run)
    attempts = _search(run, named, closes=())
    if not attempts and failed:
        attempts = _search(run, named, closes=failed)
    for attempt in attempts:
        yield offer(run, attempt)


def _failed_replacements(poll: Poll) -> tuple[Replacement, ...]:
    """Return the replacements of workers whose successor has failed, and that an operator can close."""
    workers = poll.snapshot.machines_of(Scope.WORKERS)
    down = {worker.name for worker in workers if is_down(worker, poll) and not is_starting(poll, worker)}
    stored = {record.name for record in gate_of(poll.snapshot).records.replacements}
    closable = [record for record in open_replacements(poll) if record.name in stored and record.gone_at]
    return tuple(record for record in closable if record.successor in down)


def _search(poll: Poll, named: Sequence[str], closes: tuple[Replacement, ...]) -> list[Attempt]:
    """Return the first attempts that work once the replacements in `closes` are closed, in the order of the pools."""
    attempts: list[Attempt] = []
    for pool in pools_in_order(poll):
        attempts += _search_pool(poll, Attempt(pool, closes=closes), named)
        if len(attempts) >= MOST_OFFERS:
            break
    return attempts[:MOST_OFFERS]


def _search_pool(poll: Poll, base: Attempt, named: Sequence[str]) -> list[Attempt]:
    """Return the attempts that work in one pool with the least preparation."""
    down = _repairable(poll, base.pool)
    for variant in _with_commits(poll, base, down):
        for candidates in _with_targets(poll, variant, down, named):
            if working := _attempts_with_a_permit(poll, candidates):
                return _without_needless_scaling(poll, working)
    return []


def _repairable(poll: Poll, pool: Pool) -> list[Machine]:
    """Return the machines that are down, and are neither leaving, starting nor under maintenance."""
    machines = []
    for machine in living(poll.snapshot.machines_in(pool)):
        if not is_down(machine, poll) or machine.leaving:
            continue
        if not is_starting(poll, machine) and not machine.maintenance_marks:
            machines.append(machine)
    return machines


def _with_commits(poll: Poll, base: Attempt, down: list[Machine]) -> Iterator[Attempt]:
    """Yield `base`, and then the variants that need a commit: a new template, an undone scale-down, or both."""
    pool = base.pool
    is_rolling_out = any(machine_set.outdated and machine_set.replicas for machine_set in pool.sets)
    new_template_may_help = is_rolling_out and not all(machine.outdated for machine in down)
    yield base
    if new_template_may_help:
        yield replace(base, outdates=True)
    surplus = surplus_of(poll, pool)
    if pool.scope is Scope.WORKERS and surplus > 0:
        yield replace(base, scales_by=surplus)
        if new_template_may_help:
            yield replace(base, scales_by=surplus, outdates=True)


def _with_targets(poll: Poll, base: Attempt, down: list[Machine], named: Sequence[str]) -> Iterator[list[Attempt]]:
    """Yield `base` with each group of targets that is worth a try. A list is tried only if the one before it fails."""
    empty = tuple(machine for machine in down if is_empty(poll, machine))
    with_data = [machine for machine in down if machine not in empty]
    # The operator's choice comes first: the named machines, and then the marked ones.
    with_data.sort(key=lambda machine: (machine.name not in named, not machine.goes_first))
    lacks_a_host = bool(lacking_a_host(poll, base.pool))

    scale_downs = []
    if not base.scales_by and _may_shrink(poll, base.pool):
        dispensable = [(machine,) for machine in with_data[:MOST_OFFERS] if machine.kubelet_silent or lacks_a_host]
        scale_downs = _aimed_at(replace(base, scales_by=-1), empty, *dispensable)

    if surplus_of(poll, base.pool) > base.scales_by:  # a scale-down is pending already
        yield _aimed_at(base, empty, *_to_remove(with_data, named))
        if lacks_a_host:
            yield scale_downs
    else:
        empty_and_outdated = tuple(machine for machine in empty if machine.outdated)
        yield _aimed_at(base, empty_and_outdated, _to_replace(base, with_data, named)) + scale_downs


def _aimed_at(base: Attempt, *groups: _Targets) -> list[Attempt]:
    return [replace(base, targets=group) for group in groups if group]


def _to_remove(with_data: list[Machine], named: Sequence[str]) -> list[_Targets]:
    """Return the alternatives for a scale-down. It gives up a host, so the operator must choose which."""
    chosen = tuple(machine for machine in with_data if machine.name in named)
    if not chosen:
        chosen = tuple(machine for machine in with_data if machine.goes_first)
    alternatives = [(machine,) for machine in with_data[:MOST_OFFERS] if (machine,) != chosen]
    return [chosen, *alternatives]


def _to_replace(base: Attempt, with_data: list[Machine], named: Sequence[str]) -> _Targets:
    """Return the machines with data that one run could replace, or the named ones among them if there are any."""
    replaceable = tuple(with_data)
    if base.pool.scope is not Scope.CONTROL_PLANE and not base.outdates:
        # Cluster API does not ask to replace a worker that is up to date.
        replaceable = tuple(machine for machine in with_data if machine.outdated)
    chosen = tuple(machine for machine in replaceable if machine.name in named)
    return chosen or replaceable


def _may_shrink(poll: Poll, pool: Pool) -> bool:
    """Return whether the API server admits one replica less, and Cluster API would not use it without a permit."""
    if pool.scope is not Scope.WORKERS or not pool.replicas:
        return False
    surplus = surplus_of(poll, pool)
    if surplus < 0:
        return False
    if holds_scale_down(poll.snapshot, pool):
        return surplus < most_open(next_run(poll), Scope.WORKERS)
    # An up-to-date MachineSet that has all the pool's replicas would scale down without a permit.
    return all(machine_set.outdated or machine_set.replicas < pool.replicas for machine_set in pool.sets)


def _attempts_with_a_permit(poll: Poll, candidates: list[Attempt]) -> list[Attempt]:
    """Return the candidates that would get a permit, with marks on their targets only where they need them."""
    working = []
    for candidate in candidates:
        for attempt in (candidate, replace(candidate, marks=True)):
            run, pool = prepared(poll, attempt)
            if gets_a_permit(run, pool, attempt.target_names):
                working.append(attempt)
                break
    return working


def _without_needless_scaling(poll: Poll, attempts: list[Attempt]) -> list[Attempt]:
    """Leave out a scale-down that is only a means to remove an empty worker, if another attempt does that directly."""
    if any(not attempt.scales_down and is_empty(poll, attempt.targets[0]) for attempt in attempts):
        return [attempt for attempt in attempts if not (attempt.scales_down and is_reusable(poll, attempt.targets[0]))]
    return attempts
