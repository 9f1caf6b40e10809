"""What a person can do about a rollout that does not move, starting with the least destructive remedy.

1. Keep the failed machines and their data, for example by fixing a host.
2. Start another kind of run that would get a permit: a repair run, or a run of the control plane alone.
3. Give up one machine with `--replace`.

`_assess_failures` finds the failed machines and the runs that could still work. If a successor never works, the
operator can close its record, or have it replaced again.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from itertools import islice

from guards.core.advice.diagnoses.deletions import find_stuck_deletions
from guards.core.advice.diagnoses.freed_hosts import host_remedies
from guards.core.advice.diagnoses.new_machines import is_starting, may_come_up
from guards.core.advice.remedies.etcd_members import faulty_member_findings
from guards.core.advice.remedies.failed_machines import (
    FailedMachine,
    data_keeping_remedies,
    find_failed_machines,
    needed_down_machines,
)
from guards.core.advice.remedies.manual_repairs import find_blocked_repairs, give_up_remedies
from guards.core.advice.remedies.other_runs import (
    is_over_budget,
    simulate_next_run,
    stop_run_step,
    suggest_control_plane_run,
)
from guards.core.advice.remedies.repair_runs import suggest_repair_runs
from guards.core.advice.remedies.retry_runs import suggest_retries
from guards.core.advice.remedies.skipping import close_record_remedy
from guards.core.gate.conditions.canary import lacks_approval
from guards.core.gate.conditions.data_safety import find_blocking_replacements
from guards.core.gate.conditions.maintenance import machines_in_maintenance
from guards.core.gate.conditions.upgrade_cycle import count_blocked_replicas
from guards.core.gate.conditions.windows import is_outside_windows
from guards.core.gate.machines.damage import recorded_last_copies
from guards.core.gate.machines.health import is_down
from guards.core.gate.machines.last_copies import down_machines_with_data
from guards.core.gate.machines.order import pools_in_order
from guards.core.gate.machines.removals import Loss, classify_loss, holds_no_data, is_retried
from guards.core.gate.machines.roster import pool_key_of
from guards.core.gate.plan import plan
from guards.core.gate.replacements.hooks import are_after_hooks_due, find_successor
from guards.core.gate.replacements.records import open_replacements
from guards.core.model import Machine, Pool
from guards.core.poll import Poll, find_unavailable_machines
from guards.core.replacements import Replacement
from guards.core.stops.pools import pools_held_by_stop
from guards.core.verdict import collect_remedies
from guards.core.wording import commands
from guards.core.wording.phrases import join_machine_names
from guards.parameters import Scope
from guards.shared.messages.remedies import Purpose, Remedy, inspection_remedy, sort_by_risk
from guards.shared.runs import RunKind

_MAX_ADVISED = 2  # how many machines or pools get commands of their own, which keeps a message within Argo's limit


def suggest_remedies(poll: Poll, *, active: bool = False) -> tuple[Remedy, ...]:
    """Return the remedies for a rollout that will not continue by itself. Empty in watch mode.

    `active` means that a run is in progress, behind which another one would queue.
    """
    if not poll.parameters.enforce:
        return ()
    assessment = _assess_failures(poll, active=active)

    remedies = _ordinary_remedies(poll, assessment, active=active)

    if active:
        remedies = [_with_stop_step(poll, assessment, remedy) for remedy in remedies]

    retries = suggest_retries(poll, _records_needing_retry(poll), active=active)
    replacements = retries or _replacements(poll, assessment, active=active)
    advised_names = {remedy.run.replaced_machine for remedy in remedies if remedy.run}
    remedies += [each for each in replacements if not each.run or each.run.replaced_machine not in advised_names]
    return sort_by_risk(remedies)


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

    return _Assessment(
        repair_poll=repair_poll,
        failures=failures,
        needs_repair_run=over_budget or several_down,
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
        return suggest_repair_runs(poll)
    return _repairs_ahead_of_schedule(poll)


def _repairs_ahead_of_schedule(poll: Poll) -> list[Remedy]:
    """Return the repair runs, if a machine is down, and an ordinary run would wait for the schedule."""
    if not poll.parameters.enforce:
        return []
    for pool in pools_in_order(poll):
        machines = poll.snapshot.machines_in_pool(pool)
        has_waiting = any(is_down(machine, poll) and not holds_no_data(poll, machine) for machine in machines)
        if has_waiting and (is_outside_windows(poll, pool) or lacks_approval(poll, pool)):
            return suggest_repair_runs(poll)
    return []


def down_machine_remedies(poll: Poll) -> tuple[Remedy, ...]:
    """Return what an operator can do about a machine that is down while the active run waits."""
    repairs = (
        suggest_repair_runs(poll) if poll.parameters.enforce and poll.parameters.kind is not RunKind.REPAIR else ()
    )
    after_a_stop = [replace(run, first=(*run.first, stop_run_step(poll))) for run in repairs]
    if poll.parameters.enforce and not after_a_stop:
        after_a_stop = _replacements(poll, _assess_failures(poll, active=True), active=True)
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
    for machine in machines_in_maintenance(unavailable)[:_MAX_ADVISED]:
        yield commands.end_maintenance_remedy(poll, machine)
    yield from host_remedies(poll)
    yield from collect_remedies((*find_stuck_deletions(poll), *faulty_member_findings(poll, active=active)))

    manual_findings = list(find_blocked_repairs(poll, active=active))
    if assessment.repair_runs:  # they include the `delete-machine` annotations that they need
        manual_findings = [finding for finding in manual_findings if finding.rule != "delete-machine"]
    yield from collect_remedies(manual_findings)

    if assessment.needs_repair_run:
        next_run_poll = assessment.repair_poll
    else:
        next_run_poll = simulate_next_run(poll, scope=poll.parameters.scope, pools=poll.parameters.pools)
    if assessment.failures:
        yield commands.repair_remedy(poll, *(failure.machine for failure in assessment.failures))
    for pool in islice({failure.pool.uid: failure.pool for failure in assessment.failures}.values(), _MAX_ADVISED):
        machines = [failure.machine for failure in assessment.failures if failure.pool is pool]
        yield from data_keeping_remedies(next_run_poll, pool, machines)


def _missing_machine_remedies(poll: Poll, pool: Pool) -> Iterator[Remedy]:
    """Yield where to look if a Machine is missing, and neither the control plane's upgrade nor a pause explains it."""
    missing = pool.replicas - len(poll.snapshot.machines_in_pool(pool))
    if missing > count_blocked_replicas(poll, pool) and not pool.paused_object_names:
        describe = commands.kubectl(poll, f"describe {pool.kubectl_resource} {pool.name}")
        yield inspection_remedy(f"find out why {pool} creates no machine", describe)


