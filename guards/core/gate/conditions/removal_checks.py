"""Delay a machine's removal until the user's health checks have passed for long enough.

A check such as "Ceph is healthy" must pass for its `stableFor` period, counted from the cluster's last disturbance. The
gate asks through `health_check_waits`. The remediation of stuck machines calls `check_waits_for_machines` directly.

A check may fail because of the very machine that is to be removed, and waiting would then never end. So a failing check
is *postponed*, and required only of the successor, if something else shows that the machine's data exists elsewhere:

- for any check, the user's word (`--data-exists-elsewhere`);
- for the checks of the `storage` entries, their proof of other copies (`dead_workers`);
- for a check with `skipForRepair`, that it passed until the machine broke (`reasons_not_to_skip`).

Only the word for a machine that is down counts while another one is unavailable or being replaced.
"""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from datetime import datetime, timedelta

from guards.core.gate.conditions.dead_workers import TIME_TO_PROVE, copy_proof_waits, needs_proof, word_remedy
from guards.core.gate.conditions.named_machine import other_rebuilds
from guards.core.gate.conditions.upgrade_cycle import describe_upgrade_cycle, upgrade_cycle_remedies
from guards.core.gate.machines.consent import has_word
from guards.core.gate.machines.health import is_down, is_named, never_had_a_node
from guards.core.gate.machines.named import is_vouched_for
from guards.core.gate.machines.removals import Loss, Removal, is_named_retry, removal_candidates
from guards.core.gate.machines.roster import is_in_service, pool_key_of
from guards.core.gate.machines.tracking import tracked_records
from guards.core.gate.replacements.checks import checks_for_pools, find_check_wait, is_failing_check
from guards.core.gate.replacements.records import open_replacements, other_replacements, retried_records
from guards.core.model import Machine, Pool
from guards.core.poll import Poll, is_recently_created
from guards.core.replacements import Replacement
from guards.core.run_state import RunState
from guards.core.verdict import Wait
from guards.core.wording import commands
from guards.core.wording.phrases import join_truncated, names_with_verb
from guards.shared.check_specs import Check
from guards.shared.messages.remedies import Remedy, Risk, safe_remedy
from guards.shared.runs import RunKind
from guards.shared.values import Ready

_SILENT_FAULT_DELAY = timedelta(seconds=90)
"""How long Kubernetes may take to mark a Node as not Ready if its kubelet stops responding.

During this time, a health check may already fail while the Node still looks Ready.
"""
_REPORTED_FAULT_DELAY = timedelta(seconds=15)
"""How long Kubernetes may take to mark a Node as not Ready if its kubelet reports the fault itself."""


def health_check_waits(poll: Poll, pool: Pool, removal: Removal) -> Iterator[Wait]:
    """Yield a reason to delay this machine removal for each health check that has not passed for long enough.

    Failing checks come before those that pass but must keep passing for longer.
    """
    candidates = removal_candidates(poll, pool, removal)
    by_word, by_proof = [], []
    if len(candidates) == 1:
        by_word = _checks_replaced_by_word(poll, pool, removal)
        by_proof = checks_replaced_by_proof(poll, candidates[0])
    waits_by_check = _waits_by_check(poll, pool, removal.machines)
    failing = [check for check, wait in waits_by_check.items() if is_failing_check(wait) and check not in by_word]
    is_broken = removal.loss is Loss.BROKEN
    waits = list(_unless_postponed(poll, waits_by_check, removal.machines, [*by_word, *by_proof], broken=is_broken))

    if any(is_failing_check(wait) for wait in waits):
        # Detect a deadlock: the check may need a worker that Cluster API creates only after this upgrade.
        cycle = describe_upgrade_cycle(poll, pool, "a check fails")
        if cycle:
            yield Wait("cycle", cycle, key=removal.key, remedies=upgrade_cycle_remedies(poll, removal), urgent=True)
    yield from sorted(waits, key=lambda wait: not is_failing_check(wait))
    for machine in candidates:
        if _rests_on_proof(poll, machine, failing):
            yield from copy_proof_waits(poll, machine)


