"""Find the runs that could work on a cluster that is over its budget, by asking the gate's own holds about each.

A remedy should suggest only a run that can make progress. For example, if two workers are down, an ordinary run is
refused, but a run of the control plane alone may work. `simulate_next_run` builds the poll that such a run would see,
and `would_get_permit` evaluates the real holds on it, so the advice always agrees with the gate.

The module also tells whether it is too early for advice about a new machine. `is_starting` is the strict test, for a
machine that is known to have no data yet. `may_come_up` also accepts one that no run has seen Ready.
"""

from collections.abc import Iterator
from dataclasses import replace

from guards.core.gate import commands
from guards.core.gate.conditions.checks import checks_for_pools
from guards.core.gate.conditions.records import has_data_safeguards, open_replacements
from guards.core.gate.machines.accounting import count_worst_case_down, gate_of
from guards.core.gate.machines.health import never_had_a_node
from guards.core.gate.machines.order import exclude_deleting
from guards.core.gate.machines.removals import Removal, holds_no_data
from guards.core.gate.plan import all_holds, plan
from guards.core.model import Machine, Pool
from guards.core.poll import (
    Poll,
    is_available,
    is_ready,
    is_state_unknown,
    max_unavailable_in,
    may_be_starting,
    timestamp_age,
)
from guards.core.replacements import Replacement
from guards.parameters import SCOPES, BudgetScope, Scope
from guards.shared.remedies import Remedy, Risk, Step, new_run_remedy
from guards.shared.rules import look_up_rule


def is_over_budget(poll: Poll, *scopes: Scope) -> bool:
    """Return whether so many machines of these scopes, by default of any, are down that an ordinary run is refused."""
    if scopes:
        return any(_exceeds_budget(poll, scope) for scope in scopes)

    if any(_exceeds_budget(poll, scope) for scope in SCOPES):
        return True
    if poll.parameters.budget_scope is BudgetScope.CLUSTER:
        return _exceeds_budget(poll, *SCOPES)
    return False


def _exceeds_budget(poll: Poll, *scopes: Scope) -> bool:
    """Return whether these scopes together use more than one budget allows."""
    used = sum(_count_down_or_missing(poll, pool) for pool in poll.snapshot.pools if pool.scope in scopes)
    return used > max_unavailable_in(poll, *scopes)


def _count_down_or_missing(poll: Poll, pool: Pool) -> int:
    """Return how much of the budget the pool uses: its machines that are down, plus those that it has lost."""
    machines = poll.snapshot.machines_in_pool(pool)
    down = [machine for machine in machines if not is_available(machine) and not is_state_unknown(machine)]

    # A surplus machine that never had a Node has taken nothing from the pool.
    surplus = max(0, len(machines) - pool.replicas)
    hostless_count = sum(never_had_a_node(machine) for machine in down)
    spare = min(surplus, hostless_count)

    unfilled = max(0, pool.replicas - len(machines))
    missing = min(unfilled, count_worst_case_down(poll, pool))
    return len(down) - spare + missing


def simulate_next_run(poll: Poll, **parameters: object) -> Poll:
    """Return the poll as a new run with these parameters would see it. It has no waits."""
    scope = Scope.WORKERS if poll.snapshot.control_plane_kind_error else Scope.ALL
    defaults = {"scope": scope, "repair": False, "repair_machines": (), "acknowledge": False}

    workflow = replace(poll.run_state.workflow, is_stopping=False)
    # Forget what belongs to the current run. With `observes`, the gate uses the given waits instead of computing them.
    run_state = replace(
        poll.run_state,
        workflow=workflow,
        pinned_pools={},
        backup_restore_evidence="",
        repair_target_uids=None,
        is_read_only=True,
        waits=(),
    )
    next_parameters = poll.parameters.model_copy(update=defaults | parameters)
    return Poll(poll.snapshot, run_state, next_parameters)


def stop_run_step(poll: Poll) -> Step:
    """Return the step without which a new run would queue behind the active one."""
    return Step("stop the active run", commands.cli(poll, "stop"))


