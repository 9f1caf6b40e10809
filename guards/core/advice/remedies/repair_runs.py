"""Advise `submit --repair` for the machines that are down and need no word, by simulating it against the gate's rules.

In each pool, the run is aimed at all machines without data, and apart from those at the ones with data. For example, if
the workers w-1 and w-2 have never booted, and a commit has corrected their spec, one run replaces both.

Any other machine that is down is for `replace_runs`.
"""

from collections.abc import Iterator
from dataclasses import replace

from guards.core.advice.diagnoses.new_machines import is_starting
from guards.core.advice.remedies.other_runs import simulate_next_run, would_get_permit
from guards.core.advice.remedies.preparations import (
    Preparation,
    conditional_run,
    count_surplus,
    last_worker_warning,
    may_shrink,
)
from guards.core.advice.remedies.stopped_pools import successor_note
from guards.core.gate.machines.health import DOWN_AFTER, is_down
from guards.core.gate.machines.last_copies import name_required_reason
from guards.core.gate.machines.order import exclude_deleting, pools_in_order
from guards.core.gate.machines.removals import holds_no_data
from guards.core.gate.machines.roster import pool_key_of
from guards.core.gate.replacements.checks import checks_for_pools
from guards.core.model import Machine, Pool
from guards.core.poll import Poll
from guards.core.wording import commands
from guards.core.wording.phrases import join_machine_names
from guards.parameters import Scope
from guards.shared.messages.remedies import Remedy, Risk
from guards.shared.runs import RunKind

_MAX_OFFERS = 3  # how many alternative repair runs the operator is shown


def suggest_repair_runs(poll: Poll) -> list[Remedy]:
    """Return a remedy for each repair run that would get a permit."""
    run_poll = simulate_next_run(poll, RunKind.REPAIR, repair_after=DOWN_AFTER)
    return [remedy for pool in pools_in_order(run_poll) for remedy in _pool_repairs(run_poll, pool)][:_MAX_OFFERS]


def _pool_repairs(poll: Poll, pool: Pool) -> Iterator[Remedy]:
    down = _repairable_machines(poll, pool)
    without_data = tuple(machine for machine in down if holds_no_data(poll, machine))
    with_data = tuple(machine for machine in down if machine not in without_data)
    is_emptied = False
    for machines in (without_data, with_data):
        for remedy in _direct_repair(poll, pool, machines):
            is_emptied = is_emptied or machines == without_data
            yield remedy

    # Cluster API replaces no worker of a pool that lacks one, but a scale-down removes it.
    is_needless = is_emptied and without_data[0].has_host
    if without_data and not is_needless and may_shrink(poll, pool):
        yield from _repair_if_possible(poll, Preparation(pool, replica_delta=-1), without_data)


def _repairable_machines(poll: Poll, pool: Pool) -> list[Machine]:
    """Return the machines that are down and need no word, and are neither leaving, starting nor under maintenance."""
    machines = []
    for machine in exclude_deleting(poll.snapshot.machines_in_pool(pool)):
        is_excused = machine.is_leaving_etcd or machine.maintenance_annotations or is_starting(poll, machine)
        if is_down(machine, poll) and not is_excused and not name_required_reason(poll, machine):
            machines.append(machine)
    return machines


def _direct_repair(poll: Poll, pool: Pool, machines: tuple[Machine, ...]) -> list[Remedy]:
    """Return the run that takes these machines in a pending scale-down, or else replaces the outdated ones."""
    surplus = max(count_surplus(poll, pool), 0)
    if surplus and (remedies := _repair_if_possible(poll, Preparation(pool), machines)):
        return remedies
    if pool.scope is Scope.CONTROL_PLANE and surplus:
        return []
    outdated = tuple(machine for machine in machines if machine.outdated_reasons)
    return _repair_if_possible(poll, Preparation(pool, replica_delta=surplus), outdated)


def _repair_if_possible(poll: Poll, preparation: Preparation, targets: tuple[Machine, ...]) -> list[Remedy]:
    """Return the run if it would get a permit, with annotations on its targets only if it needs them."""
    names = {target.name for target in targets}
    for each in (preparation, replace(preparation, marked=targets)) if targets else ():
        if would_get_permit(each.applied_to(poll), each.prepared_pool, names):
            return [_as_remedy(poll, each, targets)]
    return []


def _as_remedy(poll: Poll, preparation: Preparation, targets: tuple[Machine, ...]) -> Remedy:
    """Word the run, for example "make w-1 go first", and then "start a repair run to replace w-1"."""
    pool, target = preparation.pool, targets[0]
    conditions, scaling_note, loss = [], "", Risk.NOTHING
    if preparation.scales_down and target.has_host:
        scaling_note = f", so that Cluster API removes a machine, and back to {pool.replicas} after the repair"
    elif preparation.scales_down:
        conditions.append(f"the host of {target.name} is lost")
        if scaling_note := last_worker_warning(poll, pool, target):
            loss = Risk.DATA
    if checks_for_pools(poll, [pool_key_of(pool)]) and not holds_no_data(poll, target):
        conditions.append("the checks pass")

    text = f"start a repair run to {_describe_goal(poll, preparation, targets)}"
    steps = preparation.steps(poll, scaling_note)
    return conditional_run(" and ".join(conditions), steps, text, commands.submit(poll), loss)


def _describe_goal(poll: Poll, preparation: Preparation, targets: tuple[Machine, ...]) -> str:
    names = join_machine_names(targets)
    is_empty = holds_no_data(poll, targets[0])
    note = ", which never held data" if is_empty else ""
    if count_surplus(poll, preparation.prepared_pool) > 0:
        return f"remove {'one of ' if len(targets) > 1 else ''}{names}{note}"
    if not is_empty and any(target.is_kubelet_unresponsive for target in targets):  # the host itself may be dead
        note = f", which needs {'their hosts' if len(targets) > 1 else 'its host'} to work"
    return f"replace {names}{note}{successor_note(poll, preparation.pool)}"
