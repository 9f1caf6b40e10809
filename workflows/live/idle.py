"""The notices that explain why a rollout stands still.

- `deadlock_notices`: a rule holds the next machine, and nothing in progress could end that hold.
- `refusal_notices`: preflight, the first step of a run, would refuse to start.
- `pending_work_notices`: work is pending, but no run is active.

Each takes a `Situation`: the cluster's state, its Lease and its runs, as the CLI has just read them. Without an active
run, they predict what a new one would do by applying the run's own rules to that state. `plan(poll)` returns a *turn*
for each pool that has machines to remove: the removals that are `allowed` now, and the `hold` or `waits` on the others.

The notice about the last run's failure is in `failed_run`.
"""

from collections.abc import Iterable, Iterator

from guards.core.explain.remedies import suggest_remedies
from guards.core.gate.conditions.completion import needs_run_to_complete
from guards.core.gate.conditions.hooks import find_successor
from guards.core.gate.plan import plan
from guards.core.gate.pool_plan import PoolGatePlan
from guards.core.poll import Poll, is_available
from guards.core.rollout.rules.budget import find_budget_violations
from guards.core.rollout.rules.idle import STEP_IS_IDLE
from guards.core.rollout.rules.outlook import has_work_left, scope_for_next_run
from guards.core.rollout.rules.requirements import check_configuration
from guards.core.rollout.rules.waiting import maintenance_waits
from guards.core.verdict import Finding
from guards.core.wording import join_truncated
from guards.shared.remedies import Remedy, inspection_remedy, suggest_rerun
from guards.shared.rules import look_up_rule
from workflows.live.gate import Admission, admission_state, are_all_pools_gated
from workflows.live.insight import Insight, Level, cluster_command, format_subject_and_cause, notice_from_finding
from workflows.live.last_failure import can_submit
from workflows.live.left_open import open_replacement_notice
from workflows.live.next_run import cli_command, predict_refusals, submit_command, unacknowledged_failures
from workflows.live.replacements import known_open_replacements
from workflows.live.situation import Situation

DO_NOT_SUBMIT_YET = "Do not submit an ordinary run before the cause is fixed: it would be refused."
_MAX_NAMES_IN_HEADLINE = 2


def warn_against_new_run(situation: Situation, offered_remedies: Iterable[Remedy] = ()) -> tuple[str, ...]:
    """Return the advice not to submit a run yet. Empty if a run is active, or if a remedy is simply to start one."""
    if situation.active_run:
        return ()
    for remedy in offered_remedies:
        needs_preparation = bool(remedy.first)
        if remedy.ends_with_a_run and not needs_preparation:
            return ()
    return (DO_NOT_SUBMIT_YET,)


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

    if not _awaits_a_run(situation) or can_progress(poll):
        return False
    if any(maintenance_waits(poll, scope) for scope in poll.scopes):
        return False
    would_be_idle = any(STEP_IS_IDLE.find_groups(poll))
    return would_be_idle and not predict_refusals(situation)


def can_progress(poll: Poll) -> bool:
    """Return whether a run would permit a removal, at once or after a wait."""
    return any(turn.allowed_removals or turn.waits for turn in plan(poll))


def format_unavailable_suffix(poll: Poll) -> str:
    """Return the end of a headline that names the unavailable machines, or "" if there is none."""
    staying = [machine for machine in poll.snapshot.machines if machine.deleting_since is None]
    down = [machine.name for machine in staying if not is_available(machine)]
    if not down:
        return ""
    verb = "is" if len(down) == 1 else "are"
    return f", and {join_truncated(down, _MAX_NAMES_IN_HEADLINE)} {verb} not available"


def refusal_notices(situation: Situation) -> Iterator[Insight]:
    """Yield each problem that would make preflight refuse a new run, or that blocks the active run."""
    poll = situation.poll
    if not has_work_left(poll):
        return

    findings: list[Finding] = []
    # With an unsupported control plane, the advised run covers only the workers.
    if situation.active_run or not poll.snapshot.control_plane_kind_error:
        findings += check_configuration(poll)
    if not situation.active_run:
        findings += predict_refusals(situation)

    already_reported = _rules_with_other_notices(situation)
    for finding in dict.fromkeys(findings):
        if finding.rule not in already_reported:
            yield _refusal_notice(situation, finding)