def is_starting(poll: Poll, machine: Machine) -> bool:
    """Return whether the machine is new, has no data yet and still has time to start, so it needs no remedy."""
    if not _has_time_to_start(poll, machine):
        return False
    if not machine.node_name:
        return True
    if machine.was_never_available and machine.was_node_never_ready:
        return True
    return holds_no_data(poll, machine)


def may_come_up(poll: Poll, machine: Machine) -> bool:
    """Return whether the machine is starting, or is a new one that no run has seen Ready.

    If no run was watching for a while, the gate cautiously assumes that the new machine was Ready and received data, so
    `is_starting` can be False. The machine may well still be booting, so it is too early to advise giving it up.
    """
    if is_starting(poll, machine):
        return True
    if is_ready(machine) or not _has_time_to_start(poll, machine):
        return False
    return not was_seen_ready(poll, machine)


def _has_time_to_start(poll: Poll, machine: Machine) -> bool:
    return may_be_starting(machine, poll) and timestamp_age(machine.created_at, poll) < poll.parameters.stuck_after


def was_seen_ready(poll: Poll, successor: Machine) -> bool:
    """Return whether a run has stored in the RolloutPermit that this successor was Ready."""
    stored = gate_of(poll.snapshot).records.replacements
    return any(record.successor_name == successor.name and record.successor_was_ready for record in stored)


def would_get_permit(poll: Poll, pool: Pool, machines: set[str]) -> bool:
    """Return whether one of the named machines would get a permit once the temporary holds have ended."""
    for turn in plan(poll):
        if turn.pool.uid != pool.uid:
            continue
        for removal in turn.removals:
            is_wanted = any(machine.name in machines for machine in removal.machines)
            if is_wanted and not _has_lasting_hold(poll, pool, removal):
                return True
    return False


def _has_lasting_hold(poll: Poll, pool: Pool, removal: Removal) -> bool:
    """Return whether the removal is held by a rule that waiting will not satisfy."""
    rules = {hold.rule for hold in all_holds(poll, pool, removal) if not look_up_rule(hold.rule).is_transient}
    if rules == {"replacement"}:  # an open replacement is expected to close once its successor is available
        return not _are_successors_available(poll)
    return bool(rules)


def _are_successors_available(poll: Poll) -> bool:
    available = {machine.name for machine in poll.snapshot.machines if is_available(machine)}
    return all(record.available_at or record.successor_name in available for record in open_replacements(poll))


def is_only_data_safeguard(poll: Poll, record: Replacement) -> bool:
    """Return whether only this record keeps a run from wiping another machine before the copies are rebuilt."""
    if checks_for_pools(poll, [record.pool_key]):
        return False  # the checks hold the next machine with or without the record
    if not has_data_safeguards(poll, record.pool_key):
        return False  # the record does not wait for any copies
    for machine in exclude_deleting(poll.snapshot.machines):
        if machine.outdated_reasons and machine.node_name and machine.name != record.successor_name:
            return True
    return False


def suggest_control_plane_run(poll: Poll) -> Iterator[Remedy]:
    """Yield a run of the control plane alone, if only the workers are over their budget and it would get a permit."""
    if is_over_budget(poll, Scope.CONTROL_PLANE):
        return
    run_poll = simulate_next_run(poll, scope=Scope.CONTROL_PLANE, budget_scope=BudgetScope.SCOPE)
    for pool in poll.snapshot.pools_in_scope(Scope.CONTROL_PLANE):
        if count_worst_case_down(run_poll, pool):
            continue
        member_names = {machine.name for machine in run_poll.snapshot.machines_in_pool(pool)}
        if not would_get_permit(run_poll, pool, member_names):
            continue

        text = "roll out only the control plane"
        if poll.parameters.budget_scope is BudgetScope.CLUSTER:  # the workers have used up the shared budget
            command = commands.submit(run_poll, "--budget-scope scope", acknowledge=True)
            yield new_run_remedy(command, text=f"{text}, with a budget of its own", loss=Risk.SAFEGUARDS)
        else:
            yield new_run_remedy(commands.submit(run_poll, acknowledge=True), text=text)
