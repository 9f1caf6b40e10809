"""Find the runs that could work on a cluster that is over its budget, by asking the gate's own holds about each."""

from collections.abc import Iterator
from dataclasses import replace

from guards.core.gate import commands
from guards.core.gate.conditions.checks import checks_of
from guards.core.gate.conditions.records import is_guarded, open_replacements
from guards.core.gate.machines.accounting import gate_of, unavailable
from guards.core.gate.machines.health import never_had_a_node
from guards.core.gate.machines.order import living
from guards.core.gate.machines.removals import is_empty
from guards.core.gate.plan import all_holds, plan
from guards.core.model import Machine, Pool
from guards.core.poll import Poll, age, budget_of, is_available, is_hidden, is_ready, may_be_starting
from guards.core.replacements import Replacement
from guards.parameters import SCOPES, BudgetScope, Scope
from guards.shared.remedies import Remedy, Risk, new_run
from guards.shared.rules import traits


def is_over_budget(poll: Poll, *scopes: Scope) -> bool:
    """Return whether so many machines of these scopes, by default of any, are down that an ordinary run is refused."""
    shared = poll.parameters.budget_scope is BudgetScope.CLUSTER and not scopes
    groups = [(scope,) for scope in scopes or SCOPES] + ([SCOPES] if shared else [])
    return any(
        sum(_down_in(poll, p) for p in poll.snapshot.pools if p.scope in g) > budget_of(poll, *g) for g in groups
    )


def _down_in(poll: Poll, pool: Pool) -> int:
    machines = poll.snapshot.machines_in(pool)
    down = [m for m in machines if not (is_available(m) or is_hidden(m))]
    spare = min(max(0, len(machines) - pool.replicas), sum(map(never_had_a_node, down)))
    return len(down) - spare + min(max(0, pool.replicas - len(machines)), unavailable(poll, pool))


def next_run(poll: Poll, **parameters: object) -> Poll:
    """Return the poll as a new run with these parameters would see it. It has no waits."""
    scope = Scope.WORKERS if poll.snapshot.unsupported_control_plane else Scope.ALL
    fresh = {"scope": scope, "repair": False, "repair_machines": (), "acknowledge": False}
    memory = replace(poll.memory, pinned={}, restored="", damage=None, observes=True, waits=())
    return Poll(poll.snapshot, memory, poll.parameters.model_copy(update=fresh | parameters))


def is_starting(poll: Poll, machine: Machine) -> bool:
    """Return whether the machine is new and may still come up by itself, so that it needs no remedy."""
    stalled = age(machine.created_at, poll) >= poll.parameters.stuck_after
    never_ran = not machine.node or (machine.never_available and machine.node_never_ready)
    return may_be_starting(machine, poll) and not stalled and (never_ran or is_empty(poll, machine))


def may_come_up(poll: Poll, machine: Machine) -> bool:
    """Return whether the machine is starting, or is a new one that no run has seen Ready.

    The gate assumes that a Node was Ready while no pod polled. That is no reason to advise giving the machine up.
    """
    if is_starting(poll, machine):
        return True
    if is_ready(machine) or not may_be_starting(machine, poll):
        return False
    if age(machine.created_at, poll) >= poll.parameters.stuck_after:
        return False
    stored = gate_of(poll.snapshot).records.replacements
    return not any(each.successor == machine.name and each.was_ready for each in stored)


def gets_a_permit(poll: Poll, pool: Pool, machines: set[str]) -> bool:
    removals = (each for turn in plan(poll) if turn.pool.uid == pool.uid for each in turn.removals)
    aimed = (each for each in removals if machines.intersection(m.name for m in each.machines))
    up = {m.name for m in poll.snapshot.machines if is_available(m)}
    closing = all(each.available_at or each.successor in up for each in open_replacements(poll))
    for removal in aimed:
        lasting = [hold for hold in all_holds(poll, pool, removal) if not traits(hold.rule).is_transient]
        if all(closing and hold.rule == "replacement" for hold in lasting):
            return True
    return False


def frees_the_next_machine(poll: Poll, record: Replacement) -> bool:
    """Return whether only this record keeps a run from wiping another machine before the copies are rebuilt."""
    if checks_of(poll, [record.pool]) or not is_guarded(poll, record.pool):
        return False
    return any(m.outdated and m.node and m.name != record.successor for m in living(poll.snapshot.machines))


def control_plane_run(poll: Poll) -> Iterator[Remedy]:
    """Yield a run of the control plane alone, if only the workers are over their budget and it would get a permit."""
    if is_over_budget(poll, Scope.CONTROL_PLANE):
        return
    shared = poll.parameters.budget_scope is BudgetScope.CLUSTER
    run = next_run(poll, scope=Scope.CONTROL_PLANE, budget_scope=BudgetScope.SCOPE)
    for pool in poll.snapshot.pools_of(Scope.CONTROL_PLANE):
        if not unavailable(run, pool) and gets_a_permit(run, pool, {m.name for m in run.snapshot.machines_in(pool)}):
            command = commands.submit(run, "--budget-scope scope" if shared else "", acknowledge=True)
            text = "roll out only the control plane" + (", with a budget of its own" if shared else "")
            yield new_run(command, text=text, loss=Risk.SAFEGUARDS if shared else Risk.NOTHING)
