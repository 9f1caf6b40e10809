"""The notices about a machine or a pool that makes no progress.

A machine can be slow, stuck in its deletion, or down with data. A pool can be unhealthy, blocked or paused.
"""

from collections.abc import Iterator, Set
from dataclasses import replace
from datetime import timedelta

from guards.core.advice.diagnoses.deletions import deletion_findings
from guards.core.advice.diagnoses.new_machines import may_come_up
from guards.core.advice.remedies.etcd_members import faulty_member_findings
from guards.core.advice.remedies.held_workers import announce_deletion, held_worker_findings
from guards.core.gate.conditions.maintenance import machines_in_maintenance
from guards.core.gate.machines.damage import recorded_last_copies
from guards.core.gate.machines.health import ready_condition_age
from guards.core.gate.machines.outdated import is_outdated
from guards.core.gate.machines.removals import Loss, classify_loss
from guards.core.model import Machine, Pool
from guards.core.poll import is_available
from guards.core.requests.next_start import predict_health_check_run
from guards.core.rollout.rules.outlook import has_work_left
from guards.core.rollout.tracking.completion import describe_machine_wait, pool_blocked_reason
from guards.core.verdict import Finding, Level
from guards.core.wording.commands import inspect_machine_remedy, kubectl
from guards.core.wording.phrases import names_with_verb
from guards.parameters import Scope
from guards.shared.durations import format_duration
from guards.shared.messages.remedies import Remedy, inspection_remedy
from guards.shared.values import Ready
from workflows.live.next_run import unacknowledged_failures
from workflows.live.notices.stopped import stop_notices
from workflows.live.progress import (
    STEADY_PHASES,
    Delay,
    Phase,
    classify_delay,
    machine_phase,
    phase_started_at,
    typical_phase_duration,
)
from workflows.live.replacements import describe_machine_state, is_waiting_for_freed_host
from workflows.live.situation import Situation

_SETTLE_TIME = timedelta(minutes=1)
"""How long after a change of a machine's Ready condition `status` waits before it reports a blocked control plane.

The Talos provider can take up to 30 s to find a new etcd member after its Node is Ready, which is no cause for alarm.
"""


def deletion_notices(situation: Situation) -> Iterator[Finding]:
    """Yield what each slow deletion waits for. It is a warning if an operator can do something about it."""
    impact = "The rollout cannot continue until that is resolved."
    avoid = "Do not remove the Machine's own finalizer, or the pre-terminate hook that removes an etcd member."
    for finding in deletion_findings(situation.poll):
        machine = situation.poll.snapshot.find_machine(finding.machine)
        since = machine.deleting_since if machine else None
        warning = replace(finding, level=Level.WARNING, impact=impact, avoid=(avoid,), since=since)
        yield warning if finding.remedies else finding


def held_worker_notices(situation: Situation) -> Iterator[Finding]:
    """Warn of the machines that fail their MachineHealthCheck, and stay or are about to be wiped."""
    poll, run = situation.poll, None
    if not situation.active_run:
        run = predict_health_check_run(poll, situation.request_record, situation.lease_state, situation.start_facts)
    if run:
        yield replace(announce_deletion(poll, run.machine), level=Level.WARNING)
    for finding in held_worker_findings(poll, active=bool(situation.active_run)):
        if not run or finding.machine != run.machine.name:
            yield replace(finding, level=Level.WARNING)


def last_copy_notices(situation: Situation) -> Iterator[Finding]:
    """Warn of the machines that are down and may hold the last copy of some data."""
    down_machines = [machine for machine in recorded_last_copies(situation.poll) if not is_available(machine)]
    if down_machines and not situation.active_run:
        yield Finding(
            "repair",
            f"{names_with_verb(down_machines)} down, and may hold the last copy of some data",
            level=Level.WARNING,
            impact="No run removes such a machine unless you name it.",
            remedies=situation.machine_remedies,
        )


def late_machine_notices(situation: Situation, obstacle_names: Set[str]) -> Iterator[Finding]:
    """Warn of each machine that is slow or has failed, unless it is part of an obstacle or has another explanation."""
    already_reported = _machines_with_other_notices(situation) | obstacle_names

    for pool in situation.poll.pools:
        for machine in situation.poll.snapshot.machines_in_pool(pool):
            typical_duration = typical_phase_duration(situation.pool_timings, machine)
            delay = classify_delay(machine, situation.poll, typical_duration)
            if delay is Delay.NONE and _has_failed(situation, machine):
                delay = Delay.SLOW
            if delay is not Delay.NONE and machine.name not in already_reported:
                yield _delay_notice(situation, machine, delay, typical_duration)


def _has_failed(situation: Situation, machine: Machine) -> bool:
    """Return whether a machine that has worked has been down for longer than a reboot takes, and no run is active."""
    poll = situation.poll
    is_lasting = ready_condition_age(machine, poll) >= poll.parameters.repair_after
    is_faulty = classify_loss(poll, machine) in (Loss.BROKEN, Loss.DEGRADED) and not machine.deleting_since
    return is_lasting and is_faulty and not may_come_up(poll, machine) and not situation.active_run


