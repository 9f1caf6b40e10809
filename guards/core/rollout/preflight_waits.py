"""Decide whether preflight polls again instead of refusing a run.

A run may start at an unlucky moment: two workers are rebooting, a pool is scaling up, or the workload API is briefly
unreachable. Too many machines then seem to be down, but that passes by itself, so preflight waits for a limited time.
Nothing here sleeps: each wait is returned as a Finding that says what is awaited, and until when.

A cluster is "at rest" if it has nothing to roll out. `lease_state` is what earlier runs have saved, such as the sizes
of the pools.
"""

from datetime import datetime, timedelta

from guards.core.advice.remedies.suggest import suggest_remedies
from guards.core.gate.conditions.named_machine import replace_refusals
from guards.core.gate.machines.accounting import is_gate_open, usable_permits
from guards.core.gate.machines.health import ready_condition_age
from guards.core.gate.machines.order import exclude_deleting
from guards.core.lease_state import LeaseState
from guards.core.model import Machine
from guards.core.poll import Poll, is_state_unknown, max_unavailable_in, may_be_starting
from guards.core.rollout.preflight import has_failed, has_nothing_to_do
from guards.core.rollout.rules.budget import control_plane_violations, find_budget_violations
from guards.core.rollout.rules.counts import BudgetCounts, count_budgets
from guards.core.rollout.rules.down_machines import check_budget_left, may_recover
from guards.core.rollout.rules.last_run import check_last_run
from guards.core.rollout.rules.named_pools import check_pool_names
from guards.core.rollout.rules.requirements import check_configuration, check_provider, check_remediation_support
from guards.core.rollout.rules.scaling import may_be_scaling
from guards.core.rollout.tracking.connectivity import (
    STALE_LIMIT,
    WORKLOAD_OUTAGE_LIMIT,
    counts_as_down,
    is_cluster_unreachable,
)
from guards.core.verdict import Finding
from guards.core.wording.phrases import join_machine_names
from guards.parameters import Scope
from guards.shared.messages.remedies import Remedy
from guards.shared.runs import RunKind


def wait_before_refusing(poll: Poll, lease_state: LeaseState) -> Finding | None:
    """Return what preflight waits for instead of refusing the run, and until when. None if it should refuse now.

    Preflight waits only if the sole problem is a machine state that may be temporary, such as a scale-up in progress.
    """
    if replace_refusals(poll) or any(check_pool_names(poll)):
        return None
    at_rest = (
        poll.snapshot.cluster.control_plane_initialized
        and has_nothing_to_do(poll)
        and poll.parameters.kind is not RunKind.REPAIR
    )
    if _has_lasting_refusal(poll, lease_state, at_rest=at_rest):
        return None
    if status_finding := _wait_for_status(poll):
        return status_finding
    if poll.is_repairing:
        return None  # a repair run expects machines to be down, so it does not wait for them

    down_machines = [machine for machine in exclude_deleting(poll.machines) if counts_as_down(machine, poll)]
    longest_timeout = max(poll.progress_timeout(scope) for scope in poll.scopes)
    deadline = poll.run_state.started_at + longest_timeout
    if at_rest:
        return _wait_at_rest(poll, lease_state, down_machines, deadline)
    return _wait_for_budget(poll, lease_state, down_machines, deadline)


def _wait_at_rest(
    poll: Poll, lease_state: LeaseState, down_machines: list[Machine], deadline: datetime
) -> Finding | None:
    """Return the wait for what may be a scale-up of a cluster that has nothing to roll out."""
    if any(has_failed(machine, poll) for machine in poll.machines) or not may_be_scaling(poll, lease_state):
        return None
    awaited = join_machine_names(down_machines) if down_machines else "the missing machines"
    return _wait_finding(poll, f"{awaited} to start, which may be a scale-up", deadline)


def _has_lasting_refusal(poll: Poll, lease_state: LeaseState, *, at_rest: bool) -> bool:
    """Return whether the run is refused whatever becomes of the machines."""
    if any(check_provider(poll)) or any(check_remediation_support(poll)):
        return True
    if any(check_last_run(poll, lease_state)):
        return True
    if at_rest:  # the rest of the configuration matters only for a rollout
        return any(poll.blocking_pauses)
    return any(check_configuration(poll))


def _wait_for_status(poll: Poll) -> Finding | None:
    """Return the wait for machines whose status is unknown, during an outage or just after one."""
    unknown_machines = [machine for machine in poll.machines if is_state_unknown(machine)]
    if not unknown_machines:
        return None

    started_at = poll.run_state.started_at
    if is_cluster_unreachable(poll.snapshot):
        outage_since = poll.run_state.connectivity.outage_since or started_at
        until = outage_since + WORKLOAD_OUTAGE_LIMIT
    elif poll.now - started_at < STALE_LIMIT:
        until = started_at + STALE_LIMIT  # the API is reachable, but Cluster API has yet to refresh the status
    else:
        return None
    return _wait_finding(poll, f"Cluster API to report the status of {join_machine_names(unknown_machines)}", until)


