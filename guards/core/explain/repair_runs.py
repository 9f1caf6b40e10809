"""Search for the repair runs that would get a permit, by simulating each against the gate's own rules.

A `RepairAttempt` is a repair run together with the steps that the operator takes before it. For example, if the host
of worker w-1 is dead, an attempt may be: mark w-1 for deletion, lower `replicas` by one, and start a repair run.

In each pool, the search starts with the attempts that need the least effort, and stops as soon as some of them work.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from guards.core.explain.new_machines import is_starting
from guards.core.explain.other_runs import simulate_next_run, would_get_permit
from guards.core.explain.repair_attempts import (
    RepairAttempt,
    count_surplus,
    has_reusable_host,
    simulate_attempt,
)
from guards.core.explain.repair_offers import attempt_as_remedy
from guards.core.explain.repair_targets import MAX_OFFERS, target_variants
from guards.core.gate.conditions.records import open_replacements
from guards.core.gate.machines.accounting import gate_of
from guards.core.gate.machines.health import DOWN_AFTER, is_down
from guards.core.gate.machines.order import exclude_deleting, pools_in_order
from guards.core.gate.machines.removals import holds_no_data
from guards.core.model import Machine, Pool
from guards.core.poll import Poll
from guards.core.replacements import Replacement
from guards.parameters import Scope
from guards.shared.remedies import Remedy


def suggest_repair_runs(poll: Poll) -> Iterator[Remedy]:
    """Yield a remedy for each repair run that would get a permit.

    An unfinished replacement can block the repair. The operator can close it by hand, but that skips its remaining
    checks and hooks, so it is tried only if nothing else works.
    """
    simulated_poll = simulate_next_run(poll, repair=True, repair_after=DOWN_AFTER)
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
        if len(attempts) >= MAX_OFFERS:
            break
    return attempts[:MAX_OFFERS]


def _search_pool(poll: Poll, attempt: RepairAttempt, named_machines: Sequence[str]) -> list[RepairAttempt]:
    """Return the attempts that work in one pool with the least preparation."""
    down = _repairable_machines(poll, attempt.pool)
    for variant in _spec_change_variants(poll, attempt, down):
        for candidates in target_variants(poll, variant, down, named_machines):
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
    new_template_may_help = is_rolling_out and not all(machine.outdated_reasons for machine in down)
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
