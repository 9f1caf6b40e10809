"""What a person can do about a rollout that does not move, starting with the least destructive remedy.

1. Keep the failed machines and their data, for example by fixing a host.
2. Start another kind of run that would get a permit: a repair run, a retry, or a run of the control plane alone.
3. Give up a machine with `--replace`, or where that cannot work, bypass the gate with an override or a manual delete.

`_assess_failures` finds the failed machines and the runs that could still work. If a successor never works, the
operator can close its record, or start a retry: a run that names the successor to have it replaced again.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace

from guards.core.gate.conditions.canary import lacks_approval
from guards.core.gate.conditions.data_safety import find_blocking_replacements
from guards.core.gate.conditions.maintenance import find_maintenance_blockers, machines_in_maintenance
from guards.core.gate.conditions.repairs import find_scale_down_blockers
from guards.core.gate.conditions.upgrade_cycle import count_blocked_replicas
from guards.core.gate.conditions.windows import is_outside_windows
from guards.core.gate.machines.damage import recorded_last_copies
from guards.core.gate.machines.health import is_down
from guards.core.gate.machines.last_copies import down_machines_with_data
from guards.core.gate.machines.order import pools_in_order
from guards.core.gate.machines.removals import Loss, classify_loss, holds_no_data, is_retried
from guards.core.gate.machines.roster import pool_key_of
from guards.core.gate.plan import PoolGatePlan, plan
from guards.core.gate.replacements.hooks import are_after_hooks_due, find_successor
from guards.core.gate.replacements.records import open_replacements
from guards.core.model import Machine, Pool
from guards.core.poll import Poll, find_unavailable_machines
from guards.core.replacements import Replacement
from guards.core.stops.pools import pools_held_by_stop
from guards.core.verdict import Finding, collect_remedies
from guards.core.wording import commands
from guards.core.wording.diagnoses.deletions import find_stuck_deletions
from guards.core.wording.diagnoses.freed_hosts import host_remedies
from guards.core.wording.diagnoses.new_machines import is_starting, may_come_up
from guards.core.wording.remedies.failed_machines import (
    FailedMachine,
    data_keeping_remedies,
    find_failed_machines,
    wipe_remedies,
)
from guards.core.wording.remedies.manual_repairs import find_blocked_repairs
from guards.core.wording.remedies.other_runs import (
    is_over_budget,
    simulate_next_run,
    stop_run_step,
    suggest_control_plane_run,
)
from guards.core.wording.remedies.repair_runs import suggest_repair_runs
from guards.core.wording.remedies.replace_runs import find_replace_run
from guards.core.wording.remedies.retry_runs import suggest_retries
from guards.core.wording.remedies.skipping import close_record_remedy
from guards.parameters import Scope
from guards.shared.messages.remedies import Purpose, Remedy, inspection_remedy, sort_by_risk
from guards.shared.runs import RunKind

_MAX_ADVISED_MACHINES = 2  # how many get their own remedies, which keeps a message within Argo's limit


def suggest_remedies(poll: Poll, *, active: bool = False) -> tuple[Remedy, ...]:
    """Return the remedies for a rollout that will not continue by itself. Empty in watch mode.

    `active` means that a run is in progress, behind which another one would queue.
    """
    if not poll.parameters.enforce:
        return ()
    assessment = _assess_failures(poll, active=active)

    remedies = _ordinary_remedies(poll, assessment, active=active)

    # A retry replaces the failed successor through the gate, so no bypass is offered beside it.
    retries = suggest_retries(poll, _records_needing_retry(poll), active=active)
    if not retries:
        remedies += _bypass_remedies(poll, assessment, active=active)
    if active:
        remedies = [_with_stop_step(poll, assessment, remedy) for remedy in remedies]
    return sort_by_risk((*remedies, *retries))


@dataclass(frozen=True, slots=True)
class _Assessment:
    """Which machines have failed, and which runs could still work on the cluster."""

    repair_poll: Poll  # as a repair run would see it, to tell which machines have no data
    failures: list[FailedMachine]  # those without data come first
    needs_repair_run: bool  # so many machines are down that only a repair run can make progress
    repair_runs: list[Remedy]
    control_plane_runs: list[Remedy]


def _assess_failures(poll: Poll, *, active: bool) -> _Assessment:
    """Find the failed machines, and simulate the other kinds of run to see which would get a permit.

    When too many machines are down for an ordinary run, two other kinds may still get one: a repair run, which removes
    only unavailable machines, and a run of the control plane alone.
    """
    over_budget = is_over_budget(poll)
    repair_poll = simulate_next_run(poll, RunKind.REPAIR)
    several_down = len(down_machines_with_data(repair_poll)) > 1
    repair_runs = offered_repair_runs(poll)

    is_outage = over_budget or several_down or bool(repair_runs)
    failures: list[FailedMachine] = []
    for pool in pools_in_order(poll):
        failures += find_failed_machines(repair_poll, pool, is_outage=is_outage)
    failures.sort(key=lambda failure: not holds_no_data(repair_poll, failure.machine))

    control_plane_runs: list[Remedy] = []
    is_control_plane_run = active and poll.parameters.scope is Scope.CONTROL_PLANE
    if over_budget and not is_control_plane_run:
        control_plane_runs += suggest_control_plane_run(poll)

    is_repairable_outage = several_down and bool(repair_runs)
    return _Assessment(
        repair_poll=repair_poll,
        failures=failures,
        needs_repair_run=over_budget or is_repairable_outage,
        repair_runs=repair_runs,
        control_plane_runs=control_plane_runs,
    )


def offered_repair_runs(poll: Poll) -> list[Remedy]:
    """Return the repair runs, if an ordinary run cannot do the same. They include their `delete-machine` steps."""
    down_count = sum(is_down(machine, poll) for machine in find_unavailable_machines(poll.snapshot))
    too_many_down = down_count > 1 or is_over_budget(poll)
    would_end_a_stop = down_count > 0 and bool(pools_held_by_stop(poll))
    would_widen = any(
        is_down(each, poll) for pool in poll.unnamed_pools for each in poll.snapshot.machines_in_pool(pool)
    )
    if (
        too_many_down
        or would_end_a_stop
        or would_widen
        or poll.parameters.kind is RunKind.REPAIR
        or recorded_last_copies(poll)
    ):
        return list(suggest_repair_runs(poll))
    return _repairs_ahead_of_schedule(poll)


def _repairs_ahead_of_schedule(poll: Poll) -> list[Remedy]:
    """Return the repair runs, if a machine is down, and an ordinary run would wait for the schedule."""
    if not poll.parameters.enforce:
        return []
    for pool in pools_in_order(poll):
        machines = poll.snapshot.machines_in_pool(pool)
        has_waiting = any(is_down(machine, poll) and not holds_no_data(poll, machine) for machine in machines)
        if has_waiting and (is_outside_windows(poll, pool) or lacks_approval(poll, pool)):
            return list(suggest_repair_runs(poll))
    return []


def down_machine_remedies(poll: Poll) -> tuple[Remedy, ...]:
    """Return what an operator can do about a machine that is down while the active run waits."""
    repairs = (
        suggest_repair_runs(poll) if poll.parameters.enforce and poll.parameters.kind is not RunKind.REPAIR else ()
    )
    after_a_stop = [replace(run, first=(*run.first, stop_run_step(poll))) for run in repairs]
    return sort_by_risk((commands.inspect_machines_remedy(poll), *after_a_stop))


def _ordinary_remedies(poll: Poll, assessment: _Assessment, *, active: bool) -> list[Remedy]:
    """Return the other runs, and the remedies for machines, pools and stalled replacements."""
    remedies = list(assessment.repair_runs)
    if active:  # there is no point in offering the very run that is in progress
        remedies = [run for run in remedies if run.actions != (commands.submit(poll),)]
    remedies += _machine_remedies(poll, assessment, active=active)
    for pool in pools_in_order(poll):
        remedies += _missing_machine_remedies(poll, pool)
    remedies += assessment.control_plane_runs
    remedies += [close_record_remedy(poll, record) for record in _records_worth_closing(poll)]
    return remedies


def _machine_remedies(poll: Poll, assessment: _Assessment, *, active: bool) -> Iterator[Remedy]:
    """Yield the remedies for the machines that are under maintenance, lack a host, are stuck or have failed."""
    unavailable = find_unavailable_machines(poll.snapshot)
    for machine in machines_in_maintenance(unavailable)[:_MAX_ADVISED_MACHINES]:
        yield commands.end_maintenance_remedy(poll, machine)
    yield from host_remedies(poll)
    yield from collect_remedies(find_stuck_deletions(poll))

    manual_findings = list(find_blocked_repairs(poll, active=active))
    if assessment.repair_runs:  # they include the `delete-machine` annotations that they need
        manual_findings = [finding for finding in manual_findings if finding.rule != "delete-machine"]
    yield from collect_remedies(manual_findings)

    if assessment.needs_repair_run:
        next_run_poll = assessment.repair_poll
    else:
        next_run_poll = simulate_next_run(poll, scope=poll.parameters.scope, pools=poll.parameters.pools)
    for failure in assessment.failures[:_MAX_ADVISED_MACHINES]:
        yield from data_keeping_remedies(next_run_poll, failure)


def _missing_machine_remedies(poll: Poll, pool: Pool) -> Iterator[Remedy]:
    """Yield where to look if a Machine is missing, and neither the control plane's upgrade nor a pause explains it."""
    missing = pool.replicas - len(poll.snapshot.machines_in_pool(pool))
    if missing > count_blocked_replicas(poll, pool) and not pool.paused_object_names:
        describe = commands.kubectl(poll, f"describe {pool.kubectl_resource} {pool.name}")
        yield inspection_remedy(f"find out why {pool} creates no machine", describe)