def needs_word(poll: Poll, machine: Machine, failing_checks: Collection[Check]) -> bool:
    """Return whether a run with `--replace` and without the word would not get past these checks, or lacks a proof."""
    if not set(failing_checks).issubset(checks_replaced_by_proof(poll, machine)):
        return True
    known_gaps = poll.snapshot.probe_results.unproven_copies.get(machine.uid)
    return bool(known_gaps) and _rests_on_proof(poll, machine, failing_checks)


def _rests_on_proof(poll: Poll, machine: Machine, failing_checks: Collection[Check]) -> bool:
    """Return whether the machine needs a proof of other copies. The word covers none of `failing_checks`."""
    if needs_proof(poll, machine):
        return not has_word(poll, machine)
    return any(check in failing_checks for check in checks_replaced_by_proof(poll, machine))


def checks_replaced_by_proof(poll: Poll, machine: Machine) -> list[Check]:
    """Return the checks of the `storage` entries, if this broken or named machine may be all that its storage lacks."""
    if not (needs_proof(poll, machine) or is_named(machine, poll)) or not _is_only_suspect(poll, machine):
        return []
    prefixes = tuple(entry.check_prefix for entry in poll.parameters.storage)
    return [check for check in poll.parameters.checks if check.name.startswith(prefixes)]


def _checks_replaced_by_word(poll: Poll, pool: Pool, removal: Removal) -> list[Check]:
    """Return the checks for which the user's word stands in. It covers only what the user could know."""
    (machine,) = removal.machines
    checks = []
    if is_named_retry(poll, pool, removal) and not _removes_checked_successor(poll, removal):
        checks += checks_for_pools(poll, [record.pool_key for record in retried_records(poll)])
    if is_vouched_for(poll, machine) and (removal.takes_only_unavailable or _is_only_suspect(poll, machine)):
        checks += [check for check in poll.parameters.checks if not _has_passed_despite(poll, check, machine)]
    return checks


def _has_passed_despite(poll: Poll, check: Check, machine: Machine) -> bool:
    """Return whether this run saw the check pass with the machine as it is. If it fails now, the fault is a new one."""
    period = poll.run_state.checks.check_passing_periods.get(check.key)
    if period is None:
        return False
    failed_at = machine.ready_since if is_down(machine, poll) else None
    return failed_at is None or period[1] > failed_at + TIME_TO_PROVE  # until then, it may not have noticed


def _is_only_suspect(poll: Poll, machine: Machine) -> bool:
    """Return whether no other machine is unavailable, and no copies of another may still be rebuilding."""
    return not any(describe_other_outages(poll, machine)) and not other_rebuilds(poll, machine)


def _removes_checked_successor(poll: Poll, removal: Removal) -> bool:
    """Return whether the removal takes an available successor whose health checks have already passed.

    Such a successor has rebuilt its copies of the data. If a check fails now, they may be the last copies.
    """
    if removal.takes_only_unavailable:
        return False  # some retries need the successor taken down, which fails the checks
    removed_names = {machine.name for machine in removal.machines}
    return any(
        record.has_passed_checks and record.successor_name in removed_names for record in open_replacements(poll)
    )


def check_waits_for_machines(poll: Poll, pool: Pool, machines: Collection[Machine], *, broken: bool) -> Iterator[Wait]:
    """Yield a reason to wait for each health check that does not yet allow these machines to be removed.

    Set `broken` if the machines are broken. A failing check with `skipForRepair` may then be skipped.
    """
    return _unless_postponed(poll, _waits_by_check(poll, pool, machines), machines, postponed=(), broken=broken)


def _unless_postponed(
    poll: Poll,
    waits: Mapping[Check, Wait],
    machines: Collection[Machine],
    postponed: Collection[Check],
    *,
    broken: bool,
) -> Iterator[Wait]:
    """Yield the waits, except for a check that fails and is postponed. One that passes must still do so for long."""
    for check, wait in waits.items():
        if not is_failing_check(wait):
            yield wait
        elif check in postponed:
            continue
        elif broken:
            yield from _wait_unless_skippable(poll, check, wait, machines)
        else:
            named = [machine for machine in machines if is_named(machine, poll)]
            yield replace(wait, remedies=_named_machine_remedies(poll, named[0])) if named else wait


