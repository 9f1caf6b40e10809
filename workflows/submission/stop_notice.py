"""Say at `submit` what the new run does to a stop, so that nobody ends one by accident. It asks no question."""

from guards.core.explain.stopped_pools import SUCCESSOR_SPEC_TEXT
from guards.core.gate import commands
from guards.core.gate.holds.order import control_plane_run_holds
from guards.core.gate.machines.prediction import predict_removals
from guards.core.model import Pool
from guards.core.poll import Poll
from guards.core.request_record import RequestRecord, stopped_pools
from guards.core.requests.stops import has_lasting_effect, scope_released_by
from guards.core.rollout.rules.dead_ends import find_permanent_blocker
from guards.core.rollout.tracking.completion import outdated_machines_in
from guards.core.undone import CONTINUE_ROLLOUT_TEXT
from guards.core.wording import format_count, join_truncated
from guards.parameters import Scope

_MAX_NAMED_MACHINES = 10


def describe_effect_on_stop(poll: Poll, record: RequestRecord) -> list[str]:
    """Return the lines that say which stop a run with the poll's parameters ends or keeps. Empty without a stop."""
    parameters = poll.parameters
    if not has_lasting_effect(poll, record):
        return []
    stop = f"the stop of {record.stopped_at:%Y-%m-%d %H:%M} UTC" if record.stopped_at else "the stop"
    if parameters.repair or parameters.repair_machines:
        return [f"This run keeps {stop}. A machine that it replaces in a stopped pool gets {SUCCESSOR_SPEC_TEXT}."]
    if (hold := next(control_plane_run_holds(poll), None)) and find_permanent_blocker(poll):
        return [
            f"warning: preflight will refuse this run, because {hold.text}. So it keeps {stop}.",
            f"To {CONTINUE_ROLLOUT_TEXT} of every pool:",
            f"  {commands.submit(poll, scope=Scope.ALL)}",
        ]

    scope = scope_released_by(poll, parameters.scope)
    stopped = stopped_pools(record, poll.snapshot)
    kept = [pool for pool in stopped if scope not in (Scope.ALL, pool.scope)]
    lines = []
    if ended := [pool for pool in stopped if pool not in kept]:
        releases = [release for pool in ended if (release := _describe_release(poll, pool))]
        outcome = "That releases:" if releases else "That releases no machine."
        lines += [f"Once it has passed preflight, this run ends {stop}. {outcome}", *releases]
    if kept:
        lines.append(f"This run keeps {stop} for {join_truncated(map(str, kept))}.")
    return lines


def _describe_release(poll: Poll, pool: Pool) -> str:
    machines = list(outdated_machines_in(poll.snapshot, pool))
    for removal in predict_removals(poll, pool):  # such as a scale-down
        machines += removal.machines
    names = sorted({machine.name for machine in machines if not machine.deleting_since})
    if not names:
        return ""
    return f"  {format_count(len(names), 'machine')} of {pool}: {join_truncated(names, most=_MAX_NAMED_MACHINES)}"
