"""Decide what a step reads about workloads in the background, so that the answers are there when the gate asks."""

from collections.abc import Iterator
from datetime import timedelta

from guards.core.gate.conditions.baselines import kept_baseline
from guards.core.gate.conditions.checks import is_failing
from guards.core.gate.conditions.comparisons import comparison_of
from guards.core.gate.conditions.departures import with_pending_hooks
from guards.core.gate.conditions.workloads import needs_a_baseline
from guards.core.gate.machines.removals import Removal, could_go
from guards.core.gate.machines.tracking import tracked
from guards.core.gate.plan import Turn, plan
from guards.core.poll import Poll
from guards.core.workloads import WorkloadQueries

MOST_RIVALS = 2
"""For how many machines that the controller might pick instead of the expected one a baseline is read."""
SOON = timedelta(minutes=5)


def workload_queries(poll: Poll) -> WorkloadQueries:
    """Return the Nodes whose baselines will be needed soon, and the comparisons that the replacements need."""
    comparisons = []
    # A complete replacement is included, because it needs its answer until the RolloutPermit has dropped its record.
    for record in tracked(poll).replacements:
        if comparison := comparison_of(poll, with_pending_hooks(poll, record)):
            comparisons.append(comparison)
    return WorkloadQueries(tuple(_nodes_without_a_baseline(poll)), tuple(comparisons))


def _nodes_without_a_baseline(poll: Poll) -> Iterator[str]:
    for turn in plan(poll):
        for removal in turn.removals:
            if not _may_go_soon(poll, turn, removal):
                continue
            for machine in could_go(poll, turn.pool, removal)[: len(removal.machines) + MOST_RIVALS]:
                if needs_a_baseline(poll, removal, machine) and not kept_baseline(poll, machine.name):
                    yield machine.node


def _may_go_soon(poll: Poll, turn: Turn, removal: Removal) -> bool:
    """Return whether the removal is allowed, or has only waits that are expected to end shortly."""
    waits = [wait for wait in turn.waits if wait.before == removal.key]
    if not waits:
        return removal in turn.allowed
    for wait in waits:
        if wait.suspends or is_failing(wait) or (wait.until and wait.until > poll.snapshot.server_time + SOON):
            return False
    return True