def _waits_by_check(poll: Poll, pool: Pool, machines: Collection[Machine]) -> dict[Check, Wait]:
    """Return the waits for the pool's own checks, and for those of any pool in which a replacement is in progress."""
    started_records = [
        record for record in open_replacements(poll) if record.removal_started_at and not record.awaits_only_workloads
    ]
    disturbed_at = _last_disturbance_time(poll, pool, started_records)
    removal_name = f"{pool.reference} {join_truncated(machine.name for machine in machines)}"
    checks = checks_for_pools(poll, [pool_key_of(pool)] + [record.pool_key for record in started_records])
    return {check: wait for check in checks if (wait := find_check_wait(poll, check, disturbed_at, removal_name))}


def _last_disturbance_time(poll: Poll, pool: Pool, started_replacements: list[Replacement]) -> datetime | None:
    """Return the last time that a machine joined, failed, recovered or was drained, or a replacement advanced.

    Health checks must pass for `stableFor` after that time, because they may be slow to notice the change.
    """
    times = []
    for record in started_replacements:
        latest_stage_at = record.available_at or record.gone_at or record.removal_started_at
        times.append(latest_stage_at)
    for machine in poll.snapshot.machines:
        if machine.node_name and not _is_scale_up(poll, machine):
            times.append(machine.ready_since)

    times += [each.drain.ended_at for each in poll.run_state.hooks.preparations.values() if each.drain]

    # In the pool itself, even a machine from a scale-up counts.
    times += [machine.ready_since for machine in poll.snapshot.machines_in_pool(pool) if machine.node_name]
    return max(filter(None, times), default=None)


def _is_scale_up(poll: Poll, machine: Machine) -> bool:
    """Return whether the machine was recently added, during this run, to a pool that is not being rolled out.

    A machine that becomes Ready normally restarts the `stableFor` period of every pool's health checks. A machine from
    a scale-up does not restart it for other pools, because an autoscaler could then delay their rollout forever.
    """
    if machine.created_at < poll.run_started_at or not is_recently_created(machine, poll):
        return False
    rolling_pools = [pool for pool in poll.run_state.pinned_pools.values() if not pool.is_idle]
    return not any(pool.scope == machine.scope and pool.name == machine.pool for pool in rolling_pools)


def _wait_unless_skippable(poll: Poll, check: Check, wait: Wait, machines: Collection[Machine]) -> Iterator[Wait]:
    """Yield the wait for a failing check, with the reasons why a repair cannot skip it. Nothing if it can."""
    reasons: list[str] = []
    for machine in machines:
        reasons += reasons_not_to_skip(poll, check, machine)
    for record in other_replacements(poll, machines):
        if record.removal_started_at:
            reasons.append(f"{record} is open")

    if reasons:
        distinct_reasons = "; ".join(dict.fromkeys(reasons))
        reason = f"it is broken, but {wait.reason}, and {distinct_reasons}"
        remedies = _broken_machine_remedies(poll, next(iter(machines)))
        yield replace(wait, reason=reason, remedies=remedies, urgent=True)


def _broken_machine_remedies(poll: Poll, machine: Machine) -> tuple[Remedy, ...]:
    """Return the remedies for a broken machine that a failing check holds.

    A successor may need another spec first. Notifications and `explain` say how.
    """
    is_successor = any(record.successor_name == machine.name for record in open_replacements(poll))
    needs_steps = is_successor and not is_named(machine, poll)
    way_out = commands.explain_remedy(poll) if needs_steps else word_remedy(poll, machine)
    return commands.repair_remedy(poll, machine), way_out


