"""Decide what a step reads about workloads in the background, so that the answers are there when the gate asks.

With `preconditions.workloads`, a removal needs the baseline of its Node, and a replacement is complete only after a
comparison with that baseline. Both take requests to the workload cluster, which must not delay a poll.
"""

from collections.abc import Iterator
from datetime import timedelta

from guards.core.gate.conditions.faults import awaits_first_survey
from guards.core.gate.conditions.whole_cluster import is_whole_cluster_wait, needs_last_survey, needs_survey
from guards.core.gate.conditions.workloads import needs_baseline
from guards.core.gate.machines.removals import Removal, removal_candidates
from guards.core.gate.machines.tracking import tracked_records
from guards.core.gate.plan import PoolGatePlan, plan, waits_of_removal
from guards.core.gate.replacements.baselines import build_comparison, find_stored_baseline, watched_records
from guards.core.gate.replacements.checks import is_failing_check
from guards.core.gate.replacements.cluster_baseline import lacks_baseline, renewed_baseline, rollout_baseline
from guards.core.gate.replacements.departures import with_pending_hooks
from guards.core.poll import Poll
from guards.core.workloads import WorkloadQueries

_MAX_EXTRA_BASELINES = 2
"""How many further baselines are read in case the controller picks another machine than the expected one."""
_LAST_WAITS = ("baseline", "hook", "undrained-node")
_BASELINE_LEAD_TIME = timedelta(minutes=5)
"""How long before the end of a removal's waits the run begins to read its baseline."""


def workload_queries(poll: Poll) -> WorkloadQueries:
    """Return the Nodes whose baselines will be needed soon, and the comparisons that the replacements need."""
    comparisons = []
    # A complete replacement is included, because it needs its answer until the RolloutPermit has dropped its record.
    for record in tracked_records(poll).replacements:
        if comparison := build_comparison(poll, with_pending_hooks(poll, record)):
            comparisons.append(comparison)
    for record in watched_records(poll):
        if comparison := build_comparison(poll, record):
            comparisons.append(comparison)
    return WorkloadQueries(
        baseline_node_names=tuple(_nodes_without_a_baseline(poll)),
        comparisons=tuple(comparisons),
        needs_survey=_is_survey_due(poll),
        cluster_baseline=renewed_baseline(poll) if rollout_baseline(poll) else None,
    )


def _is_survey_due(poll: Poll) -> bool:
    """Return whether the run waits for nothing but a survey, or something is broken. A survey lists all pods."""
    if needs_last_survey(poll) or lacks_baseline(poll) or awaits_first_survey(poll):
        return True
    if rollout_baseline(poll) and any(wait.rule == "workload" and wait.urgent for wait in poll.run_state.waiting.waits):
        return True  # the operator who is paged should see all that is broken

    for turn in plan(poll):
        for removal in turn.removals:
            waits = waits_of_removal(turn, removal)
            if any(map(is_whole_cluster_wait, waits)):
                return True
            awaits_only_reads_and_hooks = bool(waits) and all(wait.rule in _LAST_WAITS for wait in waits)
            is_next = awaits_only_reads_and_hooks or (not waits and removal in turn.allowed_removals)
            if is_next and needs_survey(poll, turn.pool, removal):
                return True
    return False


def _nodes_without_a_baseline(poll: Poll) -> Iterator[str]:
    """Yield the Nodes of the machines that may be removed soon, and have no stored baseline yet."""
    for turn in plan(poll):
        for removal in turn.removals:
            if not _may_go_soon(poll, turn, removal):
                continue
            limit = len(removal.machines) + _MAX_EXTRA_BASELINES
            likely_machines = removal_candidates(poll, turn.pool, removal)[:limit]
            for machine in likely_machines:
                if needs_baseline(poll, removal, machine) and not find_stored_baseline(poll, machine.name):
                    yield machine.node_name


def _may_go_soon(poll: Poll, turn: PoolGatePlan, removal: Removal) -> bool:
    """Return whether the removal is allowed, or has only waits that are expected to end shortly."""
    waits = waits_of_removal(turn, removal)
    if not waits:
        return removal in turn.allowed_removals

    horizon = poll.snapshot.server_time + _BASELINE_LEAD_TIME
    for wait in waits:
        ends_late = wait.until is not None and wait.until > horizon
        if wait.suspends or is_failing_check(wait) or ends_late:
            return False
    return True