def _with_stop_step(poll: Poll, assessment: _Assessment, remedy: Remedy) -> Remedy:
    """Return the remedy with a step that stops the active run, if the remedy starts a run that must replace it."""
    if remedy.purpose not in (Purpose.RUN, Purpose.CONTINUE) or stop_run_step(poll) in remedy.first:
        return remedy
    if assessment.needs_repair_run or remedy in assessment.repair_runs:
        return replace(remedy, first=(*remedy.first, stop_run_step(poll)))
    return remedy


def _bypass_remedies(poll: Poll, assessment: _Assessment, *, active: bool) -> list[Remedy]:
    """Return the ways to give up the failures that no offered run can be relied on to fix. They can lose data."""
    repair_poll = assessment.repair_poll
    failures = [failure for failure in assessment.failures if not holds_no_data(repair_poll, failure.machine)]
    if assessment.repair_runs or assessment.control_plane_runs:
        failures = _failures_needing_bypass(poll, assessment.repair_runs, failures)
        if not failures:
            return []
    if any(is_starting(repair_poll, machine) for machine in find_unavailable_machines(poll.snapshot)):
        return []  # once the new machine is up, a run may be able to do what needs a bypass now
    return _wipes_and_overrides(poll, failures, active=active)


def _failures_needing_bypass(
    poll: Poll, repair_runs: list[Remedy], failures: list[FailedMachine]
) -> list[FailedMachine]:
    """Return the failed machines with data that the offered runs may never get to remove.

    A run removes a machine with data only once the health checks pass. If its host is lost, a check such as "Ceph is
    healthy" may fail for ever, so the operator also needs a bypass.
    """
    if any(not run.is_last_resort for run in repair_runs):
        return []  # a run that loses no data is to be tried first
    if _checks_pass(poll):
        return []
    # `Loss` is ordered. The values above DEGRADED stand for machines that are healthy, or may only be rebooting.
    return [failure for failure in failures if classify_loss(poll, failure.machine) <= Loss.DEGRADED]


