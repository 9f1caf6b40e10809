"""The notices of the gate: why it holds each pool, and which machine goes next.

The CLI computes the same plan as a run: one `PoolGatePlan` for each pool with pending removals. `report_gate_state`
words that plan as findings, and this module decides which of them to show, and at which level. Only the active run's
scope is planned, because a run for the workers grants no permit to the control plane.

Most waits end by themselves, as a soak time does, and are plain notes. Waits have no timeout, though, so a health check
that keeps failing would hold the rollout forever. Such a wait becomes a warning with remedies.

In a *deadlock*, a rule holds the next machine, and nothing in progress could end that hold. An active run reports a
deadlock itself. Without one, the CLI predicts it by applying the same rules.
"""

from collections.abc import Iterable, Iterator
from dataclasses import replace

from guards.core.advice.diagnoses.unused_permits import unused_permit_findings
from guards.core.advice.remedies.overdue import remedies_for_wait
from guards.core.advice.remedies.suggest import offered_repair_runs, suggest_remedies
from guards.core.advice.reports.gate_summary import pool_status, report_gate_state
from guards.core.gate.conditions.heartbeats import is_heartbeat_failure
from guards.core.gate.machines.accounting import outstanding_permits
from guards.core.gate.plan import PoolGatePlan, plan
from guards.core.gate.preconditions.blocking import is_precondition_wait
from guards.core.gate.replacements.checks import is_failing_check
from guards.core.gate.replacements.hooks import find_successor
from guards.core.gate.replacements.records import open_replacements
from guards.core.poll import Poll
from guards.core.rollout.rules.deadlock import STEP_IS_IDLE
from guards.core.rollout.rules.requirements import EXEMPT_REMEDY
from guards.core.rollout.rules.waiting import maintenance_waits
from guards.core.rollout.tracking.attention import overdue_waits
from guards.core.stops.pools import pools_held_by_stop
from guards.core.verdict import Finding, Level, Wait
from guards.core.wording.phrases import join_truncated
from guards.shared.messages.remedies import inspection_remedy
from guards.shared.messages.rules import look_up_rule
from workflows.live.gate import Admission, admission_state, is_gate_active
from workflows.live.next_run import cluster_command, predict_refusals, with_acknowledge_flag
from workflows.live.notices.gate import expired_permit_notices, override_notices
from workflows.live.notices.idle import awaits_a_run
from workflows.live.notices.suspended import delayed_work_notices, released_semaphore_notices
from workflows.live.situation import Situation

_RULES_WITH_OWN_NOTICE = ("deadlock", "override", "replacement", "suspended")


def gate_state_notices(situation: Situation, refusals: Iterable[Finding]) -> Iterator[Finding]:
    """Yield which pools the gate blocks and why, and which machine is removed next.

    What holds a pool may also refuse a run. It is then among the `refusals`, which have its remedies.
    """
    # After a failed run, the `submit` commands in the remedies need `--acknowledge`.
    poll = with_acknowledge_flag(situation, situation.poll_with_run_scope)
    yield from override_notices(poll)
    if not is_gate_active(poll.snapshot):
        return
    yield from delayed_work_notices(situation)
    if situation.active_run is None:
        yield from expired_permit_notices(poll)

    pool_plans = plan(poll)
    statuses = list(map(pool_status, pool_plans))
    refusing_rules = {refusal.rule for refusal in refusals}
    plans_by_cause: dict[Finding, list[PoolGatePlan]] = {}
    for pool_plan, status in zip(pool_plans, statuses, strict=True):
        if status.rule not in refusing_rules and _is_shown(situation, poll, pool_plan, status.rule):
            hold = None if pool_plan.allowed_removals else pool_plan.blocking_finding
            plans_by_cause.setdefault(hold or status, []).append(pool_plan)
    for pool_plan, *others in plans_by_cause.values():
        notice = _pool_notice(situation, poll, pool_plan)
        also_held = f"That also holds {join_truncated(other.pool.name for other in others)}." if others else ""
        yield replace(notice, impact=f"{notice.impact} {also_held}".strip())

    remaining = [finding for finding in report_gate_state(poll) if finding not in statuses]
    for finding in (*_findings_to_show(situation, poll, remaining), *_unreported_preconditions(poll, pool_plans)):
        yield _finding_notice(situation, finding)
    yield from released_semaphore_notices(situation)


def _is_shown(situation: Situation, poll: Poll, pool_plan: PoolGatePlan, rule: str) -> bool:
    """Return whether the pool's status is true as it stands, and no other source explains it better."""
    run, pool = situation.active_run, pool_plan.pool
    if rule == "suspended":  # it has its own notice
        return False
    if rule == "approval" and run is None and pool in pools_held_by_stop(poll):
        return False  # no run asks for it
    if rule == "strategy":  # once no other pool is left to roll out, preflight refuses the run instead
        return pool in poll.skipped_pools
    if pool_plan.allowed_removals:
        return run is not None and not run.is_stopping  # otherwise, no machine goes next
    return admission_state(poll.snapshot, pool) is Admission.HELD