def _with_stop_step(poll: Poll, assessment: _Assessment, remedy: Remedy) -> Remedy:
    """Return the remedy with a step that stops the active run, if the remedy starts a run that must replace it."""
    if remedy.purpose not in (Purpose.RUN, Purpose.CONTINUE) or any(step.stops_the_run for step in remedy.first):
        return remedy
    if assessment.needs_repair_run or remedy in assessment.repair_runs:
        return replace(remedy, first=(*remedy.first, stop_run_step(poll)))
    return remedy


def _replacements(poll: Poll, assessment: _Assessment, *, active: bool) -> list[Remedy]:
    """Return the ways to give up the failed machines, unless something that loses nothing comes first."""
    repair_poll = assessment.repair_poll
    if any(is_starting(repair_poll, machine) for machine in find_unavailable_machines(poll.snapshot)):
        return []  # once the new machine is up, a run may need no word
    is_repair_untried = poll.parameters.kind is not RunKind.REPAIR
    if is_repair_untried and any(not run.first for run in assessment.repair_runs):
        return []

    failed = [failure.machine for failure in assessment.failures]
    machines = []
    for pool in pools_in_order(poll):
        for machine in needed_down_machines(repair_poll, pool):
            loss = classify_loss(repair_poll, machine)
            is_on_a_host = bool(machine.node_name) or machine.has_host
            if (machine in failed and is_on_a_host) or loss in (Loss.BROKEN, Loss.DEGRADED):
                machines.append(machine)
    # Workers wait for the control plane anyway, and may have the remaining copies of its data.
    machines = [machine for machine in machines if machine.scope is Scope.CONTROL_PLANE] or machines
    machines.sort(key=lambda machine: not machine.has_delete_annotation)

    remaining = iter(machines)
    per_machine = (_give_up(poll, repair_poll, machine, active=active) for machine in remaining)
    remedies = [remedy for each in islice(filter(None, per_machine), _MAX_ADVISED) for remedy in each]
    others = [machine for machine in remaining if not machine.maintenance_annotations]
    if others and any(remedy.run for remedy in remedies):
        text = f"replace {join_machine_names(others)} in the same way"
        remedies.append(Remedy(f"{text}: one machine per run, and only if its data exists elsewhere"))
    return remedies


def _give_up(poll: Poll, repair_poll: Poll, machine: Machine, *, active: bool) -> list[Remedy]:
    """A machine that has never worked would only fail again, unless its host has been fixed."""
    cause = f"the host of {machine.name} was at fault and is fixed" if holds_no_data(repair_poll, machine) else ""
    return give_up_remedies(poll, machine, cause, active=active)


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
    """Return the replacements whose outdated successor is down, and goes only with `--replace`."""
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
