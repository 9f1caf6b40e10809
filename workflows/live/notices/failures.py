"""The notices about why the last run did not succeed, and why preflight would refuse the next.

In the `RunFailure` of the last run, `refusal_rule_ids` has the IDs of the rules that refused the run. It is empty after
any other ending, such as a timeout. `needs_commit` says that one of those rules can be satisfied only by a change in
git. The advice depends on the first of these cases that applies:

1. The run was stopped or interrupted. The notice is only information, and has no remedies.
2. The failure needs a commit: correct the change, and check with `plan` that a run can start.
3. A hook has failed, or the run had an error such as a missing permission: follow the remedies that the run stored.
4. The run was refused or timed out: the remedies for the machines' current state precede the stored ones.
"""

from collections.abc import Iterable, Iterator
from dataclasses import replace

from guards.core.advice.remedies.suggest import suggest_remedies
from guards.core.gate.plan import plan
from guards.core.poll import Poll
from guards.core.rollout.rules.budget import find_budget_violations
from guards.core.rollout.rules.outlook import has_work_left
from guards.core.rollout.rules.requirements import check_configuration
from guards.core.verdict import Decision, Finding
from guards.core.wording.commands import DOCTOR_COMMAND, find_cause_remedy
from guards.exits import Exit
from guards.shared.messages.remedies import Purpose, Remedy, Risk, safe_remedy, suggest_rerun
from guards.shared.messages.rules import look_up_rule
from guards.shared.messages.text import printable
from workflows.live.gate import are_all_pools_gated
from workflows.live.insight import Insight, Level, format_subject_and_cause, notice_from_finding
from workflows.live.last_failure import RunFailure, can_submit, last_failure
from workflows.live.named_machine import last_named_machine
from workflows.live.next_run import cli_command, predict_refusals, replace_run, unacknowledged_failures
from workflows.live.notices.holds import can_progress, format_unavailable_suffix
from workflows.live.situation import Situation

_MAX_CAUSES_SHOWN = 3
_MAX_CAUSE_LENGTH = 500

_DO_NOT_SUBMIT_YET = "Do not submit an ordinary run before the cause is fixed: it would be refused."


def failed_run_notices(situation: Situation) -> Iterator[Insight]:
    """Yield why the last run was refused or failed, while that still applies."""
    failure = last_failure(situation)
    if failure is None:
        return

    verb = _failure_verb(failure)
    is_harmless = failure.was_stopped or failure.exit is Exit.INTERRUPTED
    causes = _shown_causes(failure)
    rule = _rule_to_cite(situation, failure)

    if failure.was_stopped and len(failure.result.causes) == 1:  # `stop_notices` reports the details of a stop
        message = f"Run {failure.run_name} was stopped"
        yield Insight(level=Level.INFO, rule=rule, what=message, ended_run=failure.run_name, is_implied_by_stop=True)
        return

    needs_attention = has_work_left(situation.poll) and not is_harmless
    yield Insight(
        level=Level.WARNING if needs_attention else Level.INFO,
        rule=rule,
        what=f"Run {failure.run_name} {verb}: {'; '.join(causes)}",
        impact=_failure_impact(situation, failure),
        commands=(_diagnosis_command(situation, failure),),
        headline=_headline(situation.poll, failure, verb),
        details=failure_details(failure),
        remedies=() if is_harmless else _failure_remedies(situation, failure),
        avoid=(_DO_NOT_SUBMIT_YET,) if failure.needs_commit else (),
        ended_run=failure.run_name,
    )


def failure_details(failure: RunFailure) -> tuple[str, ...]:
    """Return the lines of `explain` that say when and why a run has ended."""
    when = f"Run {failure.run_name} {_failure_verb(failure)} at {failure.failed_at:%Y-%m-%d %H:%M} UTC"
    return (when, *_shown_causes(failure))


def _shown_causes(failure: RunFailure) -> tuple[str, ...]:
    return tuple(printable(cause, _MAX_CAUSE_LENGTH) for cause in failure.cause_messages[:_MAX_CAUSES_SHOWN])


def _rule_to_cite(situation: Situation, failure: RunFailure) -> str:
    """Return the rule that refused the run, or `last-run` if none did or the obstacle is a missing --acknowledge."""
    if failure.refusal_rule_ids and (failure.needs_commit or not unacknowledged_failures(situation)):
        return failure.refusal_rule_ids[0]
    return "last-run"


