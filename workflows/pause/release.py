"""What `release` asks, does and prints. A pause that `brake` did not set is called *foreign*, and stays."""

from collections.abc import Callable, Collection, Iterator, Sequence

from guards.core.gate.machines.accounting import active_overrides, is_pool_held
from guards.core.gate.machines.pauses import is_rolling, unpaused_rolling_pools
from guards.core.model import Pool, Snapshot
from guards.core.poll import Poll, is_ready
from guards.exits import Exit
from guards.kube.ports import ManagementCluster
from guards.parameters import BudgetScope, Scope
from guards.shared.messages.text import printable
from guards.shared.naming import PAUSED_ANNOTATION
from workflows.live.gate import are_all_pools_gated
from workflows.live.next_run import cluster_command
from workflows.pause.pause import PauseAnnotation, read_pause_annotations, remove_pause_annotation
from workflows.terminal.confirm import print_and_confirm
from workflows.terminal.problem import CommandError
from workflows.terminal.program import with_invoked_name

_MAX_AUTHOR_CHARS = 200


def release_pools(
    client: ManagementCluster, poll: Poll, names: Sequence[str], echo: Callable[[str], object], *, yes: bool
) -> None:
    """Remove the pauses of `brake` from the named pools, or from all, once the operator agrees."""
    snapshot = poll.snapshot
    chosen_pools = select_pools(snapshot, names)
    pauses_by_pool = _read_pauses_by_pool(client, snapshot)
    released = []
    for pool in chosen_pools:
        pauses = pauses_by_pool.get(pool, [])
        for line in _foreign_pause_lines(snapshot, pool, pauses):
            echo(line)
        if _brake_pauses(pauses):
            released.append(pool)
    if not released:
        echo(f"{snapshot.cluster.name}: nothing to release")
        return

    print_and_confirm(_release_prompt(poll, released, pauses_by_pool), yes)
    for pool in released:
        for pause in _brake_pauses(pauses_by_pool[pool]):
            was_released = remove_pause_annotation(client, snapshot.cluster.namespace, pause)
            outcome = "released" if was_released else "was changed by someone else; left unchanged"
            echo(f"{pause} {outcome}")
    for line in _still_paused_lines(snapshot, pauses_by_pool, released):
        echo(line)


def _read_pauses_by_pool(client: ManagementCluster, snapshot: Snapshot) -> dict[Pool, list[PauseAnnotation]]:
    by_pool = {}
    for pool in snapshot.pools:
        if pool.paused_object_names or any(machine.paused for machine in snapshot.machines_in_pool(pool)):
            by_pool[pool] = read_pause_annotations(client, snapshot, pool)
    return by_pool


def _brake_pauses(pauses: list[PauseAnnotation]) -> list[PauseAnnotation]:
    return [pause for pause in pauses if pause.brake_author]


def _release_prompt(poll: Poll, released: list[Pool], pauses_by_pool: dict[Pool, list[PauseAnnotation]]) -> str:
    """Return the text that the user confirms: the pools to release, and the warnings about those that then resume."""
    lines = []
    resumed = []
    for pool in released:
        author = _brake_pauses(pauses_by_pool[pool])[-1].brake_author  # the pool's own pause is listed last
        lines.append(f"release {pool}, paused by {printable(author, _MAX_AUTHOR_CHARS)}")
        # Somebody else's pause on the pool itself stays in place.
        if all(pause.brake_author for pause in pauses_by_pool[pool] if pause.is_on_pool(pool)):
            resumed.append(pool)
    return with_invoked_name("\n".join([*lines, *_release_warnings(poll, resumed)]))


def _foreign_pause_lines(snapshot: Snapshot, pool: Pool, pauses: list[PauseAnnotation]) -> Iterator[str]:
    """Yield a message for each pause that stays in place because `brake` did not set it.

    This includes pauses that a user set with the commands suggested in a run's status message.
    """
    annotate = f"kubectl -n {snapshot.cluster.namespace} annotate"
    for pause in pauses:
        if not pause.brake_author:
            yield f"{pause} stays paused: `brake` did not pause it. If you annotated it yourself, run:"
            yield f"  {annotate} {pause.object_kind.resource} {pause.object_name} {PAUSED_ANNOTATION}-"

    is_pool_annotated = any(str(pause) == pool.reference for pause in pauses)
    if pool.is_paused and not is_pool_annotated:
        yield f"{pool} stays paused: it has spec.paused. Remove the field in git."


def _still_paused_lines(
    snapshot: Snapshot, pauses_by_pool: dict[Pool, list[PauseAnnotation]], released: list[Pool]
) -> Iterator[str]:
    """Yield the command that releases each pool which --pool has left out."""
    for pool, pauses in pauses_by_pool.items():
        if _brake_pauses(pauses) and pool not in released:
            command = with_invoked_name(release_pool_command(snapshot, pool))
            yield f"{pool} stays paused until you run:\n  {command}"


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
    is_name_unique = sum(other.name == pool.name for other in snapshot.pools) == 1
    name = pool.name if is_name_unique else _qualified_name(pool)
    return f"{cluster_command('release', snapshot)} --pool {name}"


def _qualified_name(pool: Pool) -> str:
    return f"{pool.kind.lower()}/{pool.name}"


def find_parallel_pools(poll: Poll, released_pools: Collection[Pool]) -> tuple[Pool, ...]:
    """Return the pools that would roll out at the same time if `released_pools` were resumed, and exceed the budget.

    Cluster API rolls out each pool that the gate does not hold on its own, whatever `maxConcurrentUnavailable` says.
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


def _release_warnings(poll: Poll, released_pools: Sequence[Pool]) -> Iterator[str]:
    """Yield the risks of resuming these pools: machines that are already down, and parallel rollouts over budget."""
    snapshot = poll.snapshot
    unready_names = []
    for machine in snapshot.machines:
        if machine.deleting_since is None and not is_ready(machine):
            unready_names.append(machine.name)
    may_remove_without_permit = not are_all_pools_gated(snapshot) or active_overrides(snapshot)
    if unready_names and may_remove_without_permit:
        yield f"Cluster API may remove another machine while these are not Ready: {', '.join(unready_names)}"

    if parallel_pools := find_parallel_pools(poll, released_pools):
        yield from _parallel_rollout_warning(poll, parallel_pools, released_pools)


def _parallel_rollout_warning(poll: Poll, parallel_pools: Sequence[Pool], released: Sequence[Pool]) -> Iterator[str]:
    names = ", ".join(pool.name for pool in parallel_pools)
    yield (
        f"warning: {names} would roll out in parallel, each with a machine down at the same time; "
        f"the budget is {poll.parameters.max_concurrent_unavailable}."
    )
    already_rolling = [pool.name for pool in parallel_pools if pool not in released]
    if already_rolling:
        yield f"Wait until {', '.join(already_rolling)} has finished."
    else:
        yield f"Release one pool at a time:\n  {release_pool_command(poll.snapshot, parallel_pools[0])}"
