"""The notice about a stopped rollout: what the stop has left undone, and the two ways to go on.

`stop` ends a run at once, so a replacement may be left without its reboot, hooks or checks. The operator can then
finish only that machine with `stop --after-machine`, or continue the whole rollout with `submit`.

The stopped run's Workflow may be gone, so most facts come from the Lease. `request_record` describes the latest rollout
that was requested, and whether a person stopped it. `lease_state.last_run` is how the last run ended, and
`lease_state.run_state` is what it saved.
"""

from collections.abc import Iterable, Iterator

from guards.core.advice.remedies.suggest import offered_repair_runs
from guards.core.gate.machines.roster import is_departing
from guards.core.gate.replacements.records import awaits_control_plane
from guards.core.replacements import Replacement
from guards.core.request_record import Ending
from guards.core.rollout.rules.between_machines import is_left_to_next_run
from guards.core.rollout.rules.outlook import has_work_left
from guards.core.rollout.tracking.attention import are_all_available
from guards.core.stops.lost_lease import LOSS_TEXT
from guards.core.stops.pools import describe_stop, format_stop_time, has_lasting_effect
from guards.core.undone import (
    FINISH_MACHINE_TEXT,
    describe_pending_steps,
    describe_unfinished_steps,
    describe_unused_preparations,
)
from guards.core.verdict import Finding, Level
from guards.core.wording.commands import explain_remedy
from guards.shared.messages.remedies import Remedy, continue_remedy, new_run_remedy, safe_remedy
from workflows.live.gate import are_all_pools_gated
from workflows.live.last_failure import can_submit, last_failure
from workflows.live.named_machine import last_named_machine
from workflows.live.next_run import (
    cli_command,
    continuing_run,
    next_run,
    replace_run,
    unacknowledged_failures,
)
from workflows.live.replacements import known_open_replacements, unclaimed_freed_hosts
from workflows.live.situation import Situation


def stop_notices(situation: Situation) -> Iterator[Finding]:
    """Yield a notice if the active run stops after its current machine, or if the rollout is stopped."""
    if situation.active_run:
        if situation.active_run.stops_after_machine and not situation.active_run.shutdown_strategy:
            message = f"Run {situation.active_run.name} stops after the current machine"
            yield Finding("stopped", message, impact="It grants no further permit.")
        elif not situation.active_run.shutdown_strategy:
            yield from recorded_stop_notices(situation)
        return

    stop_text = _describe_stop(situation) if has_work_left(situation.poll) else ""
    if stop_text:
        yield _stop_notice(situation, stop_text)
    else:
        yield from recorded_stop_notices(situation)


def recorded_stop_notices(situation: Situation) -> Iterator[Finding]:
    """Yield the stop in the Lease with the command that ends it, also if it holds nothing yet."""
    poll, record = situation.poll, situation.request_record
    if not has_lasting_effect(poll, record) or not are_all_pools_gated(poll.snapshot):
        return
    stop_text = describe_stop(poll, record)
    if stop_text:
        message = f"{stop_text[0].upper()}{stop_text[1:]}"
    elif record.stop.is_for_lost_lease:
        message = f"{LOSS_TEXT[0].upper()}{LOSS_TEXT[1:]}, so no run starts by itself and the next commit will be held"
    else:
        when = format_stop_time(record)
        message = f"The rollout was stopped{when}, so the next commit will be held"

    remedies: tuple[Remedy, ...] = ()
    # While there is another problem, ending the stop must not pass for its remedy.
    if not situation.active_run and are_all_available(poll) and (stop_text or not has_work_left(poll)):
        if stop_text:
            remedies = (continue_remedy(continuing_run(situation)),)
        else:
            remedies = (new_run_remedy(next_run(situation), text="end the stop"),)
    elif not situation.active_run and stop_text:
        remedies = (*_repair_runs(situation), explain_remedy(poll))
    yield Finding(
        "stopped",
        message,
        level=Level.WARNING if remedies else Level.INFO,
        key=_stopped_run_name(situation),
        remedies=remedies,
    )