def _failure_verb(failure: RunFailure) -> str:
    if failure.was_stopped:
        return "was stopped"
    if failure.exit is Exit.INTERRUPTED:
        return "was interrupted"
    return "was refused" if failure.result.label == Decision.REFUSED else "failed"


def _headline(poll: Poll, failure: RunFailure, verb: str) -> str:
    """Return how the run ended, with the most specific cause that is known."""
    if failure.has_hook_failed:
        return f"The last run {verb}: a hook did not succeed"
    for rule in failure.refusal_rule_ids:
        if cause := look_up_rule(rule).headline:
            return f"The last run {verb}: {cause[0].lower()}{cause[1:]}"
    if unavailable_suffix := format_unavailable_suffix(poll):
        return f"The last run {verb}{unavailable_suffix}"
    if has_work_left(poll):
        return f"The last run {verb}, and the rollout is unfinished"
    return f"The last run {verb}"


def _failure_impact(situation: Situation, failure: RunFailure) -> str:
    if failure.needs_commit:
        return "Correct the spec in git. Until then, preflight refuses every run."
    if unacknowledged_failures(situation):
        return "The next run needs --acknowledge."
    return "The specs have not changed since."


def _diagnosis_command(situation: Situation, failure: RunFailure) -> str:
    """Return the command that shows more about this kind of failure."""
    if failure.needs_commit:
        return cli_command("plan", situation)
    if failure.exit in (Exit.FORBIDDEN, Exit.CONTRACT):
        return DOCTOR_COMMAND
    if situation.run:
        return f"argo logs -n {situation.run_namespace} {failure.run_name}"
    return cli_command("runs", situation)  # without the Workflow, there are no logs


def _failure_remedies(situation: Situation, failure: RunFailure) -> tuple[Remedy, ...]:
    """Return the remedies for the machines' current state, then the stored ones."""
    stored_remedies = failure.applicable_remedies(situation.poll)
    command = _diagnosis_command(situation, failure)
    name = last_named_machine(situation)
    if name and not any(remedy.ends_with_a_run or remedy.purpose is Purpose.RERUN for remedy in stored_remedies):
        had_word = bool(situation.run and situation.run.parameters.get("repairMachines"))
        needs_word = had_word and situation.poll.snapshot.find_machine(name) is not None
        again = replace(replace_run(situation, name), data_exists_elsewhere=needs_word)
        stored_remedies += (suggest_rerun(again, f"repeat the replacement of {name}"),)
    if not can_submit(situation):
        stored_remedies = tuple(remedy for remedy in stored_remedies if remedy.purpose is not Purpose.RERUN)
    if failure.needs_commit:
        if not stored_remedies:
            stored_remedies = (safe_remedy("correct or revert the change in git, and sync it"),)
        verification = Remedy("check that a run can start", command, Risk.NOTHING, purpose=Purpose.RERUN)
        return (*stored_remedies, verification)
    # Repairing machines does not help after a failed hook, or after an error such as a missing permission.
    if failure.has_hook_failed or failure.exit not in (Exit.REFUSED, Exit.TIMED_OUT):
        return stored_remedies or (find_cause_remedy(command),)

    current_remedies = list(suggest_remedies(situation.poll))
    if can_progress(situation.poll):  # another run could make progress, so a risky remedy is not justified
        current_remedies = [remedy for remedy in current_remedies if remedy.loss is Risk.NOTHING]
    return (*current_remedies, *stored_remedies)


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
            impact=impact,
            commands=(cli_command("explain", situation),),
            headline="A run cannot start while a failed machine uses up the budget",
            details=(format_subject_and_cause(finding.brief),),  # the lines about the machines give their conditions
            avoid=avoid,
        )

    headline = look_up_rule(finding.rule).headline or f"A run cannot start: {format_subject_and_cause(finding)}"
    return notice_from_finding(Level.WARNING, finding, impact=impact, headline=headline, avoid=avoid)


def warn_against_new_run(situation: Situation, offered_remedies: Iterable[Remedy] = ()) -> tuple[str, ...]:
    """Return the advice not to submit a run yet. Empty if a run is active, or if a remedy is simply to start one."""
    if situation.active_run:
        return ()
    for remedy in offered_remedies:
        needs_preparation = bool(remedy.first)
        if remedy.ends_with_a_run and not needs_preparation:
            return ()
    return (_DO_NOT_SUBMIT_YET,)
