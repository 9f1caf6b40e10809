"""Preflight for a cluster that is "at rest": none of its machines is outdated.

The run usually ends at once, as converged, scaling or unhealthy. It starts only if something is left to watch, such as
the last machine of an earlier rollout that is still booting.
"""

from dataclasses import replace
from datetime import timedelta

from guards.core.gate import commands
from guards.core.gate.conditions.heartbeats import is_blocked_by_heartbeats
from guards.core.gate.replacements.records import has_data_safeguards
from guards.core.lease_state import LeaseState
from guards.core.poll import Poll, is_settling_after_update, timestamp_age
from guards.core.replacements import Replacement
from guards.core.rollout.messages.opening import no_workers_note
from guards.core.rollout.preflight_results import fail, fail_as_unhealthy, succeed
from guards.core.rollout.rules.at_rest import has_failed, has_nothing_to_do
from guards.core.rollout.rules.budget import find_budget_violations
from guards.core.rollout.rules.counts import count_budgets
from guards.core.rollout.rules.exemptions import describe_on_delete_pools
from guards.core.rollout.rules.scaling import is_scaling
from guards.core.rollout.rules.step_end import replacements_to_await
from guards.core.rollout.tracking.completion import describe_unfinished, newest_transition
from guards.core.rollout.tracking.connectivity import is_cluster_unreachable
from guards.core.verdict import Decision, Finding, Result
from guards.core.wording import join_machine_names

SETTLE_PERIOD = timedelta(seconds=30)
"""How long a cluster must have been unchanged for preflight to conclude that there is nothing to do.

After a more recent change, the run keeps polling the cluster until it is stable.
"""


def result_at_rest(poll: Poll, cluster_label: str, lease_state: LeaseState) -> Result | None:
    """Return the preflight result for a cluster that has no outdated machines.

    The result is that there is nothing to do, that a pool is only scaling, or that the cluster is unhealthy. Return
    None if there is still something to roll out or to wait for.
    """
    if not has_nothing_to_do(poll):
        return None
    if unfinished_reasons := describe_unfinished(poll.snapshot, poll.scopes_with_pools):
        state = f"{cluster_label}: nothing is outdated but {'; '.join(unfinished_reasons)}"
        return _result_with_down_machines(poll, state, lease_state)

    if _needs_watching(poll):
        return None
    return _converged_result(poll, cluster_label)


def _needs_watching(poll: Poll) -> bool:
    """Return whether it is too early to call a cluster converged, although its pools look finished."""
    if any(is_settling_after_update(machine, poll) for machine in poll.machines):
        return True
    if replacements_left(poll):
        return True  # an earlier run has left a replacement open
    newest = newest_transition(poll.snapshot, poll.scopes_with_pools)
    if newest is None or timestamp_age(newest, poll) < SETTLE_PERIOD:
        return True
    if is_cluster_unreachable(poll.snapshot):
        return True  # Cluster API keeps a Machine's last status for minutes after losing connectivity
    return is_blocked_by_heartbeats(poll)  # the next step waits for the heartbeat


def _converged_result(poll: Poll, cluster_label: str) -> Result:
    """Return the success of a run that has nothing to do."""
    snapshot_in_scope = replace(poll.snapshot, pools=poll.pools)
    if on_delete_notes := describe_on_delete_pools(snapshot_in_scope):
        return succeed(Decision.CONVERGED, f"{cluster_label}: nothing to do; {'; '.join(on_delete_notes)}")
    total = sum(pool.replicas for pool in poll.pools)
    notes = "".join(f" ({remark})" for remark in no_workers_note(poll))
    message = f"{cluster_label}: all {total} machines are up to date and available, nothing to do{notes}"
    return succeed(Decision.CONVERGED, message)


def _result_with_down_machines(poll: Poll, state: str, lease_state: LeaseState) -> Result | None:
    """Return the preflight result for a cluster in which no machine is outdated, but some are down or missing.

    A failed machine fails the run, because no rollout would replace it. Return None if the run should start and monitor
    the machines until they are up.
    """
    if failed := [machine for machine in poll.machines if has_failed(machine, poll)]:
        return fail_as_unhealthy(poll, state, f"nothing is outdated, but {join_machine_names(failed)} has failed")

    surpluses = [len(poll.snapshot.machines_in_pool(pool)) - pool.replicas for pool in poll.pools]
    has_extra_machines = max(surpluses) > 0
    if not has_extra_machines and has_room_for_missing_machines(poll):
        return None  # the last machine of a rollout or scale change: watch it until it is stable

    open_records = replacements_left(poll)
    if any(has_data_safeguards(poll, record.pool_key) for record in open_records):
        return None  # only a run can complete these replacements
    if is_scaling(poll, lease_state):
        return succeed(Decision.SCALING, f"{state} (scaling is not supervised)")
    if has_room_for_missing_machines(poll) and not any(find_budget_violations(poll)):
        return None  # one pool shrinks while another one waits for its last machine

    gist = "more machines are unavailable than the budget allows, and no change of replicas is known to explain it"
    cause = Finding(rule="", text=f"{state}; {gist}", remedies=(commands.inspect_machines_remedy(poll),), gist=gist)
    return fail(poll, Decision.UNHEALTHY, cause)


def replacements_left(poll: Poll) -> list[Replacement]:
    last_step = poll.scopes_with_pools[-1]  # it waits for the replacements in all pools
    return replacements_to_await(poll, last_step)


def has_room_for_missing_machines(poll: Poll) -> bool:
    """Return whether the machines that are being deleted, missing or starting fit in every budget right now.

    `find_budget_violations` does not tell, because it reports missing machines only after several polls.
    """
    return all(
        len(counts.deleting_machines) <= counts.max_unavailable
        and counts.unexcused_missing_count <= counts.max_unavailable
        for counts in count_budgets(poll)
    )
