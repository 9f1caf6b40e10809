"""The notice about a stopped rollout: what the stop has left undone, and the two ways to go on."""

from collections.abc import Iterator
from datetime import datetime

from guards.core.explain.remedies import offered_repair_runs
from guards.core.gate.conditions.records import awaits_control_plane
from guards.core.gate.machines.roster import is_departing
from guards.core.replacements import Replacement
from guards.core.request_record import Ending
from guards.core.rollout.rules.outlook import has_work_left
from guards.core.undone import CONTINUE, FINISH, undone_steps, unused_preparations
from guards.exits import Exit
from guards.shared.naming import name_prefix
from guards.shared.remedies import Remedy, new_run, safe
from workflows.live.gate import is_gated
from workflows.live.hosts import freed_hosts
from workflows.live.idle import can_submit
from workflows.live.insight import Insight, Level
from workflows.live.last_failure import last_failure
from workflows.live.next_run import about_runs, continue_command, unacknowledged
from workflows.live.replacements import replacements_of
from workflows.live.situation import Situation


def stopped_rollout(now: Situation) -> Iterator[Insight]:
    if now.live:
        if now.live.stops_after_machine and not now.live.shutdown:
            what = f"Run {now.live.name} stops after the current machine"
            yield Insight(level=Level.INFO, rule="stopped", what=what, impact="It grants no further permit.")
        return
    stopped_at = _stopped_at(now)
    if stopped_at is None or not has_work_left(now.poll):
        return
    undone = left_undone(now)
    if not undone and any(pool.changed_at and pool.changed_at > stopped_at for pool in now.poll.snapshot.pools):
        return  # what waits now is a later change
    what = f"The rollout was stopped at {stopped_at:%Y-%m-%d %H:%M} UTC"
    if not is_gated(now.poll.snapshot):
        what = f"The last run was stopped at {stopped_at:%Y-%m-%d %H:%M} UTC"
    failure = last_failure(now)
    remedies = ways_on(now) if failure is None or failure.result.is_stop else ()  # a failure has its own
    yield Insight(
        level=Level.WARNING if is_gated(now.poll.snapshot) else Level.INFO,
        rule="stopped",
        what="; ".join((what, *undone)),
        impact=f"To {', or to '.join(remedy.text for remedy in remedies)}:" if remedies else "",
        headline="The rollout was stopped" + (" in the middle of a machine" if to_finish(now) else ""),
        details=(what, *undone),
        remedies=remedies,
    )


def _stopped_at(now: Situation) -> datetime | None:
    """Return the time of the stop that is in force. An earlier release neither records a stop nor lifts one."""
    run, stopped_at = now.run, now.record.stopped_at
    if now.record.ending is not Ending.STOPPED or stopped_at is None:
        return (run.ended_at or run.created_at) if run and run.result and run.result.is_stop else None
    last = now.lease_state.outcome
    if last and last.at > stopped_at and (last.exit == Exit.DONE or not knows_stops(now)):
        return stopped_at if run and run.result and run.result.is_stop else None
    return stopped_at


def to_finish(now: Situation) -> list[Replacement]:
    """Return the open replacements that can close although no further machine goes."""
    return [record for record in replacements_of(now) if not awaits_control_plane(now.poll, record)]


def left_undone(now: Situation) -> list[str]:
    staying = {machine.name for machine in now.poll.snapshot.machines if not is_departing(machine)}
    preparations = now.lease_state.progress.preparations if now.lease_state.progress else {}
    unused = {machine: preparation for machine, preparation in preparations.items() if machine in staying}
    return [*undone_steps(now.poll.parameters, replacements_of(now), freed_hosts(now)), *unused_preparations(unused)]


def ways_on(now: Situation) -> tuple[Remedy, ...]:
    """Return the commands that follow a stop, unless preflight would refuse their runs."""
    if not can_submit(now):
        return ()
    text = f"acknowledge the failure and {CONTINUE}" if unacknowledged(now) else CONTINUE
    whole_rollout = new_run(continue_command(now), text=text)
    # The operator may have stopped the run for a repair, and an ordinary run would only wait for that again.
    offers = offered_repair_runs(now.poll) if is_gated(now.poll.snapshot) else []
    repairs = [repair for repair in offers if not repair.is_last_resort]
    if can_finish(now):
        return *repairs, safe(FINISH, about_runs("stop", now, "--after-machine")), whole_rollout
    return *repairs, whole_rollout


def can_finish(now: Situation) -> bool:
    return is_gated(now.poll.snapshot) and bool(to_finish(now)) and knows_stops(now) and not unacknowledged(now)


def finishing_prefix(now: Situation) -> str:
    """Return how the name of a run begins that only finishes the current machine."""
    return f"{name_prefix(now.poll.snapshot.cluster.name)}stop-"


def knows_stops(now: Situation) -> bool:
    """Return whether the last run's release can stop after a machine. An earlier one would take every machine."""
    request, last = now.record.request, now.lease_state.outcome
    if request is None:
        return False
    if last is None or last.run == request.submission.uid or last.at <= request.began_at:
        return True
    return last.workflow.startswith(finishing_prefix(now))  # any other run without a request follows a downgrade