def _named_machine_remedies(poll: Poll, machine: Machine) -> tuple[Remedy, ...]:
    """Return the remedies for a named machine that is not broken, and that a failing check holds."""
    if is_down(machine, poll):  # the run ends, and repeating it helps only after a repair
        return safe_remedy("repair what the check reports"), word_remedy(poll, machine)
    if _is_only_suspect(poll, machine):
        return (word_remedy(poll, machine),)
    remedies = [commands.explain_remedy(poll)]
    for record in other_rebuilds(poll, machine):
        text = f"if only {machine.name} makes the check fail, {commands.describe_closing(record)}"
        remedies.append(Remedy(text, commands.close_replacement(poll, record), Risk.DATA))
    return tuple(remedies)


def reasons_not_to_skip(poll: Poll, check: Check, broken: Machine) -> Iterator[str]:
    """Yield the reasons why this failing health check cannot be skipped in order to replace a broken machine.

    A broken machine often makes a check fail until it is replaced. `skipForRepair` allows the replacement if that
    machine is the only explanation: the check passed until the machine failed, and nothing else is missing.

    Suppose that Ceph passes until w-1 dies at 10:00, and fails from then on. Replacing w-1 is the cure, so the check
    may be skipped. If Ceph has been failing since 09:00, something else is wrong, and wiping w-1 could lose data.
    """
    if not check.skip_for_repair:
        yield "the check does not set skipForRepair"
    yield from _doubts_about_the_cause(poll, check, broken)
    yield from describe_other_outages(poll, broken)


def _doubts_about_the_cause(poll: Poll, check: Check, broken: Machine) -> Iterator[str]:
    """Yield why the check may have been failing before the machine broke."""
    passed_until = _last_pass_at_failure(poll, check, broken)
    stable_for = timedelta(seconds=check.stable_seconds)
    if passed_until is None:
        yield f"this run did not see the check passing at the time when {broken.name} failed"
    elif any(passed_until < gone_at + stable_for for gone_at in _predecessor_wipe_times(poll, broken)):
        yield f"the check did not pass for stableFor after the wipe or update that led to {broken.name}"


def _last_pass_at_failure(poll: Poll, check: Check, broken: Machine) -> datetime | None:
    """Return when the check last passed, or None unless it was passing when the machine failed."""
    period = poll.run_state.checks.check_passing_periods.get(check.key)
    failed_at = broken.node_ready_since
    if period is None or failed_at is None:
        return None
    first_pass, last_pass = period
    detection_delay = _SILENT_FAULT_DELAY if broken.node_ready_status is Ready.UNKNOWN else _REPORTED_FAULT_DELAY
    if first_pass <= failed_at <= last_pass + detection_delay:
        return last_pass
    return None


def _predecessor_wipe_times(poll: Poll, successor: Machine) -> Iterator[datetime]:
    """Yield when the machine that `successor` replaces was gone. A check may be slow to notice that."""
    for record in tracked_records(poll).replacements:
        if record.successor_name == successor.name and record.gone_at:
            yield record.gone_at


def describe_other_outages(poll: Poll, excluded: Machine) -> Iterator[str]:
    """Describe the unavailable machines other than `excluded`, and each pool that lacks a machine."""
    down = []
    for machine in poll.snapshot.machines:
        if machine is excluded or never_had_a_node(machine):
            continue
        if not is_in_service(machine, poll):
            down.append(machine)
    if down:
        yield f"{names_with_verb(down)} not available"

    for pool in poll.snapshot.pools:
        joined = [machine for machine in poll.snapshot.machines_in_pool(pool) if not never_had_a_node(machine)]
        if len(joined) < pool.replicas:
            yield f"{pool} lacks a machine"


def record_check_passes(poll: Poll) -> RunState:
    """Record the latest period in which a check passed without interruption, if a rule may ask for it."""
    clock_offset = poll.snapshot.server_clock_offset
    periods = dict(poll.run_state.checks.check_passing_periods)
    for check, reading in poll.snapshot.check_readings.items():
        if (check.skip_for_repair or poll.parameters.kind is RunKind.REPLACE) and reading.last_passing_period:
            first_pass, last_pass = reading.last_passing_period
            periods[check.key] = (first_pass + clock_offset, last_pass + clock_offset)
    return replace(poll.run_state, checks=replace(poll.run_state.checks, check_passing_periods=periods))
