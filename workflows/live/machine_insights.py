"""The notices about single machines: a stuck deletion, a machine that is down with data, and a slow machine."""

from collections.abc import Iterator
from datetime import timedelta

from guards.core.explain.deletions import deletion_findings
from guards.core.explain.remedies import suggest_remedies
from guards.core.gate.commands import describe_machines
from guards.core.gate.conditions.maintenance import machines_in_maintenance
from guards.core.gate.machines.damage import recorded_last_copies
from guards.core.model import Machine, Ready
from guards.core.poll import is_available
from guards.core.rollout.tracking.machine_descriptions import describe_machine_wait
from guards.core.verdict import Finding
from guards.core.wording import names_with_verb
from guards.shared.durations import format_duration
from guards.shared.remedies import Remedy, inspection_remedy
from workflows.live.hosts import describe_machine_state, is_waiting_for_freed_host
from workflows.live.insight import Insight, Level, notice_from_finding
from workflows.live.next_run import cli_command, unacknowledged_failures
from workflows.live.progress import (
    Delay,
    Phase,
    classify_delay,
    machine_phase,
    phase_started_at,
    typical_phase_duration,
)
from workflows.live.situation import Situation
from workflows.live.stopped import stop_notices


def find_blocked_deletions(situation: Situation) -> list[Finding]:
    """Return the findings about Machine deletions that an operator can do something about."""
    return [finding for finding in deletion_findings(situation.poll) if finding.remedies]


def stuck_deletion_notices(situation: Situation) -> Iterator[Insight]:
    """Warn about each Machine whose deletion is blocked, with the ways to unblock it."""
    for finding in find_blocked_deletions(situation):
        impact = "The rollout cannot continue until that is resolved."
        avoid = "Do not remove the Machine's own finalizer, or the pre-terminate hook that removes an etcd member."
        if not finding.gist:
            yield notice_from_finding(Level.WARNING, finding, machine=finding.machine, impact=impact, avoid=(avoid,))
            continue

        # A finding has a gist if its full text soon goes out of date. Such a text makes a poor headline.
        machines_by_name = {machine.name: machine for machine in situation.poll.snapshot.machines}
        yield notice_from_finding(
            Level.WARNING,
            finding,
            machine=finding.machine,
            impact=impact,
            avoid=(avoid,),
            headline=f"The deletion of {finding.machine} does not end",
            since=machines_by_name[finding.machine].deleting_since,
        )


def last_copy_notices(situation: Situation) -> Iterator[Insight]:
    """Warn of the machines that are down and may hold the last copy of some data.

    A run removes such a machine only if the operator names it.
    """
    down_machines = [machine for machine in recorded_last_copies(situation.poll) if not is_available(machine)]
    if down_machines and not situation.active_run:
        yield Insight(
            level=Level.WARNING,
            rule="repair",
            what=f"{names_with_verb(down_machines)} down, and may hold the last copy of some data",
            impact="No run removes such a machine unless you name it.",
            commands=(cli_command("explain", situation),),
            remedies=suggest_remedies(situation.poll),
        )


def late_machine_notices(situation: Situation) -> Iterator[Insight]:
    """Yield a warning for each machine that is much slower than usual or has stalled."""
    already_reported = _machines_with_other_notices(situation)

    for pool in situation.poll.pools:
        for machine in situation.poll.snapshot.machines_in_pool(pool):
            typical_duration = typical_phase_duration(situation.pool_timings, machine)
            delay = classify_delay(machine, situation.poll, typical_duration)
            if delay is not Delay.NONE and machine.name not in already_reported:
                yield _delay_notice(situation, machine, delay, typical_duration)


def _machines_with_other_notices(situation: Situation) -> set[str]:
    """Return the names of the machines whose delay a more specific notice explains."""
    poll = situation.poll
    names = {finding.machine for finding in find_blocked_deletions(situation)}
    if poll.parameters.enforce:  # the rule `maintenance` reports them
        names.update(machine.name for machine in machines_in_maintenance(poll.machines))

    # After a stop, a new machine may wait for a host that nobody has rebooted. The notice about the stop says so.
    is_stopped = any(stop_notices(situation)) and not situation.active_run
    if is_stopped and not unacknowledged_failures(situation):
        names.update(machine.name for machine in poll.machines if is_waiting_for_freed_host(situation, machine))
    return names


def _delay_notice(situation: Situation, machine: Machine, delay: Delay, typical_duration: timedelta | None) -> Insight:
    """Return the warning for a slow or stalled machine. Only a stalled one gets remedies beyond inspecting it."""
    poll = situation.poll
    # A machine that ran before and is now not Ready has failed. Calling it slow to start would mislead.
    was_running = machine.outdated_reasons or machine.node_ready_status is Ready.UNKNOWN
    if delay is Delay.SLOW and was_running and machine_phase(machine) is Phase.NOT_READY:
        summary = headline = f"{machine.name} is {Phase.NOT_READY}"
    else:
        comparison = f", usually {format_duration(typical_duration)}" if typical_duration else ""
        summary = f"{machine.name} is {delay}"
        headline = f"{summary} ({describe_machine_state(situation, machine)}{comparison})"

    impact = "The remaining machines are waiting for it."
    stall_remedies: tuple[Remedy, ...] = ()
    if delay is Delay.STALLED:
        impact = f"It has made no progress for {format_duration(poll.parameters.stuck_after)}. {impact}"
        stall_remedies = suggest_remedies(poll, active=bool(situation.active_run))

    inspection = inspection_remedy(f"check {machine.name}", describe_machines(poll, machine))
    commands = inspection.commands
    if stall_remedies:  # only `explain` says under which conditions they apply
        commands = (inspection.command, cli_command("explain", situation))

    reason = describe_machine_wait(machine)
    return Insight(
        level=Level.WARNING,
        machine=machine.name,
        what=f"{headline}: {reason}" if reason else headline,
        since=phase_started_at(machine),
        impact=impact,
        headline=headline,
        details=(summary,),
        commands=commands,
        remedies=(*stall_remedies, inspection),
    )