def _wait_for_budget(
    poll: Poll, lease_state: LeaseState, down_machines: list[Machine], deadline: datetime
) -> Finding | None:
    """Return the wait for the end of a budget violation that a scale-up or reboots may explain."""
    if poll.now >= deadline or not any(find_budget_violations(poll)):
        return None

    if _is_explained_by_scale_up(poll, lease_state):
        return _wait_finding(poll, f"{join_machine_names(down_machines)} to start after a scale-up", deadline)
    if not all(_can_await_recovery(counts, poll) for counts in count_budgets(poll)):
        return None

    # The machines may only be rebooting.
    downtimes = [ready_condition_age(machine, poll) for machine in down_machines if may_recover(machine, poll)]
    # Stop waiting once the machine that failed last has been down for `repairAfter`, and so counts as broken.
    if downtimes:
        time_until_broken = poll.parameters.repair_after - min(downtimes)
        deadline = min(deadline, poll.now + time_until_broken)
    return _wait_finding(poll, f"{join_machine_names(down_machines)} to come back, as after a reboot", deadline)


def _wait_finding(poll: Poll, awaited: str, until: datetime) -> Finding:
    """Return the finding that says what preflight waits for.

    `until` is on the pod's clock. It is shown without seconds, so that the text does not change at every poll.
    """
    server_until = until + poll.snapshot.server_clock_offset
    shown_until = server_until + timedelta(minutes=1)  # round up, because the seconds are cut off
    gate_note = "; the gate stays closed meanwhile" if poll.parameters.enforce else ""

    text = f"waiting for {awaited}, at most until {shown_until:%H:%M} UTC{gate_note}"
    return Finding(rule="", text=text, remedies=_alternative_to_waiting(poll))


def _alternative_to_waiting(poll: Poll) -> tuple[Remedy, ...]:
    """Suggest at most one run that the operator could start instead, if the budget is exceeded."""
    if any(find_budget_violations(poll)):
        for remedy in suggest_remedies(poll, active=True):
            if remedy.ends_with_a_run and not remedy.is_last_resort:
                return (remedy,)
    return ()


def _is_explained_by_scale_up(poll: Poll, lease_state: LeaseState) -> bool:
    """Return whether every budget will be met once the machines of a scale-up have started."""
    is_growing = all(_fits_without_added_machines(counts, poll, lease_state) for counts in count_budgets(poll))
    return is_growing and not any(control_plane_violations(poll)) and not any(check_budget_left(poll))


def _fits_without_added_machines(counts: BudgetCounts, poll: Poll, lease_state: LeaseState) -> bool:
    """Return whether the budget is met without the starting machines that a scale-up since the last run has added."""
    added_count = _count_added_replicas(poll, lease_state)
    starting_count = sum(may_be_starting(machine, poll) for machine in exclude_deleting(counts.not_ready_machines))
    # A gate stays closed meanwhile, so it is then safe to attribute all starting machines to a scale-up.
    explained_count = starting_count if poll.parameters.enforce else min(added_count, starting_count)

    excess = len(counts.not_ready_machines) - counts.max_unavailable
    return len(counts.deleting_machines) <= counts.max_unavailable and excess <= explained_count


def _count_added_replicas(poll: Poll, lease_state: LeaseState) -> int:
    """Count the replicas that the pools have gained since the last run recorded their sizes."""
    if lease_state.run_state is None:
        return 0

    added_count = 0
    for pool in poll.pools:
        if recorded_pool := lease_state.run_state.pinned_pools.get(pool.uid):
            added_count += max(0, pool.replicas - recorded_pool.replicas)
    return added_count


def _can_await_recovery(counts: BudgetCounts, poll: Poll) -> bool:
    """Return whether preflight can safely wait for machines to recover, instead of failing because too many are down.

    It can if they may just be rebooting, no permit is outstanding, and no more control-plane machines are down than the
    budget allows.
    """
    if not poll.parameters.enforce or usable_permits(poll):
        return False
    if any(is_gate_open(poll.snapshot, pool) for pool in poll.pools):
        return False

    recovering = [machine for machine in exclude_deleting(counts.not_ready_machines) if may_recover(machine, poll)]
    lost_count = len(counts.not_ready_machines) - len(recovering)
    members = poll.snapshot.machines_in_scope(Scope.CONTROL_PLANE)
    members_down = sum(counts_as_down(member, poll) for member in members)
    return lost_count <= counts.max_unavailable and members_down <= max_unavailable_in(poll, Scope.CONTROL_PLANE)