def _wipes_and_overrides(poll: Poll, failures: list[FailedMachine], *, active: bool) -> list[Remedy]:
    # Another remedy may already remove a control-plane machine.
    risks_quorum = any(finding.rule == "manual-delete" for finding in find_blocked_repairs(poll))
    # Do not suggest wiping a worker while the control plane needs repair. Workers wait for the control plane anyway,
    # and may have the remaining copies of a control-plane machine's data.
    control_plane_failures = [failure for failure in failures if failure.pool.scope is Scope.CONTROL_PLANE]
    if control_plane_failures or risks_quorum:
        failures = control_plane_failures

    bypasses: list[Remedy] = []
    for failure in failures[:_MAX_ADVISED_MACHINES]:
        bypasses += wipe_remedies(poll, failure, active=active)
    if not risks_quorum:
        replaceable = {failure.machine.name for failure in failures if find_replace_run(poll, failure.machine)}
        bypasses += collect_remedies(each for each in _suggest_overrides(poll) if each.machine not in replaceable)
    return bypasses


def _suggest_overrides(poll: Poll) -> Iterator[Finding]:
    """Yield the override commands with which an operator can replace an unavailable machine without a run.

    They are the last resort if no run, not even a repair run, would permit its removal.
    """
    for pool_plan in plan(poll):
        machine = _first_to_override(poll, pool_plan)
        if machine is None:
            continue
        if pool_plan.blocking_finding and pool_plan.blocking_finding.rule in ("quorum", "override", "unknown"):
            continue  # an override would endanger etcd, exists already, or would rest on an unknown state
        text = f"replace {machine.name} without a run, which skips its checks and hooks and can lose its data"
        override = commands.override_remedy(poll, machine, text)
        yield Finding("override", "is unavailable", subject=f"Machine {machine.name}", remedies=(override,))