def _pool_notice(situation: Situation, poll: Poll, pool_plan: PoolGatePlan) -> Finding:
    """Return which machine of the pool goes next, or why the pool is held."""
    finding = pool_status(pool_plan)
    if finding.rule == "scope" and pool_plan.pool in poll.unnamed_pools:  # a person has chosen that
        return replace(finding, remedies=())
    if finding.rule == "strategy":
        impact = "A run rolls out the other pools, then fails."
        return replace(finding, remedies=(*finding.remedies, EXEMPT_REMEDY), level=Level.WARNING, impact=impact)
    return _finding_notice(situation, finding)


def _findings_to_show(situation: Situation, poll: Poll, candidates: list[Finding]) -> list[Finding]:
    """Return the findings that no other notice repeats, and whose advice is safe to follow."""
    shown = [finding for finding in candidates if finding.rule not in _RULES_WITH_OWN_NOTICE]
    if situation.active_run is None and outstanding_permits(poll.snapshot):
        # An earlier run has left a permit behind. Nothing checks that the removal is still safe, so omit the advice
        # on how to make the controller use the permit.
        shown = [finding for finding in shown if finding not in set(unused_permit_findings(poll))]
    if any(finding.rule == "delete-machine" for finding in shown) and offered_repair_runs(poll):
        # A repair run is on offer, and putting the delete-machine annotation on another Machine could get it refused.
        shown = [finding for finding in shown if finding.rule != "delete-machine"]
    return shown


def _unreported_preconditions(poll: Poll, pool_plans: Iterable[PoolGatePlan]) -> list[Finding]:
    """Return the unmet preconditions that are not among the waits of any pool.

    A pool's plan may show only a hold, although the cause of that hold is a precondition that the run has found unmet.
    """
    pool_waits: set[Wait] = set()
    for pool_plan in pool_plans:
        pool_waits.update(pool_plan.waits)
    return [
        wait.finding for wait in poll.run_state.waiting.waits if is_precondition_wait(wait) and wait not in pool_waits
    ]


def _finding_notice(situation: Situation, finding: Finding) -> Finding:
    return build_wait_warning(situation.poll_with_run_scope, finding) or with_rule_level(finding)


def with_rule_level(finding: Finding) -> Finding:
    return replace(finding, level=Level.WARNING) if look_up_rule(finding.rule).is_warning else finding


def build_wait_warning(poll: Poll, finding: Finding) -> Finding | None:
    """Return a warning if the finding is about a wait that is urgent or has lasted too long, otherwise None."""
    wait = _find_wait_to_warn_of(poll, finding)
    if wait is None or not _needs_attention(poll, wait):
        return None
    warning = replace(finding, level=Level.WARNING, remedies=remedies_for_wait(poll, wait))
    if is_precondition_wait(wait):
        return warning
    return replace(warning, since=poll.run_state.waiting.held_since, impact="A run waits without a timeout.")


def _needs_attention(poll: Poll, wait: Wait) -> bool:
    return (
        wait.urgent
        or is_heartbeat_failure(wait)
        or wait in overdue_waits(poll)
        or _is_failing_after_new_commit(poll, wait)
    )


def _is_failing_after_new_commit(poll: Poll, wait: Wait) -> bool:
    """Return whether a check is failing, and a later commit has outdated the successor of an open replacement.

    The commit is probably a fix or a revert, so its author is shown the remedies before the wait becomes overdue.
    """
    if not is_failing_check(wait):
        return False
    for record in open_replacements(poll):
        successor = find_successor(poll, record)
        if successor and successor.outdated_reasons:
            return True
    return False


def _find_wait_to_warn_of(poll: Poll, finding: Finding) -> Wait | None:
    for wait in poll.run_state.waiting.waits:
        is_reported = (wait.rule, wait.pool, wait.key) == (finding.rule, finding.subject, finding.key)
        if is_reported and _can_get_warning(wait):
            return wait
    return None


def _can_get_warning(wait: Wait) -> bool:
    # Waiting for a window is normal. It is urgent if a machine's before hooks have used up the previous window.
    if wait.rule == "window" and wait.urgent:
        return True
    return look_up_rule(wait.rule).has_wait_notice or is_precondition_wait(wait) or is_heartbeat_failure(wait)


def deadlock_notices(situation: Situation) -> Iterator[Finding]:
    """Warn of the deadlock that the active run reports, or that a new run would."""
    poll = situation.poll
    reported_deadlocks = [wait for wait in poll.run_state.waiting.waits if wait.rule == "deadlock"]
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

    yield Finding(
        "deadlock",
        f"The rollout is deadlocked: {reason}",
        level=Level.WARNING,
        impact="Waiting does not end this.",
        remedies=tuple(offered_remedies),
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
