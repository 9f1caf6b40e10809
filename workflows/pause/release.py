"""Selection of the paused pools that the `release` command resumes, and the warnings that it shows first.

The budget is `maxConcurrentUnavailable`, the number of machines that may be down at once. Cluster API rolls out each
pool independently, so resuming several pools that the admission gate does not hold can exceed it.
"""

from collections.abc import Collection, Iterator, Sequence

from guards.core.gate.machines.accounting import is_pool_held
from guards.core.model import Pool, Snapshot
from guards.core.poll import Poll, is_ready
from guards.core.rollout.rules.pause_commands import is_rolling, unpaused_rolling_pools
from guards.exits import Exit
from guards.parameters import BudgetScope, Scope
from workflows.live.gate import active_overrides, are_all_pools_gated
from workflows.live.insight import cluster_command
from workflows.terminal.problem import CommandError


def select_pools(snapshot: Snapshot, names: Sequence[str]) -> tuple[Pool, ...]:
    """Return the pools given as `name` or `kind/name`; all pools if none is given."""
    if not names:
        return tuple(snapshot.pools)
    chosen = {_find_pool(snapshot, name) for name in names}
    return tuple(pool for pool in snapshot.pools if pool in chosen)


def _find_pool(snapshot: Snapshot, name: str) -> Pool:
    """Return the pool with this name. Raises CommandError unless there is exactly one."""
    matches = [pool for pool in snapshot.pools if name.lower() in (pool.name, _qualified_name(pool))]
    if len(matches) == 1:
        return matches[0]

    choices = ", ".join(map(_qualified_name, matches or snapshot.pools))
    problem = "several pools" if matches else "no pool"
    cause = f"Cluster {snapshot.cluster.name} has {problem} {name!r}"
    raise CommandError(Exit.USAGE, f"{cause}. Next: use --pool with one of {choices}")


def release_pool_command(snapshot: Snapshot, pool: Pool) -> str:
    """Return the `capi-rollout release` command that unpauses only this pool."""
    is_name_unique = sum(other.name == pool.name for other in snapshot.pools) == 1
    name = pool.name if is_name_unique else _qualified_name(pool)
    return f"{cluster_command('release', snapshot)} --pool {name}"


def _qualified_name(pool: Pool) -> str:
    return f"{pool.kind.lower()}/{pool.name}"


def find_parallel_pools(poll: Poll, released_pools: Collection[Pool]) -> tuple[Pool, ...]:
    """Return the pools that would roll out at the same time if the paused pools `released_pools` were resumed.

    The result is empty unless together they would exceed `maxConcurrentUnavailable`.
    """
    snapshot = poll.snapshot
    resumed_or_running = {*released_pools, *unpaused_rolling_pools(snapshot)}
    rolling = []
    for pool in snapshot.pools:
        shares_the_budget = pool.scope is Scope.WORKERS or poll.parameters.budget_scope is BudgetScope.CLUSTER
        if not shares_the_budget or pool not in resumed_or_running:
            continue
        if is_rolling(snapshot, pool) and not is_pool_held(snapshot, pool):
            rolling.append(pool)

    exceeds_budget = len(rolling) > poll.parameters.max_concurrent_unavailable
    if exceeds_budget and any(pool in released_pools for pool in rolling):
        return tuple(rolling)
    return ()


def _may_remove_without_permit(snapshot: Snapshot) -> bool:
    return not are_all_pools_gated(snapshot) or bool(active_overrides(snapshot))


def release_warnings(poll: Poll, released_pools: Sequence[Pool]) -> Iterator[str]:
    """Yield the risks of resuming these pools: machines that are already down, and parallel rollouts over budget."""
    snapshot = poll.snapshot
    unready_names = [
        machine.name for machine in snapshot.machines if machine.deleting_since is None and not is_ready(machine)
    ]
    if unready_names and _may_remove_without_permit(snapshot):
        yield f"Cluster API may remove another machine while these are not Ready: {', '.join(unready_names)}"

    if parallel_pools := find_parallel_pools(poll, released_pools):
        names = ", ".join(pool.name for pool in parallel_pools)
        yield (
            f"warning: {names} would roll out in parallel, each with a machine down at the same time; "
            f"the budget is {poll.parameters.max_concurrent_unavailable}."
        )
        if already_rolling := [pool.name for pool in parallel_pools if pool not in released_pools]:
            yield f"Wait until {', '.join(already_rolling)} has finished."
        else:
            yield f"Release one pool at a time:\n  {release_pool_command(snapshot, parallel_pools[0])}"