def _rules_with_other_notices(situation: Situation) -> set[str]:
    """Return the IDs of the rules that `status` already reports, as a budget violation or as a hold of the gate."""
    poll = situation.poll
    rules: set[str] = {violation.rule for violation in find_budget_violations(poll)}
    if are_all_pools_gated(poll.snapshot):
        rules.update(turn.blocking_finding.rule for turn in plan(poll) if turn.blocking_finding and turn.ends_run)
    if situation.unintended_gate_gaps:
        rules.add("provider")  # `gate_health_notices` has the cause and its remedy
    return rules


def _refusal_notice(situation: Situation, finding: Finding) -> Insight:
    """Return the warning for one reason to refuse a run. A pause and a used-up budget have their own wording."""
    impact = "Preflight will refuse a run."
    avoid = warn_against_new_run(situation, finding.remedies)
    if finding.rule == "paused":
        return notice_from_finding(Level.WARNING, finding, impact="No machine is replaced.", avoid=avoid)
    if finding.rule == "budget-left":
        return notice_from_finding(
            Level.WARNING,
            finding,
            what=format_subject_and_cause(finding),
            impact=f"{impact} To list the remedies:",
            commands=(cli_command("explain", situation),),
            headline="A run cannot start while a failed machine uses up the budget",
            details=(format_subject_and_cause(finding.brief),),  # the lines about the machines give their conditions
            avoid=avoid,
        )

    headline = look_up_rule(finding.rule).headline or f"A run cannot start: {format_subject_and_cause(finding)}"
    return notice_from_finding(Level.WARNING, finding, impact=impact, headline=headline, avoid=avoid)


def pending_work_notices(situation: Situation) -> Iterator[Insight]:
    """Yield the removals and the open replacements that wait for a run, and advise one unless it would be refused."""
    if situation.active_run:
        return

    submit_remedies: tuple[Remedy, ...] = ()
    if _awaits_a_run(situation) and can_submit(situation):
        submit_remedies = _start_remedies(situation)

    held_turns = _held_turns(situation.poll)
    if held_turns and submit_remedies:
        yield _held_rollout_notice(held_turns, submit_remedies)
        submit_remedies = ()  # the same run closes the replacements
    for record in known_open_replacements(situation):
        if record.removal_started_at:
            yield open_replacement_notice(situation, record, submit_remedies)


def _held_turns(poll: Poll) -> list[PoolGatePlan]:
    """Return the pending removals of each pool that the gate is blocking now."""
    return [turn for turn in plan(poll) if admission_state(poll.snapshot, turn.pool) is Admission.HELD]


def _held_rollout_notice(held_turns: list[PoolGatePlan], submit_remedies: tuple[Remedy, ...]) -> Insight:
    message = f"The rollout of {join_truncated(turn.pool.name for turn in held_turns)} is held: no run is active"
    details = [message]
    next_removals = [turn.allowed_removals[0] for turn in held_turns if turn.allowed_removals]
    if next_removals:
        impact = f"{next_removals[0]} goes next, once a run permits it."
        details.append(impact)
    else:
        impact = "Nothing is removed until a run permits it."
    return Insight(level=Level.WARNING, what=message, impact=impact, remedies=submit_remedies, details=tuple(details))


def _start_remedies(situation: Situation) -> tuple[Remedy, ...]:
    """Return the remedy that submits the next run."""
    text = "acknowledge the failure and start a run" if unacknowledged_failures(situation) else "start a run"
    for record in known_open_replacements(situation):
        successor = find_successor(situation.poll, record)
        # The operator may expect a newer commit to replace a successor on which a hook has failed. The run does not
        # do that, so the remedy says so.
        has_pending_hooks = bool(record.departures_awaiting_hooks)
        if successor and successor.outdated_reasons and has_pending_hooks:
            text += f", which keeps {successor.name} until the afterMachine hooks have succeeded on it"
            break
    command = submit_command(situation, scope_for_next_run(situation.poll))
    return (suggest_rerun(command, text),)


def _awaits_a_run(situation: Situation) -> bool:
    """Return whether a removal or an open replacement waits for a run."""
    poll = situation.poll
    if not are_all_pools_gated(poll.snapshot):
        return False
    for record in known_open_replacements(situation):
        if not record.removal_started_at:
            continue  # its permit is unused, so no machine has left
        # Without the WorkflowTemplate, any pool may have a soak time, a check or a hook.
        if needs_run_to_complete(poll, record) or not situation.mode.has_template:
            return True
    return bool(_held_turns(poll))
