"""The soak times and approval stops of the next rollout."""

from collections.abc import Callable, Iterator, Mapping
from datetime import timedelta
from functools import partial

from guards.canary import of_pool
from guards.core.gate.canary import leads
from guards.core.gate.order import pools_in_order
from guards.core.model import Pool
from guards.core.rollout.done import outdated
from guards.core.wording import few
from guards.durations import format_duration
from guards.parameters import Scope
from workflows.plan.ahead import Ahead
from workflows.status.gate import is_gated
from workflows.status.insight import Insight, Level


def canary_insights(canary: str, counts: Mapping[Pool, int], holds: Callable[[Pool, Pool], bool]) -> Iterator[Insight]:
    """`counts`: the machines to replace in each pool, in rollout order. `holds`: whether a pool holds a later one."""
    settings = {pool: of_pool(canary, pool.scope, pool.name) for pool in counts}
    rolling = {pool: count for pool, count in counts.items() if count}
    if soaks := {pool: time for pool in rolling if (time := settings[pool].soak)}:
        total = sum((time * rolling[pool] for pool, time in soaks.items()), timedelta(0))
        each = few(f"{pool.name} {format_duration(time)}" for pool, time in soaks.items())
        what = f"Soak times add {format_duration(total)} (after each machine: {each})"
        yield Insight(level=Level.INFO, rule="soak", what=what)
    stops = []
    if any(pool.scope is Scope.WORKERS for pool in rolling) and of_pool(canary).before_workers:
        stops.append("before the workers")
    pools = list(counts)
    for index, pool in enumerate(pools):
        holds_itself = pool in rolling and pool.replicas > 1
        holds_others = any(holds(pool, later) for later in pools[index + 1 :] if later in rolling)
        if settings[pool].after_first_machine and (holds_itself or holds_others):
            stops.append(f"after the first machine of {pool.name}")
    if stops:
        impact = "It is suspended there until someone approves."
        yield Insight(level=Level.INFO, rule="approval", what=f"The run stops {few(stops, 8)}", impact=impact)


def soak_and_stops(ahead: Ahead) -> Iterator[Insight]:
    look = ahead.look
    pools = (pool for pool in pools_in_order(look) if pool in look.pools and not pool.exempt)
    counts = {pool: len(outdated(look.snapshot, pool)) for pool in pools if is_gated(look.snapshot)}
    return canary_insights(look.parameters.canary, counts, partial(leads, look))
