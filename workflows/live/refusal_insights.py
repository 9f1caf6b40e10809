"""The notices about problems for which preflight, the first step of a run, would refuse to start."""

from collections.abc import Iterable, Iterator

from guards.core.gate.plan import plan
from guards.core.rollout.rules.budget import find_budget_violations
from guards.core.rollout.rules.outlook import has_work_left
from guards.core.rollout.rules.requirements import check_configuration
from guards.core.verdict import Finding
from guards.shared.remedies import Remedy
from guards.shared.rules import look_up_rule
from workflows.live.gate import are_all_pools_gated
from workflows.live.insight import Insight, Level, format_subject_and_cause, notice_from_finding
from workflows.live.next_run import cli_command, predict_refusals
from workflows.live.situation import Situation

DO_NOT_SUBMIT_YET = "Do not submit an ordinary run before the cause is fixed: it would be refused."


def warn_against_new_run(situation: Situation, offered_remedies: Iterable[Remedy] = ()) -> tuple[str, ...]:
    """Return the advice not to submit a run yet. Empty if a run is active, or if a remedy is simply to start one."""
    if situation.active_run:
        return ()
    for remedy in offered_remedies:
        needs_preparation = bool(remedy.first)
        if remedy.ends_with_a_run and not needs_preparation:
            return ()
    return (DO_NOT_SUBMIT_YET,)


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
        for pool_plan in plan(poll):
            if pool_plan.blocking_finding and pool_plan.ends_run:
                rules.add(pool_plan.blocking_finding.rule)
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
