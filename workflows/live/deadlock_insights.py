"""The notice about a deadlock: a rule holds the next machine, and nothing in progress could end that hold.

An active run reports a deadlock itself. Without one, the CLI predicts it by applying the same rules.
"""

from collections.abc import Iterator

from guards.core.explain.remedies import suggest_remedies
from guards.core.gate.plan import plan
from guards.core.poll import Poll, is_available
from guards.core.rollout.rules.idle import STEP_IS_IDLE
from guards.core.rollout.rules.waiting import maintenance_waits
from guards.core.wording import join_truncated
from guards.shared.remedies import inspection_remedy
from workflows.live.idle import awaits_a_run
from workflows.live.insight import Insight, Level, cluster_command
from workflows.live.next_run import cli_command, predict_refusals
from workflows.live.situation import Situation

_MAX_NAMES_IN_HEADLINE = 2


def deadlock_notices(situation: Situation) -> Iterator[Insight]:
    """Warn of the deadlock that the active run reports, or that a new run would."""
    poll = situation.poll
    reported_deadlocks = [wait for wait in poll.run_state.waits if wait.rule == "deadlock"]
    if reported_deadlocks:
        reason = reported_deadlocks[0].reason
    elif situation.active_run is None and _would_deadlock(situation):
        reason = "nothing is in progress that could end its hold"
    else:
        return

    offered_remedies = list(suggest_remedies(situation.poll_with_run_scope, active=bool(situation.active_run)))
    for wait in reported_deadlocks:
        offered_remedies += wait.remedies
    if not offered_remedies:
        offered_remedies.append(inspection_remedy("look for the cause", cluster_command("status", poll.snapshot)))

    headline_suffix = format_unavailable_suffix(poll) or " and needs an operator"
    yield Insight(
        level=Level.WARNING,
        rule="deadlock",
        what=f"The rollout is deadlocked: {reason}",
        impact="Waiting does not end this. To list the remedies:",
        commands=(cli_command("explain", situation),),
        headline=f"The rollout is deadlocked{headline_suffix}",
        remedies=tuple(offered_remedies),
        avoid=("Do not wait for it to end by itself.",),
    )


def _would_deadlock(situation: Situation) -> bool:
    """Return whether a new run would pass preflight, and then have nothing to permit or to wait for."""
    poll = situation.poll
    for pool in poll.snapshot.pools:
        if pool.spec_changed_at and poll.snapshot.server_time - pool.spec_changed_at < STEP_IS_IDLE.min_duration:
            return False  # its controller may not have reacted yet

    if not awaits_a_run(situation) or can_progress(poll):
        return False
    if any(maintenance_waits(poll, scope) for scope in poll.scopes):
        return False
    would_be_idle = any(STEP_IS_IDLE.find_groups(poll))
    return would_be_idle and not predict_refusals(situation)


def can_progress(poll: Poll) -> bool:
    """Return whether a run would permit a removal, at once or after a wait."""
    return any(pool_plan.allowed_removals or pool_plan.waits for pool_plan in plan(poll))


def format_unavailable_suffix(poll: Poll) -> str:
    """Return the end of a headline that names the unavailable machines, or "" if there is none."""
    staying = [machine for machine in poll.snapshot.machines if machine.deleting_since is None]
    down = [machine.name for machine in staying if not is_available(machine)]
    if not down:
        return ""
    verb = "is" if len(down) == 1 else "are"
    return f", and {join_truncated(down, _MAX_NAMES_IN_HEADLINE)} {verb} not available"