def _describe_stop(situation: Situation) -> str:
    """Say what was stopped and when, or return "" if no stop concerns the work that is left."""
    record = situation.request_record
    stop_text = describe_stop(situation.poll, record)
    if stop_text and are_all_pools_gated(situation.poll.snapshot):  # without the gate, the rollout goes on
        return f"{stop_text[0].upper()}{stop_text[1:]}"
    if record.stopped_at and record.run_ending is Ending.STOPPED and (stop_text or list_unfinished_steps(situation)):
        return f"The last run was stopped{format_stop_time(record)}"
    return ""


def _stop_notice(situation: Situation, stop_text: str) -> Finding:
    """Return the stop with the steps that it has left undone. Each open replacement has a finding of its own."""
    poll, hosts = situation.poll, unclaimed_freed_hosts(situation)
    clauses = [stop_text]
    for record in known_open_replacements(situation):
        if record.removal_started_at:
            clauses += describe_pending_steps(poll.parameters, record, hosts)

    failure = last_failure(situation)
    # If the run has failed, the notice about that failure gives the remedies.
    has_failed = failure is not None and not failure.result.is_stop
    return Finding(
        "stopped",
        "; ".join((*clauses, *_unused_preparations(situation))),
        remedies=() if has_failed else remedies_after_stop(situation),
        key=_stopped_run_name(situation),
        level=Level.WARNING if are_all_pools_gated(poll.snapshot) else Level.INFO,
    )


def _stopped_run_name(situation: Situation) -> str:
    run = situation.run
    return run.name if run and run.result and run.result.is_stop else ""


def _repair_runs(situation: Situation) -> list[Remedy]:
    if not are_all_pools_gated(situation.poll.snapshot):
        return []
    return [repair for repair in offered_repair_runs(situation.poll) if not repair.is_last_resort]


def finishable_replacements(situation: Situation) -> list[Replacement]:
    """Return the open replacements that can close without the removal of another machine.

    Unlike a run's `replacements_to_finish`, this includes stored records that the CLI cannot infer.
    """
    records = known_open_replacements(situation)
    return [record for record in records if not awaits_control_plane(situation.poll, record)]


def list_unfinished_steps(situation: Situation) -> list[str]:
    """Return the steps that a stop has left out, and the before hooks of machines that were not removed."""
    records, hosts = known_open_replacements(situation), unclaimed_freed_hosts(situation)
    return [*describe_unfinished_steps(situation.poll.parameters, records, hosts), *_unused_preparations(situation)]


def _unused_preparations(situation: Situation) -> Iterable[str]:
    staying_names = {machine.name for machine in situation.poll.snapshot.machines if not is_departing(machine)}
    run_state = situation.lease_state.run_state
    preparations = run_state.hooks.preparations if run_state else {}
    return describe_unused_preparations({name: each for name, each in preparations.items() if name in staying_names})


def remedies_after_stop(situation: Situation) -> tuple[Remedy, ...]:
    """Return the ways to go on after a stop: repair, finish the current machine, or continue the whole rollout.

    Each of them starts a run, so there are none if preflight would refuse it.
    """
    if name := last_named_machine(situation):
        return (new_run_remedy(replace_run(situation, name), text=f"go on with the replacement of {name} alone"),)
    if not can_submit(situation):
        return ()

    also = "acknowledge the failure" if unacknowledged_failures(situation) else ""
    continue_rollout = continue_remedy(continuing_run(situation), also)

    # The operator may have stopped the run for a repair, and an ordinary run would only wait for that again.
    repairs = _repair_runs(situation)

    if can_finish_machine(situation):
        finish_machine = safe_remedy(FINISH_MACHINE_TEXT, cli_command("stop", situation, "--after-machine"))
        return *repairs, finish_machine, continue_rollout
    return *repairs, continue_rollout


def can_finish_machine(situation: Situation) -> bool:
    """Return whether `stop --after-machine` has a machine to finish, and can start a run for it."""
    return (
        are_all_pools_gated(situation.poll.snapshot)
        and bool(finishable_replacements(situation))
        and not is_left_to_next_run(situation.poll)
        and not unacknowledged_failures(situation)
    )