def _machines_with_other_notices(situation: Situation) -> set[str]:
    """Return the names of the machines whose delay a more specific notice explains."""
    poll = situation.poll
    names = {finding.machine for finding in deletion_findings(poll) if finding.remedies}
    if poll.parameters.enforce:  # the rule `maintenance` reports them
        names.update(machine.name for machine in machines_in_maintenance(poll.machines))

    # After a stop, a new machine may wait for a host that nobody has rebooted. The notice about the stop says so.
    is_stopped = any(stop_notices(situation)) and not situation.active_run
    if is_stopped and not unacknowledged_failures(situation):
        names.update(machine.name for machine in poll.machines if is_waiting_for_freed_host(situation, machine))
    return names


def _delay_notice(situation: Situation, machine: Machine, delay: Delay, typical_duration: timedelta | None) -> Finding:
    """Return the warning for a slow or stalled machine. One that is merely slow gets only an inspection."""
    poll = situation.poll
    # A machine that ran before and is now not Ready has failed. Calling it slow to start would mislead.
    has_failed = _has_failed(situation, machine)
    was_running = machine.outdated_reasons or machine.node_ready_status is Ready.UNKNOWN or has_failed
    if delay is Delay.SLOW and was_running and machine_phase(machine) is Phase.NOT_READY:
        state = f"is {Phase.NOT_READY}"
    else:
        comparison = f", usually {format_duration(typical_duration)}" if typical_duration else ""
        state = f"is {delay} ({describe_machine_state(situation, machine)}{comparison})"

    impact = "The remaining machines are waiting for it." if has_work_left(poll) else ""
    stall_remedies: tuple[Remedy, ...] = ()
    if delay is Delay.STALLED:
        impact = f"It has made no progress for {format_duration(poll.parameters.stuck_after)}. {impact}".rstrip()
    if delay is Delay.STALLED or has_failed:
        stall_remedies = situation.machine_remedies

    return Finding(
        "",
        f"{state}: {describe_machine_wait(machine)}".removesuffix(": "),
        subject=f"Machine {machine.name}",
        remedies=(*stall_remedies, inspect_machine_remedy(poll, machine)),
        key=state,
        level=Level.WARNING,
        impact=impact,
        since=phase_started_at(machine),
    )


def unhealthy_control_plane_notices(situation: Situation) -> Iterator[Finding]:
    """Warn if the Talos provider reports etcd or the control-plane components as unhealthy, which holds up a rollout.

    There is no warning during a machine replacement, when that is normal.
    """
    for finding in faulty_member_findings(situation.poll, active=bool(situation.active_run)):
        yield replace(finding, level=Level.WARNING)
    for pool in situation.poll.pools:
        machines = situation.poll.snapshot.machines_in_pool(pool)
        are_all_steady = all(machine_phase(machine) in STEADY_PHASES for machine in machines)
        is_at_rest = len(machines) == pool.replicas and are_all_steady
        if pool.health_problems and is_at_rest and not _has_recent_ready_change(situation, pool):
            yield Finding(
                "",
                "; ".join(pool.health_problems),
                subject=str(pool),
                level=Level.WARNING,
                impact="Its provider replaces no machine until that is healthy.",
                remedies=(_inspect_pool(situation, pool),),
            )


def blocked_pool_notices(situation: Situation) -> Iterator[Finding]:
    """Yield a notice for each pool whose controller is blocked from creating a machine.

    It is a warning, unless the block is an expected effect of a control-plane rollout in progress.
    """
    snapshot = situation.poll.snapshot
    control_plane = snapshot.machines_in_scope(Scope.CONTROL_PLANE)
    is_control_plane_rolling = any(machine_phase(machine) is not Phase.DONE for machine in control_plane)

    for pool in situation.poll.pools:
        cause = pool_blocked_reason(snapshot, pool)
        if not cause:
            continue
        blocked = Finding("", f"{pool} is blocked: {cause}", key=pool.reference)
        may_be_transient = pool.scope is Scope.WORKERS or _has_recent_ready_change(situation, pool)
        if is_control_plane_rolling and may_be_transient:
            yield blocked
        else:
            impact = "Its rollout cannot continue until that is resolved."
            inspection = _inspect_pool(situation, pool)
            yield replace(blocked, level=Level.WARNING, impact=impact, remedies=(inspection,))


def _has_recent_ready_change(situation: Situation, pool: Pool) -> bool:
    snapshot = situation.poll.snapshot
    for machine in snapshot.machines_in_pool(pool):
        if machine.ready_since and snapshot.server_time - machine.ready_since <= _SETTLE_TIME:
            return True
    return False


def _inspect_pool(situation: Situation, pool: Pool) -> Remedy:
    return inspection_remedy(f"check {pool}", kubectl(situation.poll, f"describe {pool.kubectl_resource} {pool.name}"))


def paused_pool_notices(situation: Situation) -> Iterator[Finding]:
    """Yield a note for each paused pool that a run skips, if there is anything to roll out."""
    poll = situation.poll
    if not any(is_outdated(poll.snapshot, pool) for pool in poll.pools):
        return
    for pool in poll.skipped_pools:
        if pool.is_paused:
            impact = "Other pools can still roll out."
            yield Finding("paused", f"{pool} is paused", key=pool.reference, impact=impact)
