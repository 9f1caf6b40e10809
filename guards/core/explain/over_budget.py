"""Tell whether too many machines are down for an ordinary run, and whether the control plane could still roll out.

The budget is the number of machines that may be unavailable at a time. The control plane and the workers either share
one budget, or have one each.
"""

from collections.abc import Iterator, Sequence

from guards.core.explain.other_runs import simulate_next_run, would_get_permit
from guards.core.gate import commands
from guards.core.gate.machines.health import never_had_a_node
from guards.core.gate.machines.worst_case import count_worst_case_down
from guards.core.model import Pool
from guards.core.poll import Poll, is_available, is_state_unknown, max_unavailable_in
from guards.parameters import SCOPES, BudgetScope, Scope
from guards.shared.remedies import Remedy, Risk, new_run_remedy


def is_over_budget(poll: Poll, *scopes: Scope) -> bool:
    """Return whether any of these scopes is over its budget. Without scopes, test every budget of the cluster."""
    if scopes:
        return any(_exceeds_budget(poll, shared_by=[scope]) for scope in scopes)

    if any(_exceeds_budget(poll, shared_by=[scope]) for scope in SCOPES):
        return True
    return poll.parameters.budget_scope is BudgetScope.CLUSTER and _exceeds_budget(poll, shared_by=SCOPES)


def _exceeds_budget(poll: Poll, *, shared_by: Sequence[Scope]) -> bool:
    used = sum(_count_down_or_missing(poll, pool) for pool in poll.snapshot.pools if pool.scope in shared_by)
    return used > max_unavailable_in(poll, *shared_by)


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