def _first_to_override(poll: Poll, pool_plan: PoolGatePlan) -> Machine | None:
    """Return the first unavailable machine that the controller would remove if the gate let it."""
    for removal in pool_plan.removals:
        if not removal.takes_only_unavailable:
            continue
        if find_scale_down_blockers(poll, pool_plan.pool, removal):
            continue  # the controller does not request this removal while those machines are down
        if find_maintenance_blockers(poll, pool_plan.pool, removal):
            continue  # a machine is under maintenance
        if removal.machines:
            return removal.machines[0]
    return None


def _records_worth_closing(poll: Poll) -> list[Replacement]:
    """Return the stalled replacements that alone hold a removal or the end of the run, so that closing them helps."""
    # A replacement still makes progress if its successor may come up, or is about to be replaced itself.
    unavailable = find_unavailable_machines(poll.snapshot)
    progressing = {machine.name for machine in unavailable if may_come_up(poll, machine)}
    for pool_plan in plan(poll):
        for removal in pool_plan.removals:
            progressing.update(machine.name for machine in removal.machines)

    stalled = []
    for record in _records_holding_run(poll):
        awaits_successor = record.gone_at is not None and record.available_at is None
        if awaits_successor and record.successor_name not in progressing:
            stalled.append(record)
    return stalled


def _records_holding_run(poll: Poll) -> list[Replacement]:
    """Return the open replacements that hold the next removal or, if no removal is left, the end of the run."""
    pool_plans = [pool_plan for pool_plan in plan(poll) if poll.covers(pool_plan.pool)]
    if not pool_plans:  # before it ends, a run also waits for the replacements outside its scope
        unnamed_keys = set(map(pool_key_of, poll.unnamed_pools))
        return [
            record
            for record in open_replacements(poll)
            if not poll.parameters.covers(record.scope) or record.pool_key in unnamed_keys
        ]

    records: list[Replacement] = []
    for pool_plan in pool_plans:
        if pool_plan.blocking_finding and pool_plan.blocking_finding.rule == "replacement":
            for removal in pool_plan.removals:
                records += find_blocking_replacements(poll, pool_plan.pool, removal)
    return records


def _records_needing_retry(poll: Poll) -> list[Replacement]:
    """Return the replacements whose outdated successor is down, and goes only if a run names it."""
    held = []
    for record in open_replacements(poll):
        successor = find_successor(poll, record)
        if successor is None or not successor.outdated_reasons:
            continue
        if not is_down(successor, poll):
            continue
        if are_after_hooks_due(poll, record) or is_retried(poll, record) or not _checks_pass(poll):
            held.append(record)
    return held


def _checks_pass(poll: Poll) -> bool:
    """Return whether every health check passes. One without a reading does not."""
    for check in poll.parameters.checks:
        reading = poll.snapshot.check_readings.get(check)
        if reading is None or not reading.passing_since:
            return False
    return True
